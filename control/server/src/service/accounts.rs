//! Changes accounts and tokens, and checks passwords at a limited rate.

use std::sync::{Arc, PoisonError};
use std::time::{Duration, Instant};

use hearsay_web::Problem;
use tokio::task::spawn_blocking;

use super::access::{Account, no_token};
use super::{App, internal_error};
use crate::driver::DriverMessage;
use crate::secret;
use crate::store::accounts::{AccessChange, TokenRow};

/// The largest number of wrong passwords for one name within `FAILURE_WINDOW`. Further attempts are refused.
const FAILURES_MAX: usize = 5;

/// The time for which a wrong password counts against its name.
const FAILURE_WINDOW: Duration = Duration::from_secs(60);

impl App {
    /// Has the driver save a change that `account` has made to accounts or tokens.
    pub(crate) async fn save_access_change(&self, account: Account, change: AccessChange) -> Result<(), Problem> {
        self.ask_driver(|reply| DriverMessage::Access(account.name, change, reply))
            .await
            .map(drop)
    }

    /// Returns the token with which the account has sent its request.
    pub(crate) async fn own_token(self: &Arc<Self>, account: &Account) -> Result<TokenRow, Problem> {
        let hash = account.token_hash.clone();
        self.read(move |store| store.token_row(&hash))
            .await?
            .ok_or_else(no_token)
    }

    /// Returns whether this is the account's password. A wrong one counts like a failed login.
    pub(crate) async fn is_password_of(self: &Arc<Self>, name: &str, password: String) -> Result<bool, Problem> {
        let name_hash = secret::hash(name);
        self.count_login_attempt(&name_hash)?;

        let name = name.to_owned();
        let expected = self.read(move |store| store.password_hash(&name)).await?;
        let verify = move || secret::verify_password(&password, expected.as_deref());
        let is_right = spawn_blocking(verify).await.map_err(internal_error)?;
        if is_right {
            self.forget_login_attempts(&name_hash);
        }
        Ok(is_right)
    }

    pub(crate) fn forget_login_attempts(&self, name_hash: &str) {
        let mut failures = self.login_failures.lock().unwrap_or_else(PoisonError::into_inner);
        failures.remove(name_hash);
    }

    /// Counts an attempt to log in as a failure, until the caller finds the password right and clears the count. Fails
    /// with status 429 if there have been too many failures. Names without an account are treated in the same way.
    pub(crate) fn count_login_attempt(&self, name_hash: &str) -> Result<(), Problem> {
        let mut failures = self.login_failures.lock().unwrap_or_else(PoisonError::into_inner);
        failures.retain(|_, times| {
            times.retain(|time| time.elapsed() < FAILURE_WINDOW);
            !times.is_empty()
        });

        let times = failures.entry(name_hash.to_owned()).or_default();
        if times.len() >= FAILURES_MAX {
            return Err(Problem::new(429, "too many wrong passwords", "wait for a minute"));
        }
        times.push(Instant::now());
        Ok(())
    }
}
