//! Authenticates the API's requests by their tokens.

use axum::extract::{Request, State};
use axum::http::{HeaderMap, header};
use axum::middleware::Next;
use axum::response::{IntoResponse as _, Response};

use super::AppState;
use crate::clock::wall_time;
use crate::secret;
use crate::service::access::no_token;

/// A middleware that refuses a request without a valid token, and otherwise adds the `Account` to the request.
pub(super) async fn authenticate(State(app): AppState, mut request: Request, next: Next) -> Response {
    let account = match bearer_token(request.headers()) {
        Some(token) => app.account_of_token(secret::hash(token)).await,
        None => Err(no_token()),
    };

    match account {
        Ok(account) => {
            app.shared.token_uses.note(account.token_hash.clone(), wall_time());
            request.extensions_mut().insert(account);
            next.run(request).await
        }
        Err(problem) if problem.status == 401 => ([(header::WWW_AUTHENTICATE, "Bearer")], problem).into_response(),
        Err(problem) => problem.into_response(),
    }
}

/// Returns the bearer token in the header `Authorization`.
fn bearer_token(headers: &HeaderMap) -> Option<&str> {
    let (scheme, token) = headers.get(header::AUTHORIZATION)?.to_str().ok()?.split_once(' ')?;
    scheme.eq_ignore_ascii_case("bearer").then(|| token.trim())
}
