//! Parses the command line of `hearsay`, and lays out the screen of `hearsay --help` with the commands grouped by
//! topic.

use std::fmt::Write as _;

use clap::builder::StyledStr;
use clap::{Command, CommandFactory as _, FromArgMatches as _, Parser as _, Subcommand};

use crate::{Arguments, CommandLine, admin, agent, commands};

/// The maximum width of a help text, in columns.
pub(crate) const WIDTH_MAX: usize = 100;

/// The topics of the help screen, each with the names of its commands. The descriptions come from the commands
/// themselves. A command that is not part of the build is left out.
const TOPICS: [(&str, &[&str]); 8] = [
    (
        "Run jobs on hosts",
        &[
            "exec", "batch", "put", "get", "reboot", "job", "schedule", "history", "stats", "ask",
        ],
    ),
    ("Update software on hosts", &["update", "patch", "health", "artifact"]),
    ("Run services on hosts", &["service", "stack"]),
    (
        "Set up a server and its hosts",
        &["demo", "server", "login", "host", "account", "token", "webhook"],
    ),
    (
        "Run an agent",
        &["agent", "keygen", "join", "leave", "reload", "tags", "state"],
    ),
    (
        "Inspect the cluster",
        &["members", "info", "counters", "watch", "page", "remove"],
    ),
    (
        "Send and handle messages",
        &["event", "query", "request", "send", "receive", "on"],
    ),
    ("Other commands", &["completions", "help"]),
];

/// An agent is parsed without the other commands, whose definitions would stay in its memory.
#[derive(Debug, Subcommand)]
enum OnlyAgent {
    Agent(agent::Sources),
}

/// So is `exec`, for which defining the others would take a tenth of a short job's time.
#[derive(Debug, Subcommand)]
enum OnlyExec {
    Exec(Box<admin::exec::Arguments>),
}

/// Parses the command line. If the result is a help text or an error, it prints that and exits.
pub(crate) fn parse() -> Arguments {
    // `agent` and `exec` are first tried with parsers that know only that one command, which saves memory and time.
    if std::env::args_os().any(|word| word == "agent")
        && let Ok(CommandLine { api, json, command: OnlyAgent::Agent(sources) }) = CommandLine::try_parse()
    {
        return Arguments {
            api,
            json,
            command: commands::Command::Agent(sources),
        };
    }

    if std::env::args_os().any(|word| word == "exec")
        && let Ok(CommandLine { api, json, command: OnlyExec::Exec(arguments) }) = CommandLine::try_parse()
    {
        return Arguments {
            api,
            json,
            command: commands::Command::Admin(admin::Command::Exec(arguments)),
        };
    }

    // The layout by topic is built only if the first attempt fails, which means that help or an error will be printed.
    Arguments::try_parse().unwrap_or_else(|_| {
        let matches = with_topics(Arguments::command()).get_matches();
        Arguments::from_arg_matches(&matches).unwrap_or_else(|error| error.exit())
    })
}

/// Gives `program` a help template that lists its commands under their topics.
fn with_topics(program: Command) -> Command {
    let commands = visible(&program);
    let heading = *program.get_styles().get_header();
    let width = commands
        .iter()
        .map(|command| command.get_name().len())
        .max()
        .unwrap_or(0);
    let mut template = StyledStr::from("{about-with-newline}\n{usage-heading} {usage}\n\n");

    for (topic, names) in TOPICS {
        // Each topic is rendered as a command of its own, so that clap wraps the descriptions for the terminal.
        let rows = names
            .iter()
            .filter_map(|name| commands.iter().find(|command| command.get_name() == *name));
        let rows = rows.map(|command| {
            Command::new(format!("{:width$}", command.get_name()))
                .about(command.get_about().cloned().unwrap_or_default())
        });
        let list = Command::new("")
            .subcommands(rows)
            .disable_help_subcommand(true)
            .max_term_width(WIDTH_MAX);
        let list = list.help_template("{subcommands}").render_help();
        let _ = writeln!(template, "{heading}{topic}:{heading:#}\n{}", list.ansi());
    }

    let _ = write!(template, "{heading}Options:{heading:#}\n{{options}}");
    program.help_template(template)
}

/// Returns the commands that the help screen lists, including `help` itself.
fn visible(program: &Command) -> Vec<Command> {
    let mut program = program.clone();
    program.build();
    program
        .get_subcommands()
        .filter(|command| !command.is_hide_set())
        .cloned()
        .collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_command_is_listed_under_one_topic() {
        let screen = with_topics(Arguments::command()).render_help().to_string();
        for command in visible(&Arguments::command()) {
            let name = command.get_name();
            let rows = screen
                .lines()
                .filter(|line| line.starts_with(&format!("  {name} ")))
                .count();
            assert_eq!(rows, 1, "`{name}` needs exactly one place in TOPICS:\n{screen}");
        }
    }

    #[test]
    #[cfg(all(feature = "server", feature = "tasks"))]
    fn every_topic_lists_only_commands() {
        let commands = visible(&Arguments::command());
        for name in TOPICS.iter().flat_map(|(_, names)| *names) {
            assert!(
                commands.iter().any(|command| command.get_name() == *name),
                "there is no command `{name}`"
            );
        }
    }
}
