//! Remembers the latest commands of all homes, to resend them when a home's module reconnects. Every collector sees all
//! commands, so a module that moves to another collector misses none.
//!
//! Resending is harmless: a command keeps its original deadline, and a module carries out each id only once.

use std::collections::VecDeque;

use bytes::Bytes;
use hearsay_home_core::model::command::{CommandState, DEFAULT_LIFETIME};
use parking_lot::Mutex;

use crate::clock;
use crate::problem::Problem;
use crate::provider::database::Database;
use crate::uplink::{DownMessage, decode};

const COMMANDS_MAX: usize = 10_000;

/// The maximum size of a command's message, in bytes. Larger messages are not decoded.
const COMMAND_BYTES_MAX: usize = 2048;

#[derive(Clone)]
struct RecentCommand {
    /// The time of arrival on the monotonic clock, in milliseconds.
    arrival: i64,
    home: String,
    id: String,
    payload: Bytes,
}

/// The recent commands, oldest first.
#[derive(Default)]
pub(super) struct RecentCommands(Mutex<VecDeque<RecentCommand>>);

impl RecentCommands {
    /// Remembers a message for the module of `home`, if it is a command.
    pub(super) fn add(&self, home: &str, payload: &[u8]) {
        if payload.len() > COMMAND_BYTES_MAX {
            return;
        }
        let down = decode::<DownMessage>(payload).ok();
        // A command with the deadline 0 only asks for that command's state.
        let Some(command) = down
            .and_then(|down| down.command)
            .filter(|command| command.deadline > 0)
        else {
            return;
        };

        // A command is forgotten after `DEFAULT_LIFETIME`, the time for which commands are valid by default.
        let mut entries = self.0.lock();
        let arrival = clock::now().ticks;
        while entries.len() >= COMMANDS_MAX
            || entries
                .front()
                .is_some_and(|oldest| arrival - oldest.arrival > DEFAULT_LIFETIME)
        {
            entries.pop_front();
        }

        // The payload is copied, because a slice of the bus's message would keep its whole buffer alive.
        let payload = Bytes::copy_from_slice(payload);
        entries.push_back(RecentCommand {
            arrival,
            home: home.to_owned(),
            id: command.id,
            payload,
        });
    }

    /// Returns the messages of the commands that follow the last one that the module is known to have, oldest first.
    /// Earlier commands are left out, because they could undo that one.
    pub(super) async fn missed(&self, database: &Database, home: &str) -> Result<VecDeque<Bytes>, Problem> {
        let now = clock::now();
        let mut missed = VecDeque::new();
        let is_wanted = |entry: &&RecentCommand| entry.home == home && now.ticks - entry.arrival <= DEFAULT_LIFETIME;
        let entries: Vec<_> = self.0.lock().iter().rev().filter(is_wanted).cloned().collect();

        for RecentCommand { id, payload, .. } in entries {
            let command = database.command(home, &id, now.wall).await?;
            // `Accepted` means only that the provider has forwarded the command to the module.
            if command.is_none_or(|command| command.state != CommandState::Accepted) {
                break;
            }
            missed.push_front(payload);
        }
        Ok(missed)
    }
}
