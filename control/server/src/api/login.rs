//! The API route that logs a person in to the control server: it exchanges a password for a token, and limits the rate
//! of wrong passwords.

use std::time::Duration;

use axum::extract::State;
use axum::{Extension, Json};
use hearsay_service::listener::PeerAddress;
use hearsay_web::{Body, Problem};
use serde::{Deserialize, Serialize};
use tokio::task::spawn_blocking;

use super::AppState;
use crate::clock::wall_time;
use crate::driver::DriverMessage;
use crate::secret;
use crate::service::internal_error;
use crate::store::accounts::AccessChange;
use crate::store::{Token, TokenPurpose};

/// Time for which a login is valid.
const LOGIN_LIFETIME: Duration = Duration::from_secs(30 * 86_400);

#[derive(Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema), schemars(rename = "Login"))]
#[serde(deny_unknown_fields)]
pub(super) struct LoginRequest {
    name: String,
    password: String,
}

/// A new token as its owner gets it. The secret is shown only this once.
#[derive(Serialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub(super) struct NewToken {
    /// It is shown only once.
    pub(super) token: String,
    /// Milliseconds since 1970.
    #[cfg_attr(test, schemars(with = "hearsay_control::model::time::Time"))]
    pub(super) expires_at: u64,
}

impl NewToken {
    /// Generates a token. Returns the row for the database, which has only the hash, and the response for the owner.
    pub(super) fn generate(purpose: TokenPurpose, valid: Duration) -> Result<(Token, Self), Problem> {
        let token = secret::encode(&secret::generate().map_err(internal_error)?);
        let expires_at = wall_time().after(valid);
        let row = Token { hash: secret::hash(&token), purpose, expires_at };
        Ok((row, Self { token, expires_at: expires_at.0 }))
    }
}

/// `POST /api/login`
pub(super) async fn login(
    State(app): AppState,
    Extension(peer): Extension<PeerAddress>,
    Body(login): Body<LoginRequest>,
) -> Result<Json<NewToken>, Problem> {
    let LoginRequest { name, password } = login;
    let account = name.clone();
    let password_hash = app.read(move |store| store.password_hash(&account)).await?;

    let name_hash = secret::hash(&name);
    // An unknown name is not recorded, because it may be a password that was typed into the wrong field.
    let record_failure = async || {
        let known_name = password_hash.as_ref().map(|_| name.clone());
        let _ = app
            .driver
            .send(DriverMessage::FailedLogin(known_name, peer.0.ip()))
            .await;
    };
    if let Err(problem) = app.count_login_attempt(&name_hash) {
        record_failure().await;
        return Err(problem);
    }

    let expected_hash = password_hash.clone();
    let is_right = spawn_blocking(move || secret::verify_password(&password, expected_hash.as_deref()))
        .await
        .map_err(internal_error)?;
    if !is_right {
        record_failure().await;
        let detail = "name or password is wrong. At first and after a restore, that of admin is in the file first-password of the \
             server's data folder";
        return Err(Problem::new(401, "wrong password", detail));
    }

    app.forget_login_attempts(&name_hash);
    let account = name.clone();
    let found = app.read(move |store| store.accounts(Some(&account))).await?;
    if found.iter().any(|account| account.held) {
        let detail =
            format!("the server was restored from a backup: ask an admin for `hearsay account confirm {name}`");
        return Err(Problem::new(403, "not allowed", detail));
    }

    let (token, response) = NewToken::generate(TokenPurpose::Login { account: name.clone() }, LOGIN_LIFETIME)?;
    // The driver refuses the login if the password has changed since its hash was read.
    let change = AccessChange::LogIn { token, password: password_hash, from: peer.0.ip() };
    app.ask_driver(|reply| DriverMessage::Access(name, change, reply))
        .await?;
    Ok(Json(response))
}
