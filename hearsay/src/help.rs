//! Parses the command line of `hearsay`, and lays out its help. `hearsay --help` groups the commands by topic. The help
//! of a command lists last those of the global options that have no effect on it.

use std::fmt::Write as _;

use clap::builder::StyledStr;
use clap::{Arg, Command, CommandFactory as _, FromArgMatches as _, Parser as _, Subcommand};

use crate::{CommandLine, FullCommandLine, admin, agent, commands};

/// The maximum width of a help text, in columns.
pub(crate) const WIDTH_MAX: usize = 100;

/// The first lines of `hearsay --help`.
pub(crate) const ABOUT: &str = "Hearsay is two tools in one program:
  the control plane runs jobs, updates and services on many hosts, through a server;
  the agent is a member of a gossip cluster, and needs no server.";

/// A heading of the help screen, with the names of its commands.
type Topic = (&'static str, &'static [&'static str]);

/// The topics of the control plane. Their commands talk to a server, and never to an agent's socket. The descriptions
/// come from the commands themselves, and a command that is not part of the build is left out.
const CONTROL_PLANE_TOPICS: [Topic; 5] = [
    (
        "Run jobs on hosts (control plane)",
        &[
            "exec", "batch", "put", "get", "reboot", "job", "schedule", "history", "stats", "ask",
        ],
    ),
    (
        "Configure hosts from a folder (control plane)",
        &["plan", "apply", "drift"],
    ),
    (
        "Update software on hosts (control plane)",
        &["update", "patch", "health", "artifact"],
    ),
    ("Run services on hosts (control plane)", &["service", "stack"]),
    (
        "Set up a server and its hosts (control plane)",
        &[
            "demo", "server", "login", "logout", "whoami", "host", "account", "token", "secret", "webhook",
        ],
    ),
];

/// The topics that follow those of the control plane.
const OTHER_TOPICS: [Topic; 4] = [
    (
        "Run a member (agent)",
        &["agent", "keygen", "join", "drain", "leave", "reload", "tags", "state"],
    ),
    (
        "Inspect the cluster (agent)",
        &["members", "owner", "info", "counters", "watch", "page", "remove"],
    ),
    (
        "Send and handle messages (agent)",
        &["event", "query", "request", "send", "receive", "on"],
    ),
    ("Other commands", &["completions", "help"]),
];

/// The commands that ignore `--api`, besides those of the control plane.
const IGNORE_API: [&str; 2] = ["keygen", "completions"];

/// The commands that ignore `--json`.
const IGNORE_JSON: [&str; 13] = [
    "agent",
    "completions",
    "demo",
    "drain",
    "join",
    "keygen",
    "leave",
    "login",
    "logout",
    "on",
    "page",
    "remove",
    "send",
];

const IGNORED_OPTIONS_HEADING: &str = "Options without effect on this command";

/// An agent is parsed without the other commands, whose definitions would stay in its memory.
#[derive(Debug, Subcommand)]
enum OnlyAgent {
    Agent(agent::SettingsSources),
}

/// `exec` is also parsed alone, because defining the other commands would take a tenth of a short job's time.
#[derive(Debug, Subcommand)]
enum OnlyExec {
    Exec(Box<admin::exec::ExecArguments>),
}

/// Parses the command line. If the result is a help text or an error, it prints that and exits.
pub(crate) fn parse_command_line() -> FullCommandLine {
    // `agent` and `exec` are first tried with parsers that know only that one command, which saves memory and time.
    if std::env::args_os().any(|word| word == "agent")
        && let Ok(CommandLine { api, json, command: OnlyAgent::Agent(sources) }) = CommandLine::try_parse()
    {
        return FullCommandLine {
            api,
            json,
            command: commands::Command::Agent(sources),
        };
    }

    if std::env::args_os().any(|word| word == "exec")
        && let Ok(CommandLine { api, json, command: OnlyExec::Exec(arguments) }) = CommandLine::try_parse()
    {
        return FullCommandLine {
            api,
            json,
            command: commands::Command::Admin(admin::AdminCommand::Exec(arguments)),
        };
    }

    // The layout by topic is built only if the first attempt fails, which means that help or an error will be printed.
    FullCommandLine::try_parse().unwrap_or_else(|_| {
        let matches = with_ignored_options_last(with_topics(FullCommandLine::command())).get_matches();
        FullCommandLine::from_arg_matches(&matches).unwrap_or_else(|error| error.exit())
    })
}

/// Gives `program` a help template that lists its commands under their topics.
fn with_topics(program: Command) -> Command {
    let commands = visible_commands(&program);
    let heading = *program.get_styles().get_header();
    let width = commands
        .iter()
        .map(|command| command.get_name().len())
        .max()
        .unwrap_or(0);
    let mut template = StyledStr::from("{about-with-newline}\n{usage-heading} {usage}\n\n");

    for (topic, names) in CONTROL_PLANE_TOPICS.into_iter().chain(OTHER_TOPICS) {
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

/// Moves the global options that a command ignores under a last heading of its help. The command still accepts them,
/// because scripts pass the same options to every command.
fn with_ignored_options_last(program: Command) -> Command {
    let global_options: Vec<Arg> = program
        .get_arguments()
        .filter(|option| option.is_global_set())
        .cloned()
        .collect();

    program.mut_subcommands(|command| {
        let name = command.get_name().to_owned();
        let ignored = global_options
            .iter()
            .filter(|option| is_ignored(option.get_id().as_str(), &name));

        // A command's own copy of a global option takes the place of the program's, also in its subcommands.
        command.args(ignored.map(|option| option.clone().help_heading(IGNORED_OPTIONS_HEADING)))
    })
}

/// Returns true if the global option with this id has no effect on the command with this name.
fn is_ignored(option: &str, command: &str) -> bool {
    let is_of_control_plane = CONTROL_PLANE_TOPICS.iter().any(|(_, names)| names.contains(&command));

    match option {
        "api" => is_of_control_plane || IGNORE_API.contains(&command),
        "json" => IGNORE_JSON.contains(&command),
        _ => false,
    }
}

/// Returns the commands that the help screen lists, including `help` itself.
fn visible_commands(program: &Command) -> Vec<Command> {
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
        let screen = with_topics(FullCommandLine::command()).render_help().to_string();
        for command in visible_commands(&FullCommandLine::command()) {
            let name = command.get_name();
            let rows = screen
                .lines()
                .filter(|line| line.starts_with(&format!("  {name} ")))
                .count();
            assert_eq!(rows, 1, "`{name}` needs exactly one topic:\n{screen}");
        }
    }

    #[test]
    fn the_options_that_a_command_ignores_come_last() {
        let ignored = |words: &[&str]| {
            let line = [&["hearsay"], words, &["--help"]].concat();
            let program = with_ignored_options_last(FullCommandLine::command());
            let help = program.try_get_matches_from(line).unwrap_err().to_string();

            let last = help.split_once(IGNORED_OPTIONS_HEADING).map_or("", |(_, last)| last);
            let options = last.split_whitespace().filter(|word| word.starts_with("--"));
            options.collect::<Vec<_>>().join(" ")
        };

        assert_eq!(ignored(&["members"]), "");
        assert_eq!(ignored(&["join"]), "--json");
        assert_eq!(ignored(&["exec"]), "--api");
        assert_eq!(ignored(&["job", "show"]), "--api");
        assert_eq!(ignored(&["keygen"]), "--api --json");
    }

    #[test]
    #[cfg(all(feature = "server", feature = "tasks"))]
    fn every_topic_lists_only_commands() {
        let commands = visible_commands(&FullCommandLine::command());
        for name in CONTROL_PLANE_TOPICS
            .iter()
            .chain(&OTHER_TOPICS)
            .flat_map(|(_, names)| *names)
            .chain(&IGNORE_API)
            .chain(&IGNORE_JSON)
        {
            assert!(
                commands.iter().any(|command| command.get_name() == *name),
                "there is no command `{name}`"
            );
        }
    }
}
