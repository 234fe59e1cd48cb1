//! Tests each rule about which due times of a schedule start a run and which are skipped. The server's own tests
//! simulate whole years with its real calendar.

use super::*;

const HOUR: u64 = 3600;
const YEAR: u64 = 8760 * HOUR;
/// The situation of a schedule that has no open job from an earlier run.
const IDLE: Situation<'_> = Situation {
    id: "a1",
    owner: "olga",
    open: None,
    catch_up: None,
};

/// A calendar that is due at every full hour.
struct Hourly;

impl Calendar for Hourly {
    fn after(&self, time: Time) -> Option<Time> {
        Some(at((time.0 / 1000 / HOUR + 1) * HOUR))
    }
}

fn at(seconds: u64) -> Time {
    Time(seconds * 1000)
}

/// Polls at the given second, on a server that has been running for a long time, and reports that any claimed run was
/// accepted. Returns the due time of that run in seconds, and the causes of all skips.
fn poll(progress: &mut Progress, second: u64) -> (Option<u64>, Vec<Cause>) {
    let skips = progress.poll(Now { wall: at(second), steady: Duration::MAX }, &Hourly, IDLE);
    let due = progress.claim().and_then(|claim| claim.due);
    let job_id = 1;
    progress.settle(at(second), Outcome::Accepted(Some(job_id)));
    (
        due.map(|due| due.0 / 1000),
        skips.into_iter().map(|skip| skip.cause).collect(),
    )
}

/// Returns the skip for `count` missed times, the last of which was due at the second `last`.
fn missed(count: u32, last: u64) -> Vec<Cause> {
    vec![Cause::Missed { count, last: Some(at(last)) }]
}

#[test]
fn a_time_starts_once_and_up_to_a_minute_late() {
    let mut progress = Progress::default();
    assert_eq!(progress.poll_timeout(at(HOUR - 1), &Hourly), Duration::from_secs(1));
    assert_eq!(progress.poll_timeout(at(1), &Hourly), POLL_INTERVAL);

    assert_eq!(poll(&mut progress, HOUR - 1), (None, vec![]));
    assert_eq!(poll(&mut progress, HOUR), (Some(HOUR), vec![]));
    assert_eq!(poll(&mut progress, HOUR), (None, vec![]));
    assert_eq!(poll(&mut progress, 2 * HOUR + 59), (Some(2 * HOUR), vec![]));
    assert_eq!(poll(&mut progress, 3 * HOUR + 60), (None, missed(1, 3 * HOUR)));
    assert_eq!(poll(&mut progress, 7 * HOUR), (Some(7 * HOUR), missed(3, 6 * HOUR)));
}

#[test]
fn nothing_starts_that_was_due_before_the_server_started() {
    // The poll comes 5 s after the due time, so only a server with a longer uptime was running then.
    for (uptime, starts) in [(4, false), (6, true)] {
        let mut progress = Progress::default();
        let skips = progress.poll(
            Now {
                wall: at(HOUR + 5),
                steady: Duration::from_secs(uptime),
            },
            &Hourly,
            IDLE,
        );
        assert_eq!((progress.claim().is_some(), skips.is_empty()), (starts, starts));
    }
}

#[test]
fn a_clock_that_was_years_ahead_costs_only_the_times_that_started_there() {
    let mut progress = Progress::default();
    poll(&mut progress, HOUR);
    let uncounted = vec![Cause::Missed { count: COUNTED_MAX, last: None }];
    assert_eq!(poll(&mut progress, 5 * YEAR), (Some(5 * YEAR), uncounted));

    assert_eq!(poll(&mut progress, HOUR - 30), (None, vec![]));
    assert_eq!(progress.upcoming(at(HOUR - 30), &Hourly).next(), Some(at(2 * HOUR)));
    assert_eq!(poll(&mut progress, HOUR), (None, vec![Cause::Repeated]));
    assert_eq!(poll(&mut progress, 2 * HOUR), (Some(2 * HOUR), vec![]));

    progress.begin(at(5 * YEAR - 1));
    assert_eq!(poll(&mut progress, 5 * YEAR), (None, vec![Cause::Repeated]));
}

#[test]
fn a_time_between_a_step_back_and_the_next_poll_starts() {
    let mut progress = Progress::default();
    progress.begin(at(YEAR));
    assert_eq!(poll(&mut progress, HOUR + 19), (Some(HOUR), vec![]));
}

#[test]
fn many_outages_take_bounded_room_and_forget_no_run() {
    let mut progress = Progress::default();
    let hours = (1..500).map(|number| 2 * number * HOUR);
    hours
        .clone()
        .for_each(|hour| assert_eq!(poll(&mut progress, hour).0, Some(hour)));
    assert!(serde_json::to_string(&progress).unwrap().len() < 2000);
    hours.for_each(|hour| assert_eq!(poll(&mut progress, hour).0, None));
}

#[test]
fn overlaps_refusals_and_interruptions_are_skips_unless_somebody_asked() {
    let mut progress = Progress::default();
    let busy = Situation { open: Some(7), ..IDLE };
    let now = |hour| Now { wall: at(hour * HOUR), steady: Duration::MAX };
    let overlap = "skipped the run of 1970-01-01 01:00:00 UTC: job 7 of an earlier run has not ended";
    assert_eq!(progress.poll(now(1), &Hourly, busy)[0].to_string(), overlap);
    assert_eq!(progress.claim(), None);

    progress.poll(now(2), &Hourly, IDLE);
    assert_eq!(progress.poll(now(3), &Hourly, IDLE), [], "the claim comes first");
    // The key has the schedule's id and the due time in seconds. `Lost` means that the attempt was interrupted, and
    // that no job has this key.
    assert_eq!(progress.claim().unwrap().key, "schedule-a1-7200");
    assert_eq!(progress.settle(at(0), Outcome::Lost).unwrap().cause, Cause::Interrupted);
    progress.poll(now(3), &Hourly, IDLE);
    let refused = progress.settle(at(0), Outcome::Refused("no host".into())).unwrap();
    assert_eq!(
        (refused.due, &refused.cause),
        (at(3 * HOUR), &Cause::Refused("no host".into()))
    );

    progress.request(IDLE.owner, "k".into(), RunRequest::default());
    assert_eq!(progress.settle(at(0), Outcome::Refused("other".into())), None);
    assert_eq!(
        (progress.last_skip(), progress.last_run(), progress.claim()),
        (Some(&refused), None, None)
    );
}

/// Returns the situation of a schedule that catches up within `delay` seconds.
fn catching_up(delay: u64, restored_at: Option<u64>) -> Situation<'static> {
    let catch_up = CatchUp {
        delay: Duration::from_secs(delay),
        restored_at: restored_at.map(at),
    };
    Situation { catch_up: Some(catch_up), ..IDLE }
}

#[test]
fn only_the_latest_missed_time_is_caught_up_on_and_never_one_before_a_restore() {
    for (delay, restored_at, expected_due, expected_missed) in [
        (YEAR, None, Some(3 * HOUR), missed(2, 2 * HOUR)),
        (601, Some(3 * HOUR - 1), Some(3 * HOUR), missed(2, 2 * HOUR)),
        (600, None, None, missed(3, 3 * HOUR)),
        (YEAR, Some(3 * HOUR), None, missed(3, 3 * HOUR)),
    ] {
        let mut progress = Progress::default();
        let just_started = Now { wall: at(3 * HOUR + 600), steady: Duration::ZERO };
        let skips = progress.poll(just_started, &Hourly, catching_up(delay, restored_at));

        assert_eq!(progress.claim().and_then(|claim| claim.due), expected_due.map(at));
        assert_eq!(
            Vec::from_iter(skips.into_iter().map(|skip| skip.cause)),
            expected_missed
        );
    }
}

#[test]
fn a_refused_time_is_claimed_again_once_and_within_the_delay() {
    let situation = catching_up(600, None);
    let mut refused = Progress::default();
    refused.poll(Now { wall: at(HOUR), steady: Duration::MAX }, &Hourly, situation);
    refused.settle(at(HOUR), Outcome::Refused("no owner".into()));

    for (second, situation) in [(HOUR + 600, situation), (HOUR + 1, IDLE)] {
        let mut progress = refused.clone();
        progress.claim_refused(at(second), situation);
        assert_eq!(progress, refused);
    }

    refused.claim_refused(at(HOUR + 599), situation);
    assert_eq!(refused.claim().unwrap().due, Some(at(HOUR)));
    refused.settle(at(HOUR - 5), Outcome::Accepted(Some(1)));
    refused.claim_refused(at(HOUR + 1), situation);
    assert_eq!(refused.claim(), None);
}
