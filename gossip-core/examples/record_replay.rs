//! Records the inputs of a node, writes the recording to a file, and replays it into a second node. The second node
//! must produce the same outputs as the first.
//!
//! ```sh
//! cargo run -p gossip-core --features typed --example record_replay
//! ```

use std::error::Error;

use gossip_core::recording::{Birth, Entry, Outputs, Reader, Recording};
use gossip_core::{Command, Config, Input, Instant, Node, Setup};

/// Passes an input to a node, and adds the result and all datagrams and events that follow to the checksum `outputs`.
fn handle_input(node: &mut Node<u16>, now: Instant, input: Input<'_, u16>, outputs: &mut Outputs) {
    outputs.result(&node.handle(now, input));

    let mut buffer = [0; 1400];
    while let Some(transmit) = node.poll_transmit(now, &mut buffer) {
        outputs.transmit(&transmit.to, &buffer[..transmit.len]);
    }
    while let Some(event) = node.poll_event() {
        outputs.event(&event);
    }
}

fn main() -> Result<(), Box<dyn Error>> {
    // The node joins, starts an event, and runs for ten seconds in which nobody answers.
    let setup = Setup { seed: 7, ..Setup::zeroed(1) };
    let mut node = Node::new(Instant::ZERO, Config::lan(), &setup)?;
    // The recording may grow to 1 MiB.
    let mut recording = Recording::new(1 << 20, &Birth::new(Instant::ZERO, &Config::lan(), &setup))?;

    let commands = [
        Command::Join { seeds: vec![2, 3] },
        Command::raw_event(b"for the record"),
    ]
    .map(Input::Command);
    let timeouts = (1..1_000).map(|_| Input::Timeout);
    for (input, tick) in commands.into_iter().chain(timeouts).zip(1..) {
        let now = Instant::from_millis(10 * tick);
        recording.input(now, &input)?;
        handle_input(&mut node, now, input, recording.outputs());
        // This records the checksum of the outputs, which the replay compares with its own.
        recording.pulled(now)?;
    }
    recording.end();

    let path = std::env::temp_dir().join(format!("recording-{}.bin", std::process::id()));
    std::fs::write(&path, recording.take())?;

    let bytes = std::fs::read(&path)?;
    std::fs::remove_file(&path)?;

    let (birth, mut reader) = Reader::new::<u16>(&bytes)?;
    let mut replayed_node = birth.node()?;
    let mut outputs = Outputs::default();
    let mut equal = 0;

    while let Some(entry) = reader.next_entry::<u16>()? {
        match entry {
            Entry::Input(now, input) => handle_input(&mut replayed_node, now, input, &mut outputs),
            Entry::Output(_, checksum) => {
                assert_eq!(outputs.take(), checksum, "the same inputs give the same outputs");
                equal += 1;
            }
            Entry::End { .. } => break,
        }
    }

    println!(
        "{} bytes were recorded, and {equal} outputs are the same after the replay",
        bytes.len()
    );
    Ok(())
}
