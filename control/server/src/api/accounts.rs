//! The API routes that manage the control server's accounts, and the tokens with which people and programs
//! authenticate. A program's token can change nothing here, except that it can end itself.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use axum::extract::State;
use axum::http::{HeaderMap, StatusCode};
use axum::{Extension, Json};
use hearsay_control::model::account::{ALL, Role, Roles};
use hearsay_control::model::duration;
use hearsay_control::model::text;
#[cfg(test)]
use hearsay_control::schema::{DurationText, Name, no_default};
use hearsay_web::{Body, Parameters, Problem, Segment};
use serde::{Deserialize, Serialize};
use tokio::task::spawn_blocking;

use super::login::NewToken;
use super::{AppState, warnings};
use crate::clock::wall_time;
use crate::opening::FIRST_PASSWORD_FILE;
use crate::secret;
use crate::service::access::Account;
use crate::service::{App, internal_error, list_limit};
use crate::store::accounts::{self, AccessChange, TokenRow};
use crate::store::{Store, TokenPurpose};

/// The smallest length of a password, in bytes.
const PASSWORD_BYTES_MIN: usize = 8;

/// The largest length of a password, in bytes.
const PASSWORD_BYTES_MAX: usize = 1024;

/// The largest length of a token's name, in bytes.
const TOKEN_NAME_BYTES_MAX: usize = 100;

/// The most clusters without hosts that one warning names. A response has little room for headers.
const WARNED_CLUSTERS_MAX: usize = 10;

type AccountResponse = Result<Json<accounts::AccountRow>, Problem>;

/// Returns the headers of a response that warns of those `clusters` that have no host. A cluster exists only as a
/// name, so this is the only sign of a typing error.
pub(super) async fn warn_of_empty_clusters(app: &Arc<App>, clusters: &BTreeSet<String>) -> Result<HeaderMap, Problem> {
    let mut empty = clusters.clone();
    let find_empty = move |store: &Store| {
        for cluster in store.clusters_with_hosts()? {
            empty.remove(&cluster);
        }
        Ok(empty)
    };
    let empty = app.read(find_empty).await?;

    let mut headers = HeaderMap::new();
    for cluster in empty.iter().filter(|cluster| *cluster != ALL).take(WARNED_CLUSTERS_MAX) {
        let text = format!("the cluster {cluster} has no host: check its name with `hearsay host ls`");
        warnings::add(&mut headers, &text);
    }
    Ok(headers)
}

/// Reads an account that was just added or changed, for the response.
async fn account_response(app: &Arc<App>, name: String) -> AccountResponse {
    let mut found = app.read(move |store| store.accounts(Some(&name))).await?;
    let gone = || Problem::new(404, "not found", "somebody has just removed the account");
    found.pop().map(Json).ok_or_else(gone)
}

/// Validates a new password, if one is given, and returns its hash.
async fn hash_new_password(password: Option<String>) -> Result<Option<String>, Problem> {
    let Some(password) = password else { return Ok(None) };

    let invalid = |detail: String| Problem::new(400, "not valid", detail).at("password");
    if password.len() < PASSWORD_BYTES_MIN {
        return Err(invalid(format!(
            "the password is too short: take {PASSWORD_BYTES_MIN} characters or more"
        )));
    }
    text::check("the password", &password, PASSWORD_BYTES_MAX).map_err(|error| invalid(format!("{error:#}")))?;

    spawn_blocking(move || secret::hash_password(&password))
        .await
        .map_err(internal_error)?
        .map(Some)
        .map_err(internal_error)
}

/// Checks that each cluster in a request's `roles` is a valid name, or stands for all clusters.
pub(super) fn check_clusters<'a>(mut clusters: impl Iterator<Item = &'a String>) -> Result<(), Problem> {
    let check = |cluster: &String| {
        if cluster == ALL {
            Ok(())
        } else {
            text::check_name("the cluster", cluster)
        }
    };
    clusters
        .try_for_each(check)
        .map_err(|detail| Problem::new(400, "not valid", format_args!("{detail:#}")).at("roles"))
}

/// The query parameters that select a page of accounts.
#[derive(Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(deny_unknown_fields)]
pub(super) struct AccountListQuery {
    /// Name of the last account of the page before.
    after: Option<String>,
    /// Longest list. Default: all.
    limit: Option<u64>,
}

/// `GET /api/accounts`
pub(super) async fn list(
    State(app): AppState,
    Extension(account): Extension<Account>,
    Parameters(AccountListQuery { after, limit }): Parameters<AccountListQuery>,
) -> Result<Json<Vec<accounts::AccountRow>>, Problem> {
    // Only an admin of all clusters sees all accounts. Everybody else sees only their own.
    let only_name = account.require_role(Role::Admin, ALL).is_err().then_some(account.name);
    let mut found = app.read(move |store| store.accounts(only_name.as_deref())).await?;

    found.retain(|account| after.as_ref().is_none_or(|after| account.name > *after));
    found.truncate(limit.map_or(usize::MAX, |limit| limit as usize));
    Ok(Json(found))
}

#[derive(Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(deny_unknown_fields)]
pub(super) struct NewAccount {
    #[cfg_attr(test, schemars(with = "Name"))]
    name: String,
    /// Without one the account has tokens only.
    #[cfg_attr(test, schemars(length(min = PASSWORD_BYTES_MIN, max = PASSWORD_BYTES_MAX)))]
    password: Option<String>,
    /// Role by cluster. `*` means all clusters.
    #[serde(default)]
    #[cfg_attr(test, schemars(transform = no_default))]
    roles: Roles,
}

/// `POST /api/accounts`
pub(super) async fn add(
    State(app): AppState,
    Extension(account): Extension<Account>,
    Body(new): Body<NewAccount>,
) -> Result<(StatusCode, HeaderMap, Json<accounts::AccountRow>), Problem> {
    account.require_login()?;
    account.require_role(Role::Admin, ALL)?;

    let NewAccount { name, password, roles } = new;
    let invalid_name = |detail| Problem::new(400, "not valid", format_args!("{detail:#}")).at("name");
    text::check_name("the account", &name).map_err(invalid_name)?;
    let Roles(roles_by_cluster) = &roles;
    check_clusters(roles_by_cluster.keys())?;
    let headers = warn_of_empty_clusters(&app, &roles_by_cluster.keys().cloned().collect()).await?;

    let change = AccessChange::AddAccount {
        name: name.clone(),
        password: hash_new_password(password).await?,
        roles,
        at: wall_time(),
    };
    app.save_access_change(account, change).await?;
    Ok((StatusCode::CREATED, headers, account_response(&app, name).await?))
}

/// The body of a request that changes an account.
#[derive(Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(deny_unknown_fields)]
pub(super) struct AccountChanges {
    #[cfg_attr(test, schemars(length(min = PASSWORD_BYTES_MIN, max = PASSWORD_BYTES_MAX)))]
    password: Option<String>,
    /// Your present password. A new one needs it, unless you are an admin of all clusters.
    old_password: Option<String>,
    /// True if a new password leaves the account's tokens for programs valid.
    #[serde(default)]
    keep_tokens: bool,
    /// Role by cluster. null takes one away, and the others stay. It is refused if a role that it does not name would
    /// keep a right that it takes away.
    #[serde(default)]
    roles: BTreeMap<String, Option<Role>>,
}

/// `PATCH /api/accounts/{name}`
pub(super) async fn change(
    State(app): AppState,
    Extension(account): Extension<Account>,
    Segment(name): Segment,
    Body(AccountChanges { password, old_password, keep_tokens, roles }): Body<AccountChanges>,
) -> Result<(HeaderMap, Json<accounts::AccountRow>), Problem> {
    account.require_login()?;
    // People may change their own password.
    if account.name != name || !roles.is_empty() {
        account.require_role(Role::Admin, ALL)?;
    }

    match &old_password {
        Some(old) if app.is_password_of(&account.name, old.clone()).await? => {}
        Some(_) => return Err(Problem::new(403, "wrong password", "the old password is wrong").at("old_password")),
        // An admin could as well add another admin, so asking one for the old password would protect nothing.
        None if password.is_some() && !account.roles.have(Role::Admin, ALL) => {
            let detail = "a new password needs the old one, as `old_password`";
            return Err(Problem::new(403, "not allowed", detail).at("old_password"));
        }
        None => {}
    }

    check_clusters(roles.keys())?;
    let granted = roles.iter().filter(|(_, role)| role.is_some());
    let granted = granted.map(|(cluster, _)| cluster.clone()).collect();
    let headers = warn_of_empty_clusters(&app, &granted).await?;

    let password = hash_new_password(password).await?;
    let has_password = password.is_some();
    app.save_access_change(
        account,
        AccessChange::EditAccount {
            name: name.clone(),
            password,
            keeps_tokens: keep_tokens,
            roles,
        },
    )
    .await?;

    if has_password && name == "admin" {
        // The file with the first password is out of date now. It may have been deleted before, so a failure is
        // ignored.
        let _ = tokio::fs::remove_file(app.data_folder.join(FIRST_PASSWORD_FILE)).await;
    }

    Ok((headers, account_response(&app, name).await?))
}

/// `DELETE /api/accounts/{name}`
pub(super) async fn remove(
    State(app): AppState,
    Extension(account): Extension<Account>,
    Segment(name): Segment,
) -> Result<StatusCode, Problem> {
    account.require_login()?;
    account.require_role(Role::Admin, ALL)?;
    app.save_access_change(account, AccessChange::RemoveAccount(name))
        .await?;
    Ok(StatusCode::NO_CONTENT)
}

/// `POST /api/accounts/{name}/confirm`
pub(super) async fn confirm(
    State(app): AppState,
    Extension(account): Extension<Account>,
    Segment(name): Segment,
) -> Result<StatusCode, Problem> {
    account.require_login()?;
    account.require_role(Role::Admin, ALL)?;
    app.save_access_change(account, AccessChange::ConfirmAccount(name))
        .await?;
    Ok(StatusCode::NO_CONTENT)
}

/// The query parameters that select a page of tokens.
#[derive(Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(deny_unknown_fields)]
pub(super) struct TokenListQuery {
    /// Number of the last token of the page before.
    after: Option<u64>,
    /// Longest list: 1000 at most. Default: 100.
    limit: Option<u64>,
}

/// `GET /api/tokens`
pub(super) async fn list_tokens(
    State(app): AppState,
    Extension(account): Extension<Account>,
    Parameters(filter): Parameters<TokenListQuery>,
) -> Result<Json<Vec<TokenRow>>, Problem> {
    // The unsaved uses are read first, because the driver forgets them once they are in the database.
    let unsaved_uses = app.shared.token_uses.snapshot();

    // The list has the newest token first, so the page `after` an id has the tokens with lower ids.
    let limit = list_limit(filter.limit);
    let mut tokens = app
        .read(move |store| store.tokens(&account.name, filter.after, limit, wall_time()))
        .await?;

    for token in &mut tokens {
        token.last_used_at = token.last_used_at.max(unsaved_uses.get(&token.hash).copied());
    }
    Ok(Json(tokens))
}

/// The body of a request for a program's token.
#[derive(Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema), schemars(rename = "TokenWish"))]
#[serde(deny_unknown_fields)]
pub(super) struct TokenRequest {
    /// The time for which the token is valid.
    #[serde(with = "duration")]
    #[cfg_attr(test, schemars(with = "DurationText"))]
    valid: Duration,
    /// The account that will own the token. The default is the caller's account.
    account: Option<String>,
    /// One line for people, such as the name of the program.
    #[cfg_attr(test, schemars(length(min = 1, max = TOKEN_NAME_BYTES_MAX)))]
    name: Option<String>,
}

/// `POST /api/tokens`
pub(super) async fn add_token(
    State(app): AppState,
    Extension(account): Extension<Account>,
    Body(TokenRequest { valid, account: requested_owner, name }): Body<TokenRequest>,
) -> Result<(StatusCode, Json<NewToken>), Problem> {
    account.require_login()?;
    let owner = requested_owner.unwrap_or_else(|| account.name.clone());
    if owner != account.name {
        account.require_role(Role::Admin, ALL)?;
    }

    let (token, new) = NewToken::generate(TokenPurpose::Api { account: owner }, valid)?;
    let change = match name {
        Some(name) => AccessChange::AddNamedToken(token, check_token_name(name)?),
        None => AccessChange::AddToken(token),
    };
    app.save_access_change(account, change).await?;
    Ok((StatusCode::CREATED, Json(new)))
}

fn check_token_name(name: String) -> Result<String, Problem> {
    if name.trim().is_empty() || name.len() > TOKEN_NAME_BYTES_MAX || name.contains(char::is_control) {
        let detail = format!("a token's name is one line of 1 to {TOKEN_NAME_BYTES_MAX} bytes, such as \"nightly CI\"");
        return Err(Problem::new(400, "not valid", detail).at("name"));
    }
    Ok(name)
}

/// The sender of a request, as the server knows it.
#[derive(Serialize)]
#[cfg_attr(test, derive(schemars::JsonSchema), schemars(rename = "Caller"))]
pub(super) struct CallerView {
    name: String,
    /// Role by cluster. `*` means all clusters.
    roles: Roles,
    token: TokenRow,
    /// True if the server has a language model for `hearsay ask`.
    adviser: bool,
}

/// `GET /api/whoami`
pub(super) async fn whoami(
    State(app): AppState,
    Extension(account): Extension<Account>,
) -> Result<Json<CallerView>, Problem> {
    let mut token = app.own_token(&account).await?;
    token.last_used_at = Some(wall_time());

    #[cfg(feature = "advice")]
    let adviser = app.adviser.is_some();
    #[cfg(not(feature = "advice"))]
    let adviser = false;

    Ok(Json(CallerView {
        name: account.name,
        roles: account.roles,
        token,
        adviser,
    }))
}

/// `POST /api/logout`
pub(super) async fn logout(
    State(app): AppState,
    Extension(account): Extension<Account>,
) -> Result<StatusCode, Problem> {
    let token = app.own_token(&account).await?;
    app.save_access_change(account, AccessChange::RemoveToken(token.id))
        .await?;
    Ok(StatusCode::NO_CONTENT)
}

/// `DELETE /api/tokens/{id}`
pub(super) async fn remove_token(
    State(app): AppState,
    Extension(account): Extension<Account>,
    Segment(text): Segment,
) -> Result<StatusCode, Problem> {
    account.require_login()?;

    let id = find_token(&app, &account, &text).await?;
    app.save_access_change(account, AccessChange::RemoveToken(id)).await?;
    Ok(StatusCode::NO_CONTENT)
}

/// `POST /api/tokens/{id}/confirm`
pub(super) async fn confirm_token(
    State(app): AppState,
    Extension(account): Extension<Account>,
    Segment(text): Segment,
) -> Result<StatusCode, Problem> {
    account.require_login()?;
    account.require_role(Role::Admin, ALL)?;

    let id = find_token(&app, &account, &text).await?;
    app.save_access_change(account, AccessChange::ConfirmToken(id)).await?;
    Ok(StatusCode::NO_CONTENT)
}

/// Returns the number of the token that `text` names, if the account may remove that token.
async fn find_token(app: &Arc<App>, account: &Account, text: &str) -> Result<u64, Problem> {
    let missing = || {
        let detail = format!("there is no token {text}: `hearsay token ls` lists the tokens");
        Problem::new(404, "not found", detail)
    };
    let id: u64 = text.parse().map_err(|_| missing())?;

    let name = account.name.clone();
    // The list has the tokens that the account may remove, the newest first. So if the account may remove this token,
    // it is the first one below `id + 1`.
    let found = app
        .read(move |store| store.tokens(&name, id.checked_add(1), 1, wall_time()))
        .await?;
    found
        .iter()
        .any(|token| token.id == id)
        .then_some(id)
        .ok_or_else(missing)
}
