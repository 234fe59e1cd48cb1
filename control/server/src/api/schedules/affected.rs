//! A middleware that names the schedules which a request breaks, at the moment of that request.
//!
//! It works out where each schedule would run, before and after a request that removes or changes an account, a host or
//! a secret. The differences become warnings in the response. So those routes need to know nothing about schedules.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use anyhow::Result;
use axum::extract::{Request, State};
use axum::middleware::Next;
use axum::response::Response;
use hearsay_control::model::account::Role;
use hearsay_web::Problem;

use crate::api::{AppState, warnings};
use crate::clock::wall_time;
use crate::schedules::Schedule;
use crate::service::App;
use crate::service::access::Account;
use crate::service::schedules::rights::require_schedule_role;
use crate::service::schedules::targets::Inventory;
use crate::store::readers::ReadKind;
use crate::store::{self, Store};

/// The maximum number of warnings in a response, apart from a last one that counts the other schedules.
const WARNINGS_MAX: usize = 4;

/// The maximum number of schedules or hosts that one warning names.
const NAMES_MAX: usize = 10;

/// A schedule with the hosts on which it would run now, or with the reason why it would not run.
struct Outlook {
    schedule: Schedule,
    hosts: Result<BTreeSet<String>>,
}

/// Adds warnings about schedules to the response, if the request is one that can affect them.
pub(crate) async fn warn_of_affected(State(app): AppState, request: Request, next: Next) -> Response {
    let Some(account) = request
        .extensions()
        .get::<Account>()
        .filter(|_| !request.method().is_safe())
    else {
        return next.run(request).await;
    };
    let account = account.clone();
    let path = request.uri().path().to_owned();

    // Any other account can change only its own password, so it need not cost the reading of all schedules.
    let is_operator = account.require_role_somewhere(Role::Operator).is_ok();

    let segments: Vec<&str> = path.split('/').skip(1).collect();
    let (mut response, warnings) = match segments[..] {
        ["api", "accounts" | "hosts" | "secrets", _] | ["api", "hosts", _, "move"] if is_operator => {
            let before = read_outlooks(&app).await;
            let response = next.run(request).await;
            if !response.status().is_success() {
                return response;
            }
            (response, compare(&app, &account, before).await)
        }
        ["api", "tokens", id] => {
            let warnings = schedules_outliving_token(&app, account, id.parse().unwrap_or_default()).await;
            (next.run(request).await, warnings)
        }
        _ => return next.run(request).await,
    };

    if response.status().is_success() {
        let unknown = |problem: Problem| vec![format!("the effect on schedules is unknown: {}", problem.detail)];
        for warning in warnings.unwrap_or_else(unknown) {
            warnings::add(response.headers_mut(), &warning);
        }
    }
    response
}

async fn read_outlooks(app: &Arc<App>) -> Result<Vec<Outlook>, Problem> {
    let read = |store: &Store| {
        let schedules = store.schedules()?;
        if schedules.is_empty() {
            return Ok(Vec::new());
        }

        let inventory = Inventory::read(store)?;
        let outlook = |schedule: Schedule| -> store::Result<Outlook> {
            let hosts = inventory.read_hosts_of_next_run(store, &schedule)?;
            Ok(Outlook { schedule, hosts })
        };
        schedules.into_iter().map(outlook).collect()
    };
    app.read_in(ReadKind::List, read).await
}

/// Returns warnings about the schedules that have broken or lost hosts since `before`.
async fn compare(
    app: &Arc<App>,
    account: &Account,
    before: Result<Vec<Outlook>, Problem>,
) -> Result<Vec<String>, Problem> {
    let worked = |outlook: Outlook| Some((outlook.schedule.id, outlook.hosts.ok()?));
    let hosts_before: BTreeMap<String, BTreeSet<String>> = before?.into_iter().filter_map(worked).collect();
    if hosts_before.is_empty() {
        return Ok(Vec::new());
    }

    // Schedules with the same effect share a warning. Those that cannot run at all sort first.
    let mut schedules_by_effect: BTreeMap<String, Vec<String>> = BTreeMap::new();
    let mut unnamed = 0;
    for Outlook { schedule, hosts } in read_outlooks(app).await? {
        let Some(earlier) = hosts_before.get(&schedule.id) else {
            continue;
        };
        let effect = match hosts {
            Ok(hosts) if hosts.is_superset(earlier) => continue,
            Ok(hosts) => format!("will no longer run on {}", list(&Vec::from_iter(earlier - &hosts))),
            Err(reason) => format!("cannot run now: {reason:#}"),
        };

        if require_schedule_role(account, Role::Viewer, &schedule).is_ok() {
            schedules_by_effect.entry(effect).or_default().push(schedule.name);
        } else {
            unnamed += 1;
        }
    }

    unnamed += schedules_by_effect
        .values()
        .skip(WARNINGS_MAX)
        .map(Vec::len)
        .sum::<usize>();
    let named = schedules_by_effect.iter().take(WARNINGS_MAX);
    let mut warnings = Vec::from_iter(named.map(|(effect, names)| format!("{} {effect}", subject(names))));
    if unnamed > 0 {
        warnings.push(format!(
            "schedules that this also affects, and that are not named here: {unnamed}"
        ));
    }
    Ok(warnings)
}

/// Returns a warning if the account of a token owns schedules. Somebody who removes a leaked token may expect that to
/// end everything that was done with it.
async fn schedules_outliving_token(app: &Arc<App>, account: Account, token: u64) -> Result<Vec<String>, Problem> {
    let read = move |store: &Store| {
        let tokens = store.tokens(&account.name, token.checked_add(1), 1, wall_time())?;
        let owner = tokens
            .into_iter()
            .find(|row| row.id == token)
            .and_then(|row| row.account);
        let Some(owner) = owner else { return Ok(Vec::new()) };

        let mut owned = store.schedules()?;
        owned.retain(|schedule| {
            schedule.owner == owner && require_schedule_role(&account, Role::Viewer, schedule).is_ok()
        });
        if owned.is_empty() {
            return Ok(Vec::new());
        }

        let names = Vec::from_iter(owned.into_iter().map(|schedule| schedule.name));
        Ok(vec![format!(
            "{} will still run as {owner}, since a schedule needs no token: see `hearsay schedule ls`",
            subject(&names)
        )])
    };
    app.read_in(ReadKind::List, read).await
}

/// Returns the beginning of a sentence about these schedules.
fn subject(names: &[String]) -> String {
    let noun = if names.len() == 1 { "schedule" } else { "schedules" };
    format!("the {noun} {}", list(names))
}

fn list(names: &[String]) -> String {
    match names.split_at_checked(NAMES_MAX) {
        Some((first, rest)) if !rest.is_empty() => format!("{} and {} more", first.join(", "), rest.len()),
        _ => names.join(", "),
    }
}
