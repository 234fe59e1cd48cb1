//! Holds back the accounts and tokens that a restore has brought back, because they may have been removed since the
//! backup. A *held* one opens nothing until an admin confirms it. The schedules of a held account go on running.

use super::Store;
use super::database::{Result, params};

/// An SQL condition that holds if the current row of `token` is held, or its account is.
pub(super) const TOKEN_IS_HELD: &str = "(token.is_held = 1
    OR EXISTS (SELECT 1 FROM account WHERE account.name = token.account AND account.is_held = 1))";

impl Store {
    /// Ends all logins, and holds all accounts and all other tokens.
    pub(crate) fn hold_all_access(&mut self) -> Result<()> {
        self.0.transaction(|| {
            // The numbers of the deleted tokens must not be used again.
            super::rows::advance_token_id(&self.0, 0)?;
            self.0.execute_script(
                "DELETE FROM token WHERE purpose = 'login';
                 UPDATE token SET is_held = 1 WHERE purpose <> 'removed';
                 UPDATE account SET is_held = 1",
            )
        })
    }

    /// Returns whether the token with this hash is held, or its account is.
    pub(crate) fn is_token_held(&self, hash: &str) -> Result<bool> {
        let sql = format!("SELECT id FROM token WHERE hash = ?1 AND {TOKEN_IS_HELD}");
        Ok(self.query_one(&sql, params![hash], |_| Ok(()))?.is_some())
    }
}
