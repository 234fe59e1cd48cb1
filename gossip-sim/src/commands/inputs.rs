//! `gossip-sim inputs` replays recordings of real nodes. It feeds the recorded inputs to a new node, and checks that
//! this node produces the recorded outputs.

mod members;

use std::io::{self, BufWriter, Write};
use std::net::SocketAddr;
use std::path::{Path, PathBuf};
use std::process::ExitCode;
use std::time::Duration;

use anyhow::{Context as _, bail};
use clap::Args;
use gossip_core::Key;
use gossip_core::recording::Reader;
use netem::spec::Span;

use crate::inputs::recordings;
use crate::inputs::replay::{End, play};
use crate::inputs::show::Trace;
use crate::inputs::version_1;

/// Gives the recorded inputs of a node (`hearsay-node --record`) to a new one, and compares the outputs. Ends with 0 if
/// all are equal, else with 1. Recordings of format version 1 are only listed and counted. Those of other earlier
/// releases may differ without failing.
#[derive(Debug, Args)]
pub(crate) struct InputsArguments {
    /// A recording, a folder of recordings, or a result folder.
    path: PathBuf,
    /// Print every input, datagram and event.
    #[arg(long)]
    trace: bool,
    /// Print from this time after the node's birth on.
    #[arg(long, value_name = "TIME", default_value = "0s")]
    from: Span,
    /// Print up to this time after the node's birth.
    #[arg(long, value_name = "TIME")]
    to: Option<Span>,
    /// Print the node's member list at this time after its birth.
    #[arg(long, value_name = "TIME")]
    members: Option<Span>,
    /// File with all keys that the node ever had, in the agent's form.
    #[arg(long, value_name = "FILE")]
    keyring: Option<PathBuf>,
}

pub(crate) fn run(arguments: &InputsArguments) -> anyhow::Result<ExitCode> {
    let keys = read_keys(arguments.keyring.as_deref())?;
    let paths = recordings(&arguments.path).with_context(|| arguments.path.display().to_string())?;

    let mut out = BufWriter::new(io::stdout().lock());
    let mut all_equal = true;
    for path in &paths {
        let replayed = replay_recording(arguments, path, &keys, &mut out);
        all_equal &= matches!(replayed, Ok(end) if !matches!(end, Some(End::Different { .. })));
        if let Err(error) = replayed {
            // The error is printed and the loop continues, so that one damaged file does not hide the results of the
            // others.
            let _ = writeln!(out, "{}: {error:#}", path.display());
        }
    }

    if let Err(error) = out.flush()
        && error.kind() != io::ErrorKind::BrokenPipe
    {
        bail!("cannot write the output: {error}");
    }
    Ok(if all_equal {
        ExitCode::SUCCESS
    } else {
        ExitCode::FAILURE
    })
}

/// Replays one recording, writes its summary to `out`, and returns how the replay ended. Returns `None` for a recording
/// of an earlier release whose outputs cannot be reproduced.
fn replay_recording(
    arguments: &InputsArguments,
    path: &Path,
    keys: &[Key],
    out: &mut impl Write,
) -> anyhow::Result<Option<End>> {
    let bytes = gossip_plan::file::read(path)?;
    let between = (arguments.from.get(), arguments.to.map_or(Duration::MAX, Span::get));
    let members_at = arguments.members.map(Span::get);

    if version_1::is_version_1(&bytes) {
        let name = path.display().to_string();
        let trace = arguments.trace.then_some(between);
        version_1::list(&name, &bytes, trace, members_at, out)?;
        return Ok(None);
    }

    let (birth, recording) = Reader::new::<SocketAddr>(&bytes)?;
    let labels: Vec<String> = birth
        .labels
        .iter()
        .map(|(name, value)| format!("{name} {value}"))
        .collect();
    let _ = writeln!(
        out,
        "{}: {}, seed {:#018x}",
        path.display(),
        labels.join(", "),
        birth.seed
    );
    if let Some(time) = members_at {
        members::print_members(&birth, recording.clone(), keys, time, out)?;
    }

    let is_from_earlier_release = recording.is_older();
    let played = if arguments.trace {
        play(
            &birth,
            recording,
            keys,
            &mut Trace { out: &mut *out, born: birth.at, between, keys },
        )
    } else {
        // `()` is the observer that prints nothing.
        play(&birth, recording, keys, &mut ())
    };
    let played = played?;

    let is_irreproducible = is_from_earlier_release && matches!(played.end, End::Different { .. });
    let end = (!is_irreproducible).then_some(played.end);
    let older_verdict = "read whole, but the replay differs: an earlier release recorded it, with another protocol";
    let verdict = end.map_or_else(|| older_verdict.to_owned(), |end| end.to_string());

    let _ = writeln!(
        out,
        "  {:.3} s: {} inputs, {} of them datagrams; {} datagrams sent, {} events\n  {verdict}",
        played.to.since(birth.at).as_secs_f64(),
        played.inputs,
        played.datagrams,
        played.sent,
        played.events,
    );
    Ok(end)
}

/// Reads all keys of a keyring file, if there is one.
pub(super) fn read_keys(path: Option<&Path>) -> anyhow::Result<Vec<Key>> {
    let keyring = path.map(gossip_node::keyring_file::read).transpose()?;
    Ok(keyring.map_or_default(|keyring| keyring.keys().to_vec()))
}
