//! Moves the history of a home to another region. The state of a move is a note in the shared database, so any process
//! with the registry role can take the next step.
//!
//! A move first copies the history. The history cannot change meanwhile, and the home's module keeps the new readings,
//! which a collector would otherwise save. Then the home's region changes, and the history is deleted from the former
//! store.

#[cfg(test)]
mod tests;

use std::collections::HashMap;
use std::sync::Arc;
use std::time::Duration;

use tokio::sync::{Notify, Semaphore};
use tokio::task::JoinHandle;
use tokio::time::timeout;
use tracing::{info, warn};

use super::context::ProviderContext;
use super::database::Home;
use super::database::notes::{FormerRegions, HistorySize, Move, MovePhase, clear_note, put_note, set_region};
use super::series::{CopyPosition, JournalCursor, initial_cursor, is_same_store};
use super::sql::{Statement, VacuumPolicy};
use super::{DEFAULT_REGION, deletion};
use crate::problem::Problem;

/// The interval between two searches for moves to resume, whose last step has failed or whose process has exited.
const RESUME_INTERVAL: Duration = Duration::from_secs(3);

/// The maximum number of steps, of different moves, that one process runs at a time.
const CONCURRENT_STEPS_MAX: usize = 2;

/// The operator's request to move a home.
#[derive(serde::Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(deny_unknown_fields)]
#[cfg_attr(test, schemars(rename = "Move"))]
pub(super) struct MoveRequest {
    pub(super) region: String,
    /// If true, only the home's region changes, and no history is copied or deleted.
    #[serde(default)]
    pub(super) without_history: bool,
    /// If true, any earlier history of the home in the new region is deleted.
    #[serde(default)]
    pub(super) overwrite: bool,
    /// If true, the move goes ahead even if a former store of the present region may hold part of the history.
    #[serde(default)]
    pub(super) partial: bool,
}

impl Move {
    fn new(from: &str, to: &str, phase: MovePhase) -> Self {
        Self {
            from: from.to_owned(),
            to: to.to_owned(),
            phase,
            position: CopyPosition::default(),
            error: None,
        }
    }

    /// Returns the error for a request that must wait until this move has finished.
    pub(super) fn conflict(&self) -> Problem {
        let Self { from, to, .. } = self;
        // In the phase `Clean`, only the deletion from the former store remains.
        let cancel_hint = if self.phase == MovePhase::Clean {
            String::new()
        } else {
            format!(", or move it to {from} to cancel")
        };
        let detail = format!("the home is moving to {to}: wait for the end{cancel_hint}");
        Problem::new(409, "moving", detail)
    }
}

/// Runs `work` under a lock that keeps all processes from taking a step of the home's move.
pub(super) async fn between_steps<T>(
    context: &ProviderContext,
    home: &Home,
    work: impl Future<Output = Result<T, Problem>>,
) -> Result<T, Problem> {
    context
        .shard(DEFAULT_REGION)?
        .keeper
        .with_lock(&format!("move/{}", home.id), work)
        .await
}

/// Starts a move, unless the same move is already done or under way. A move to the home's present region cancels an
/// unfinished move.
pub(super) async fn start(context: &ProviderContext, home: &Home, request: &MoveRequest) -> Result<(), Problem> {
    let database = &context.database;
    let &MoveRequest { ref region, without_history, overwrite, .. } = request;
    match database.note::<Move>(home).await? {
        Some(current) if current.to == *region && !without_history => return Ok(()),
        None if home.region != *region && !without_history => check_move(context, home, request).await?,
        _ => {}
    }

    // The note is read again under the lock, because another process may have changed it.
    let decide = async {
        let mut statements = match database.note::<Move>(home).await? {
            None if home.region == *region => return Ok(()),
            _ if without_history => {
                let left = FormerRegions(deletion::regions_with_history(context, home).await?);
                info!("the home {} goes to the region {region} without its history", home.name);
                vec![
                    put_note(home, &left),
                    clear_note::<Move>(home),
                    clear_note::<HistorySize>(home),
                ]
            }
            None => vec![put_note(
                home,
                &Move::new(&home.region, region, MovePhase::Start { overwrite }),
            )],
            Some(current) if current.to == *region => return Ok(()),
            Some(current) if home.region != *region => return Err(current.conflict()),
            // The remaining cases cancel a move. Once it may have written to its target, that store must be emptied.
            Some(Move { phase: MovePhase::Start { overwrite: false }, .. }) => vec![clear_note::<Move>(home)],
            Some(current) => vec![put_note(home, &Move::new(&current.to, region, MovePhase::Clean))],
        };

        // Even without a change of region, this fails the transaction if the home has been moved or deleted meanwhile.
        statements.push(set_region(home, if without_history { region } else { &home.region }));
        database.commit(statements).await
    };

    between_steps(context, home, decide).await
}

/// Fails unless both stores respond and the move would destroy nothing.
async fn check_move(context: &ProviderContext, home: &Home, request: &MoveRequest) -> Result<(), Problem> {
    let Some(source) = context.shards.get(&home.region) else {
        let remedy = "name it again, or leave the history behind with without_history";
        let detail = format!("--series lacks the region {}: {remedy}", home.region);
        return Err(Problem::new(409, "region retired", detail));
    };

    if !request.partial {
        deletion::require_undivided_history(context, home).await?;
    }

    // This query only tests that the source store responds.
    source.store.cursor(&home.id).await?;
    let target = &*context.shard(&request.region)?.store;
    if target.series_names(&home.id).await?.is_empty() || request.overwrite {
        return Ok(());
    }

    // The target's history is no obstacle if both regions name the same store.
    let compare = is_same_store(&home.id, target, &*source.store);
    if source.keeper.change_history(home, compare).await? {
        return Ok(());
    }

    Err(history_exists_error(&request.region))
}

/// Returns the error for a target region that already has history of the home.
fn history_exists_error(region: &str) -> Problem {
    let remedy = "return to it with without_history, or delete and replace it with overwrite";
    let detail = format!("the region {region} has earlier history of the home: {remedy}");
    Problem::new(409, "history exists", detail)
}

/// Finds unfinished moves and carries them out, for as long as the process runs. `started` signals a new move.
///
/// Each move has a task of its own, so that an unresponsive store does not delay moves between other stores.
pub(super) async fn run(context: Arc<ProviderContext>, started: Arc<Notify>) {
    let mut tasks = HashMap::<_, JoinHandle<_>>::new();
    let step_permits = Arc::new(Semaphore::new(CONCURRENT_STEPS_MAX));
    loop {
        tasks.retain(|_, task| !task.is_finished());
        for id in context.database.notes::<Move>().await.unwrap_or_default().into_keys() {
            // A home's id is its name, a dot and a random suffix.
            let name = id.split('.').next().unwrap_or_default().to_owned();
            tasks
                .entry(id)
                .or_insert_with(|| tokio::spawn(drive_move(Arc::clone(&context), name, Arc::clone(&step_permits))));
        }

        let _ = timeout(RESUME_INTERVAL, started.notified()).await;
    }
}

/// Takes steps of one home's move until the move ends or a step fails. Failures are logged where they occur.
async fn drive_move(context: Arc<ProviderContext>, name: String, step_permits: Arc<Semaphore>) {
    let Ok(Some(home)) = context.database.home(&name).await else {
        return;
    };
    loop {
        let _permit = step_permits.acquire().await;
        if between_steps(&context, &home, Box::pin(take_step(&context, &home))).await != Ok(true) {
            return;
        }
    }
}

/// Takes the next step of a move, and commits its result. Returns whether the move has advanced.
async fn take_step(context: &ProviderContext, home: &Home) -> Result<bool, Problem> {
    let database = &context.database;
    // An empty password hash marks a home that is being deleted.
    let home = database
        .home(&home.name)
        .await?
        .filter(|current| current.id == home.id && !current.password_hash.is_empty());
    let Some(home) = &home else { return Ok(false) };
    let Some(before) = database.note::<Move>(home).await? else {
        return Ok(false);
    };

    let state = Move { error: None, ..before.clone() };
    let result = match &before.phase {
        MovePhase::Start { overwrite } => prepare_target(context, home, state, *overwrite).await,
        MovePhase::Copy { cursor } => copy_part(context, home, state, cursor).await,
        MovePhase::Clean => clean_source(context, home, state).await,
    };

    // The lock is lost with its database connection, so another process may have advanced the move meanwhile.
    if database.note(home).await?.as_ref() != Some(&before) {
        return Ok(true);
    }

    match result {
        Ok(statements) => database.commit(statements).await.map(|()| true),
        // An error that is the same as the last one is neither logged nor saved again.
        Err(Problem { detail, .. }) if before.error.as_ref() == Some(&detail) => Ok(false),
        Err(Problem { detail, .. }) => {
            warn!("the move of the home {} to {} waits: {detail}", home.name, before.to);
            let failed = Move { error: Some(detail), ..before };
            database.commit(vec![put_note(home, &failed)]).await?;
            Ok(false)
        }
    }
}

/// The result of a step: the statements that record the step in the database.
type StepResult = Result<Vec<Statement>, Problem>;

/// Takes the first step: waits for writes in progress, empties the target store, and gives it the home's cursor. If
/// both regions name the same store, the move finishes at once.
async fn prepare_target(context: &ProviderContext, home: &Home, state: Move, overwrite: bool) -> StepResult {
    let source = context.shard(&state.from)?;
    let target = context.shard(&state.to)?;
    source.keeper.await_writers(&home.id).await?;

    let has_history = !target.store.series_names(&home.id).await?.is_empty();
    if let Some(place) = &target.place {
        // The database must list this store before anything is written to it.
        place.record(&context.database).await?;
    }

    if is_same_store(&home.id, &*target.store, &*source.store).await? {
        return finish_move(context, home, &state).await;
    }
    if has_history && !overwrite {
        return Err(history_exists_error(&state.to));
    }

    target.keeper.erase(&home.id).await?;
    let cursor = source.store.cursor(&home.id).await?.unwrap_or_else(initial_cursor);
    target.store.set_cursor(&home.id, &cursor).await?;
    Ok(vec![put_note(
        home,
        &Move { phase: MovePhase::Copy { cursor }, ..state },
    )])
}

/// Copies the next part of the history. After the last part, it verifies the copy and changes the home's region.
async fn copy_part(context: &ProviderContext, home: &Home, mut state: Move, cursor: &JournalCursor) -> StepResult {
    let source = context.shard(&state.from)?;
    let target = context.shard(&state.to)?;
    context.disk_reserve.check_room(context, target).await?;
    let is_complete = state
        .position
        .copy_next(&home.id, &*source.store, &*target.store)
        .await?;
    if !is_complete {
        return Ok(vec![put_note(home, &state)]);
    }

    if !state.position.is_complete_in(&home.id, &*target.store).await? {
        let error = format!(
            "the region {} lacks a part of the copy, so the move starts again",
            state.to
        );
        let restarted = Move::new(&state.from, &state.to, MovePhase::Start { overwrite: true });
        warn!(home = home.name, "{error}");
        return Ok(vec![put_note(home, &Move { error: Some(error), ..restarted })]);
    }

    target.store.set_cursor(&home.id, cursor).await?;
    Ok(vec![
        set_region(home, &state.to),
        put_note(home, &Move { phase: MovePhase::Clean, ..state }),
    ])
}

/// Takes the last step, which deletes the home's history from the former store.
async fn clean_source(context: &ProviderContext, home: &Home, state: Move) -> StepResult {
    // The stores are compared again, because this process may have other flags than the process that made the copy.
    if let Some(former) = context.shards.get(&state.from)
        && !is_same_store(&home.id, &*former.store, &*context.shard(&state.to)?.store).await?
    {
        former.keeper.erase(&home.id).await?;
        if former.place.is_none() {
            // This removes the remains of deleted rows from SQLite's files, and rewrites the database if it is small.
            context.database.0.scrub(VacuumPolicy::IfSmall).await?;
        }
    }

    finish_move(context, home, &state).await
}

/// Returns the statements that end a move. If the former region has a store that was not emptied, the region is listed
/// in the note `FormerRegions`, so that a later deletion of the home covers it.
async fn finish_move(context: &ProviderContext, home: &Home, Move { from, to, .. }: &Move) -> StepResult {
    let FormerRegions(mut former_regions) = context.database.note(home).await?.unwrap_or_default();
    let places = context.database.places().await?;
    if context.shards.contains_key(from) && deletion::former_places(context, from, &places).is_empty() {
        former_regions.remove(from);
    } else {
        former_regions.insert(from.clone());
    }

    info!("the home {} is in the region {to}", home.name);
    Ok(vec![
        set_region(home, to),
        put_note(home, &FormerRegions(former_regions)),
        clear_note::<Move>(home),
        clear_note::<HistorySize>(home),
    ])
}
