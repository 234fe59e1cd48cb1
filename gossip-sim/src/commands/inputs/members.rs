//! `gossip-sim inputs --members` replays the recording of a real node up to a given time, and prints the member list
//! that the node had then.

use std::io::Write;
use std::net::SocketAddr;
use std::time::Duration;

use gossip_core::Key;
use gossip_core::recording::{Birth, Entry, Frame, Reader, ReplayError};

/// Replays the recording up to `time` after the node's start, or to its end, and writes the node's members.
pub(super) fn print_members(
    birth: &Birth<SocketAddr>,
    mut recording: Reader<'_>,
    keys: &[Key],
    time: Duration,
    out: &mut impl Write,
) -> Result<(), ReplayError> {
    let mut node = birth.node_with_keys(keys)?;

    let mut buffer = vec![0; birth.config.datagram_max];
    let mut replayed_until = Duration::ZERO;
    while let Some(frame @ (Frame::Entry(Entry::Input(at, _) | Entry::Output(at, _)) | Frame::Request(at, _))) =
        recording.next_frame()?
    {
        replayed_until = at.since(birth.at);
        if replayed_until > time {
            break;
        }

        if let Frame::Request(_, request) = frame {
            let _ = node.request(at, request);
        } else if let Frame::Entry(Entry::Input(_, input)) = frame {
            // A recorded keyring has only the ids of its keys, so their secrets are filled in from `keys`.
            let _ = node.handle(at, input.with_secrets(keys).ok_or(ReplayError::Keys)?);
        } else {
            // The real node's outputs were taken at this moment, so the replay takes them too.
            while node.poll_event().is_some() {}
            while node.poll_transmit(at, &mut buffer).is_some() {}
        }
    }

    let _ = writeln!(
        out,
        "{:>13.6}  = members: {} live, {} remembered; health score {}",
        replayed_until.min(time).as_secs_f64(),
        node.live_members(),
        node.members().count(),
        node.health_score()
    );
    if recording.is_older() {
        let caveat = "(as this release sees the inputs: an earlier one recorded them, and may have known others)";
        let _ = writeln!(out, "{:17}{caveat}", "");
    }
    for member in node.members() {
        let mut line = format!("{:?} {} i{}", member.state, member.addr, member.incarnation).to_lowercase();
        if !member.metadata.is_empty() {
            line += &format!(
                ", metadata v{} \"{}\"",
                member.metadata_version,
                member.metadata.escape_ascii()
            );
        }
        let local_marker = if member.addr == node.local() {
            " (this node)"
        } else {
            ""
        };
        let _ = writeln!(out, "{:17}{line}{local_marker}", "");
    }
    Ok(())
}
