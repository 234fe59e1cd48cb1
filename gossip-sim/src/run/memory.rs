//! Estimates the memory of a simulation before it begins, and compares it with what this process may use.

mod room;

use event_log::plan::{Action, ExtendedPlan, Run, Start};
use thiserror::Error;

use self::room::Room;

/// Environment variable that switches the check off if it is `0`.
const CHECK_VARIABLE: &str = "HEARSAY_MEMORY_CHECK";

/// Bytes of a node without members and events.
const NODE: f64 = 5_000.0;
/// Bytes of each member in the table of a node that learnt it by joining.
const MEMBER: f64 = 150.0;
/// Bytes of a kept event at a node, without the payload.
const EVENT: f64 = 400.0;

/// The number of threads whose runs fit into memory together.
#[derive(Debug, Clone)]
#[non_exhaustive]
pub struct Fit {
    /// The number.
    pub threads: usize,
    /// Says why it is lower than wanted, if it is.
    pub note: Option<String>,
}

/// A single run does not fit.
#[derive(Debug, Error)]
#[error(
    "{size} nodes need about {} of memory, and {} are available ({limit}). {remedy}, or set {CHECK_VARIABLE}=0 to try \
     it all the same",
    words(*needed),
    words(*available)
)]
#[non_exhaustive]
pub struct MemoryError {
    /// Size of the run.
    pub size: u32,
    /// Its estimate, bytes.
    pub needed: u64,
    /// Bytes that it could have.
    pub available: u64,
    limit: &'static str,
    remedy: &'static str,
}

/// Estimates the greatest memory of one run, in bytes. `docs/lab/simulation.md` compares it with measurements.
#[must_use]
pub fn estimate(plan: &ExtendedPlan, run: &Run) -> u64 {
    let plan = &plan.plan;
    let faults = plan.setting(&run.key.setting).into_iter().flat_map(|setting| &setting.faults);
    let joins = |fault: &event_log::plan::Fault| match fault.action() {
        Ok(Action::Churn(churn)) => churn.joins * churn.duration.get().as_secs_f64(),
        _ => 0.0,
    };
    let newcomers: f64 = faults.map(joins).sum();
    let nodes = f64::from(run.key.size) + newcomers;
    let joined = if plan.cluster.start == Start::Preloaded { newcomers } else { nodes };
    let kept = plan.protocol.config().map_or(0.0, |config| {
        let gap = plan.events.every.unwrap_or(plan.events.quiet).get().as_secs_f64();
        (config.event_lifetime.as_secs_f64() / gap).ceil().min(config.events_max as f64)
    });
    let events = kept.min(f64::from(plan.events.count)) * (EVENT + f64::from(plan.events.payload_bytes));
    (nodes * (NODE + events) + joined * nodes * MEMBER) as u64
}

/// Returns how many of `threads` can work on `runs` at once.
///
/// # Errors
/// If the largest run does not fit alone.
pub fn fit(plan: &ExtendedPlan, runs: &[Run], threads: usize) -> Result<Fit, MemoryError> {
    let is_off = std::env::var_os(CHECK_VARIABLE).is_some_and(|value| value == "0");
    fit_into(plan, runs, threads, &if is_off { Vec::new() } else { room::all() })
}

fn fit_into(plan: &ExtendedPlan, runs: &[Run], threads: usize, rooms: &[Room]) -> Result<Fit, MemoryError> {
    let mut needs: Vec<(u64, u32)> = runs.iter().map(|run| (estimate(plan, run), run.key.size)).collect();
    needs.sort_unstable_by(|one, other| other.cmp(one));
    let mut together = 0_u64;
    for (before, &(needed, size)) in needs.iter().take(threads.max(1)).enumerate() {
        together = together.saturating_add(needed);
        let left = |room: &Room| room.bytes.saturating_sub(room.per_thread * (before as u64 + 1));
        let Some(room) = rooms.iter().min_by_key(|room| left(room)).filter(|room| left(room) < together) else {
            continue;
        };
        let (available, limit) = (left(room), room.name);
        if before == 0 {
            let remedy = if plan.plan.cluster.start == Start::Preloaded {
                "Choose fewer nodes or events"
            } else {
                "Choose fewer nodes, or start = \"preloaded\" in [cluster], with which all share one table of members"
            };
            return Err(MemoryError { size, needed, available, limit, remedy });
        }
        let note = format!(
            "{before} of {threads} threads: {} runs at once need about {} of memory, and {} are available ({limit})",
            before + 1,
            words(together),
            words(available)
        );
        return Ok(Fit { threads: before, note: Some(note) });
    }
    Ok(Fit { threads, note: None })
}

fn words(bytes: u64) -> String {
    match bytes as f64 {
        bytes @ ..1e9 => format!("{:.0} MB", bytes / 1e6),
        bytes @ ..1e12 => format!("{:.1} GB", bytes / 1e9),
        bytes => format!("{:.1} TB", bytes / 1e12),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn threads_are_lowered_before_a_plan_is_refused() {
        let plan = ExtendedPlan::parse("p", "name = 'p'\nrepeat = 4\ncluster.sizes = [2000]").expect("a plan");
        let (runs, one) = (plan.runs(), estimate(&plan, &plan.runs()[0]));
        let fit = |bytes, per_thread| {
            let rooms =
                [Room { name: "much", bytes: u64::MAX, per_thread: 0 }, Room { name: "little", bytes, per_thread }];
            fit_into(&plan, &runs, 8, &rooms).map(|fit| (fit.threads, fit.note.is_some())).map_err(|it| it.to_string())
        };
        assert_eq!(fit(4 * one, 0), Ok((8, false)));
        assert_eq!(fit(4 * one, 1), Ok((3, true)));
        assert_eq!(fit(one, 0), Ok((1, true)));
        assert!(fit(one - 1, 0).is_err_and(|error| error.contains("2000 nodes need") && error.contains("(little)")));
    }
}
