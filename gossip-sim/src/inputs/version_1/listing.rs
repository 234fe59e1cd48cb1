//! Lists and counts the entries of a node's recording in format version 1, for `gossip-sim inputs`. Such a recording
//! cannot be replayed, because that would need the protocol code of the release that wrote it.

use std::collections::BTreeMap;
use std::io::Write;
use std::time::Duration;

use gossip_core::recording::ReplayError;

use super::{Entry, Input, Recording};

/// Writes the labels and counts of a recording. With `trace` it also lists the entries between two times, and with
/// `members_at` the members at that time. Times count from the node's start. The labels are the pairs of name and value
/// with which the recording begins.
///
/// # Errors
/// If the recording is damaged. Write errors are ignored, since the reader of a pipe may have exited.
pub fn list(
    name: &str,
    bytes: &[u8],
    trace: Option<(Duration, Duration)>,
    members_at: Option<Duration>,
    out: &mut impl Write,
) -> Result<(), ReplayError> {
    let Recording { labels, birth: start_parameters, mut entries } = Recording::open(bytes)?;
    let labels: Vec<String> = labels.iter().map(|(name, value)| format!("{name} {value}")).collect();
    let _ = writeln!(
        out,
        "{name}: {}, seed {:#018x}",
        labels.join(", "),
        start_parameters.seed
    );

    let mut inputs = 0_u64;
    let mut datagrams = 0_u64;
    let mut sent = 0_u64;
    let mut events = 0_u64;
    let mut now = Duration::ZERO;
    let mut ended_full = None;
    let mut members = BTreeMap::new();
    while let Some(entry) = entries.next_entry()? {
        // A `Drained` entry gives the time of the `Transmit` entries that follow it.
        if let Entry::Input { at_ns, .. } | Entry::Drained { at_ns } = entry {
            now = Duration::from_nanos(at_ns.saturating_sub(start_parameters.at_ns));
        }

        inputs += u64::from(matches!(entry, Entry::Input { .. }));
        events += u64::from(matches!(entry, Entry::Event(_)));
        match &entry {
            Entry::Input { input: Input::Datagram { .. }, .. } => datagrams += 1,
            Entry::Transmit { .. } => sent += 1,
            Entry::Event(event) if members_at.is_some_and(|at| now <= at) => update_members(event, &mut members),
            Entry::End { is_full } => ended_full = Some(*is_full),
            _ => {}
        }

        if trace.is_some_and(|(from, to)| (from..=to).contains(&now))
            && let Some(line) = trace_line(&entry, inputs)
        {
            let _ = writeln!(out, "{:>13.6}  {line}", now.as_secs_f64());
        }
    }

    if let Some(at) = members_at {
        let _ = writeln!(
            out,
            "{:>13.6}  = members, from the recorded events:",
            at.min(now).as_secs_f64()
        );
        for line in members.values() {
            let _ = writeln!(out, "{:17}{line}", "");
        }
    }

    let end = match ended_full {
        Some(false) => "the agent exited normally".to_owned(),
        Some(true) => "the recording reached its size limit (--record-max)".to_owned(),
        None => format!(
            "the agent was killed, and {} bytes follow the last whole chunk",
            entries.after_chunk.len()
        ),
    };
    let _ = writeln!(
        out,
        "  {:.3} s: {inputs} inputs, {datagrams} of them datagrams; {sent} datagrams sent, {events} events\n  \
         not replayed: release 0.1.0 recorded it, in format version 1; {end}",
        now.as_secs_f64()
    );
    Ok(())
}

/// Returns the trace line of an entry, or `None` if the entry is not shown. `input_number` is the number of the
/// latest input.
fn trace_line(entry: &Entry, input_number: u64) -> Option<String> {
    Some(match entry {
        Entry::Input { input: Input::Datagram { from, bytes }, .. } => {
            format!("> #{input_number} from {from:?}: {}", hex::encode(bytes))
        }
        Entry::Input { input, .. } => format!("> #{input_number} {input:?}"),
        Entry::Result(result) => format!("= {result}"),
        Entry::Transmit { to, bytes } => format!("< to {to:?}: {}", hex::encode(bytes)),
        Entry::Event(event) => format!("! {event}"),
        Entry::Labels(_) | Entry::Birth(_) | Entry::Snapshot(_) | Entry::Drained { .. } | Entry::End { .. } => {
            return None;
        }
    })
}

/// Updates `members`, which holds one output line per address, from a recorded event. Version 1 stores events in their
/// `Debug` form.
fn update_members(event: &str, members: &mut BTreeMap<String, String>) {
    let words: Vec<&str> = event.split([' ', ',']).filter(|word| !word.is_empty()).collect();
    match words[..] {
        [
            "MemberChanged",
            "{",
            "addr:",
            address,
            "state:",
            state,
            "incarnation:",
            incarnation,
            ..,
        ] => {
            members.insert(
                address.to_owned(),
                format!("{} {address} i{incarnation}", state.to_lowercase()),
            );
        }
        ["MemberForgotten", "{", "addr:", address, ..] => {
            members.remove(address);
        }
        _ => {}
    }
}
