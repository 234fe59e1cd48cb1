//! Reduces the failing plan of a chaos test by delta debugging (Zeller, Hildebrandt, IEEE TSE 28, 2002), for
//! `gossip-sim shrink`. It removes acts and nodes, and simplifies times and the configuration, until every smaller plan
//! passes.

use core::time::Duration;

use super::plan::{Act, ActKind, Plan, span};
use crate::addresses::NodeId;

/// Returns the smallest plan found for which `fails` still returns true. Calls `fails` at most `runs` times.
pub fn shrink(plan: &Plan, runs: usize, mut fails: impl FnMut(&Plan) -> bool) -> Plan {
    let mut best = plan.clone();
    let mut runs_left = runs;
    // Returns whether a plan still fails, or `None` once the runs are used up.
    let mut still_fails = |plan: &Plan| {
        // An invalid plan is not run, so it uses up no run.
        if plan.check().is_err() {
            return Some(false);
        }

        runs_left = runs_left.checked_sub(1)?;
        Some(fails(plan))
    };

    loop {
        let before = best.clone();
        let out_of_runs = remove_acts(&mut best, &mut still_fails).is_none()
            || apply_reductions(&mut best, plans_with_fewer_nodes, &mut still_fails).is_none()
            || apply_reductions(&mut best, shorter_plans, &mut still_fails).is_none()
            || apply_reductions(&mut best, simpler_plans, &mut still_fails).is_none();
        if out_of_runs || best == before {
            return best;
        }
    }
}

/// Removes chunks of acts while the plan still fails: halves, quarters, and so on down to single acts. Returns `None`
/// when no runs are left.
fn remove_acts(best: &mut Plan, still_fails: &mut impl FnMut(&Plan) -> Option<bool>) -> Option<()> {
    let mut chunk_len = best.acts.len().div_ceil(2);
    while chunk_len > 0 {
        let mut begin = 0;
        while begin < best.acts.len() {
            let mut acts = best.acts.clone();
            acts.drain(begin..(begin + chunk_len).min(best.acts.len()));
            let candidate = Plan { acts, ..best.clone() };
            if still_fails(&candidate)? {
                *best = candidate;
            } else {
                begin += chunk_len;
            }
        }
        chunk_len /= 2;
    }
    Some(())
}

/// Tries the candidates that `candidates_for` derives from the best plan, and continues from each candidate that still
/// fails. Returns `None` when no runs are left.
fn apply_reductions(
    best: &mut Plan,
    candidates_for: fn(&Plan) -> Vec<Plan>,
    still_fails: &mut impl FnMut(&Plan) -> Option<bool>,
) -> Option<()> {
    let mut resume_at = 0;
    loop {
        let candidates = candidates_for(best);
        let mut first_failing = None;
        for (index, candidate) in candidates.iter().enumerate().skip(resume_at) {
            if still_fails(candidate)? {
                first_failing = Some(index);
                break;
            }
        }
        let Some(index) = first_failing else {
            return Some(());
        };

        // Reductions that made the plan pass would most likely do so again, so the search resumes after them.
        resume_at = index;
        *best = candidates[resume_at].clone();
    }
}

/// Returns one candidate for each node except node 0, with that node removed.
fn plans_with_fewer_nodes(plan: &Plan) -> Vec<Plan> {
    let hosts: Vec<NodeId> = plan.hosts().into_iter().rev().collect();
    hosts
        .into_iter()
        .filter(|&node| node > 0)
        .map(|node| without_node(plan, node))
        .collect()
}

/// Returns the plan without the node `gone`. Each higher node id is lowered by one.
fn without_node(plan: &Plan, gone: NodeId) -> Plan {
    let renumber = |node: NodeId| if node > gone { node - 1 } else { node };
    let acts = plan.acts.iter().filter_map(|act| {
        let what = act.what.without(gone)?.renumbered(renumber);
        Some(Act { what, ..act.clone() })
    });
    Plan {
        nodes: plan.nodes - u32::from(gone < plan.nodes),
        acts: acts.collect(),
        ..plan.clone()
    }
}

/// Returns candidates with a shorter fault phase, or in which one act is shorter or smaller.
fn shorter_plans(plan: &Plan) -> Vec<Plan> {
    let mut candidates = Vec::new();
    let half = plan.span.get() / 2;
    let last_start = plan.acts.iter().map(|act| act.at.get()).max().unwrap_or_default();
    for end in [half, last_start + Duration::from_secs(1)] {
        if end >= last_start && span(end) < plan.span {
            candidates.push(Plan { span: span(end), ..plan.clone() });
        }
    }

    for (index, act) in plan.acts.iter().enumerate() {
        let with_act = |act: Act| {
            let mut acts = plan.acts.clone();
            acts[index] = act;
            Plan { acts, ..plan.clone() }
        };
        if act.lasts.get() >= Duration::from_millis(20) {
            candidates.push(with_act(Act { lasts: span(act.lasts.get() / 2), ..act.clone() }));
        }
        for what in smaller_acts(&act.what) {
            candidates.push(with_act(Act { what, ..act.clone() }));
        }
    }

    candidates
}

/// Returns smaller variants of an act, with fewer events, messages or nodes.
fn smaller_acts(kind: &ActKind) -> Vec<ActKind> {
    match kind {
        ActKind::Events { count, .. } | ActKind::Messages { count, .. } if *count > 1 => [1, count / 2, count - 1]
            .into_iter()
            .map(|fewer| {
                let mut kind = kind.clone();
                if let ActKind::Events { count, .. } | ActKind::Messages { count, .. } = &mut kind {
                    *count = fewer;
                }
                kind
            })
            .collect(),
        // A swizzle cuts nodes off one after the other, and then reconnects them one after the other.
        ActKind::Block { .. } | ActKind::Partition { .. } | ActKind::Swizzle { .. } | ActKind::Reconfigure { .. } => {
            kind.nodes().into_iter().filter_map(|node| kind.without(node)).collect()
        }
        _ => Vec::new(),
    }
}

/// Returns candidates in which one setting of the plan or of the protocol is reset to a plain or default value.
fn simpler_plans(plan: &Plan) -> Vec<Plan> {
    let mut candidates = vec![
        Plan { loss_per_mille: 0, ..plan.clone() },
        Plan { drift_ppm: Vec::new(), ..plan.clone() },
        Plan { metadata: Vec::new(), ..plan.clone() },
        // The nodes are not told to join again after the faults.
        Plan { rejoin: false, ..plan.clone() },
        // Restarted processes have correct clocks.
        Plan { any_clock: false, ..plan.clone() },
        Plan {
            latency: [span(Duration::from_millis(1)); 2],
            ..plan.clone()
        },
    ];
    let rotates_key = plan.acts.iter().any(|act| matches!(act.what, ActKind::Rotate { .. }));
    if !rotates_key {
        // The key 0 turns encryption off.
        candidates.push(Plan { key: 0, ..plan.clone() });
    }

    let settings = toml::Table::try_from(&plan.protocol).expect("a protocol is a table");
    for name in settings.keys() {
        let mut reduced = settings.clone();
        reduced.remove(name);
        if let Ok(protocol) = reduced.try_into() {
            candidates.push(Plan { protocol, ..plan.clone() });
        }
    }

    candidates.retain(|smaller| smaller != plan);
    candidates
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::chaos::plan_of;

    #[test]
    fn only_the_acts_that_matter_stay() {
        // The test treats plans with both a pause and a loss as failing.
        let plan = (0..)
            .map(plan_of)
            .find(|plan| fails(plan) && plan.acts.len() > 8 && plan.nodes > 5)
            .unwrap();

        let small = shrink(&plan, 10_000, fails);

        assert!(fails(&small) && small.acts.len() == 2, "{}", small.to_text());
        assert_eq!(
            (small.rejoin, small.loss_per_mille, small.key, small.drift_ppm.len()),
            (false, 0, 0, 0)
        );
        assert_eq!(
            small.protocol,
            gossip_core::protocol::Protocol::default(),
            "{}",
            small.to_text()
        );
        assert!(small.nodes <= 2 && small.check().is_ok(), "{}", small.to_text());
        assert!(small.acts.iter().all(|act| act.lasts.get() < Duration::from_millis(20)));
    }

    fn fails(plan: &Plan) -> bool {
        let is = |name: &str| plan.acts.iter().any(|act| act.what.name() == name);
        is("pause") && is("loss")
    }

    #[test]
    fn without_runs_left_the_best_plan_so_far_is_returned() {
        let plan = plan_of(3);
        let mut calls = 0;

        let small = shrink(&plan, 5, |_| {
            calls += 1;
            true
        });

        assert!((1..=5).contains(&calls), "{calls} runs");
        assert!(small.acts.len() < plan.acts.len());
    }

    #[test]
    fn a_single_run_tries_one_candidate() {
        let mut calls = 0;

        shrink(&plan_of(3), 1, |_| {
            calls += 1;
            true
        });

        assert_eq!(calls, 1);
    }

    #[test]
    fn nodes_above_a_removed_one_get_new_numbers() {
        let plan = plan_of(11);
        for &gone in plan.hosts().iter().skip(1) {
            let fewer = without_node(&plan, gone);
            fewer
                .check()
                .unwrap_or_else(|error| panic!("without {gone}: {error:#}"));
            assert_eq!(fewer.hosts().len() + 1, plan.hosts().len());
        }
    }
}
