//! Describes the routes for accounts, logins and tokens.

use hearsay_web::openapi::Api;
use serde_json::json;

use super::{COMMON_FAILURES, Segment};
use crate::api::accounts::{AccountChanges, AccountListQuery, CallerView, NewAccount, TokenListQuery, TokenRequest};
use crate::api::login::{LoginRequest, NewToken};
use crate::store::accounts::{AccountRow, TokenRow};

pub(super) fn describe(api: &mut Api) {
    describe_accounts(api);
    describe_tokens(api);
}

fn describe_accounts(api: &mut Api) {
    api.route(
        "GET /api/accounts",
        "Accounts by name. Without the role admin in all clusters: only your own",
    )
    .query::<AccountListQuery>()
    .returns::<Vec<AccountRow>>(200, "Accounts")
    .fails(&["NotValid", "NoToken", "NotNow"]);

    api.route("POST /api/accounts", "Add an account")
        .with("description", "409 if the name is taken.")
        .body::<NewAccount>()
        .returns::<AccountRow>(201, "The account")
        .fails(COMMON_FAILURES)
        .fails(&["Conflict", "TooLong"]);

    api.route("PATCH /api/accounts/{name}", "Change a password or roles")
        .with(
            "description",
            "A new password ends the logins and tokens of the account. Everybody can change the own one. 409 if a \
             role that the body does not name would keep a right that it takes away, or if no admin of all clusters \
             with a password would remain.",
        )
        .segment::<Segment>("name", "Its name")
        .body::<AccountChanges>()
        .returns::<AccountRow>(200, "The account")
        .fails(COMMON_FAILURES)
        .fails(&["NotFound", "Conflict", "TooLong", "TooMany"]);

    api.route("DELETE /api/accounts/{name}", "Remove an account with its tokens")
        .with("description", "409 for the last admin of all clusters with a password.")
        .segment::<Segment>("name", "Its name")
        .returns_nothing(204, "It is gone")
        .fails(COMMON_FAILURES)
        .fails(&["NotFound", "Conflict"]);

    api.route(
        "POST /api/accounts/{name}/confirm",
        "Release an account that a restore has held",
    )
    .segment::<Segment>("name", "Its name")
    .returns_nothing(204, "It works again")
    .fails(COMMON_FAILURES)
    .fails(&["NotFound"]);
}

fn describe_tokens(api: &mut Api) {
    api.route("POST /api/login", "Get a token for a password")
        .with(
            "description",
            "429 after five wrong passwords for the name within a minute.",
        )
        .with("security", json!([]))
        .body::<LoginRequest>()
        .returns::<NewToken>(200, "The token, valid for 30 days")
        .fails(COMMON_FAILURES)
        .fails(&["TooLong", "TooMany"]);

    api.route("POST /api/logout", "End the token of this request")
        .returns_nothing(204, "It is gone")
        .fails(&["NotValid", "NoToken", "NotNow"]);

    api.route("GET /api/whoami", "The account and the token of this request")
        .returns::<CallerView>(200, "The caller")
        .fails(&["NoToken", "NotNow"]);

    api.route(
        "GET /api/tokens",
        "Logins and tokens that you may remove, the newest first",
    )
    .query::<TokenListQuery>()
    .returns::<Vec<TokenRow>>(200, "Tokens without their secrets")
    .fails(&["NotValid", "NoToken", "NotNow"]);

    api.route("POST /api/tokens", "Make a token for a program")
        .with("description", "It cannot change accounts or make tokens.")
        .body::<TokenRequest>()
        .returns::<NewToken>(201, "The token")
        .fails(COMMON_FAILURES)
        .fails(&["NotFound", "TooLong"]);

    api.route(
        "POST /api/tokens/{id}/confirm",
        "Release a token that a restore has held",
    )
    .segment::<u64>("id", "Its number")
    .returns_nothing(204, "It works again")
    .fails(COMMON_FAILURES)
    .fails(&["NotFound"]);

    api.route("DELETE /api/tokens/{id}", "Remove a login or token")
        .segment::<u64>("id", "Its number")
        .returns_nothing(204, "It is gone")
        .fails(COMMON_FAILURES)
        .fails(&["NotFound"]);
}
