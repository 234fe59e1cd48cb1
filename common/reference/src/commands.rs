//! Writes the reference of a program from the definition of its command line.

use clap::builder::StyledStr;
use clap::{Arg, Command};

use crate::markdown::{entry, escape, item, paragraphs, section_link};

pub(crate) fn page(program: Command) -> String {
    let mut program = program.disable_help_subcommand(true);
    program.build();

    let name = program.get_name().to_owned();
    let head = format!("# `{name}`\n\nThis page is generated from the program's help.\n\n");
    head + &section(&program, &name, None)
}

/// Describes a command, and then its subcommands. `name` has all the words that call it.
fn section(command: &Command, name: &str, parent: Option<&Command>) -> String {
    let subcommands = || command.get_subcommands().filter(|command| !command.is_hide_set());
    let full_name = |subcommand: &Command| format!("{name} {}", subcommand.get_name());

    let usage = command.clone().render_usage().to_string();
    let usage: Vec<&str> = usage.trim_start_matches("Usage:").lines().map(str::trim).collect();
    let arguments: String = command
        .get_arguments()
        .filter(|argument| is_listed(argument, parent))
        .map(|argument| item(&describe(argument)))
        .collect();
    let contents: String = subcommands()
        .map(|subcommand| {
            let link = section_link(&format!("`{}`", subcommand.get_name()), &full_name(subcommand));
            item(&entry(&link, &[], &prose(subcommand.get_about())))
        })
        .collect();

    let mut text = paragraphs(&[
        &prose(command.get_long_about().or(command.get_about())),
        &format!("```text\n{}\n```", usage.join("\n")),
        &arguments,
        if contents.is_empty() { "" } else { "Commands:" },
        &contents,
        &prose(command.get_after_long_help().or(command.get_after_help())),
    ]);
    for subcommand in subcommands() {
        let level = if parent.is_none() { "##" } else { "###" };
        let name = full_name(subcommand);
        text += &format!("{level} `{name}`\n\n{}", section(subcommand, &name, Some(command)));
    }
    text
}

/// A global option is listed only at the command that defines it.
fn is_listed(argument: &Arg, parent: Option<&Command>) -> bool {
    let is_inherited = argument.is_global_set()
        && parent.is_some_and(|parent| parent.get_arguments().any(|other| other.get_id() == argument.get_id()));
    let is_built_in = argument.get_id() == "help" || (argument.get_id() == "version" && parent.is_none());
    !argument.is_hide_set() && !is_inherited && !is_built_in
}

fn describe(argument: &Arg) -> String {
    let name = match (argument.get_short(), argument.get_long()) {
        (Some(short), Some(_)) => format!("`-{short}`, `{argument}`"),
        _ => format!("`{argument}`"),
    };

    let mut facts = Vec::new();
    let takes_value = argument.get_action().takes_values();
    let defaults = argument.get_default_values();
    if takes_value && !defaults.is_empty() && !argument.is_hide_default_value_set() {
        let defaults: Vec<_> = defaults.iter().map(|value| value.to_string_lossy()).collect();
        facts.push(format!("default `{}`", defaults.join(" ")));
    }
    if let Some(variable) = argument.get_env() {
        facts.push(format!("variable `{}`", variable.display()));
    }

    let help = prose(argument.get_long_help().or(argument.get_help()));
    let mut text = entry(&name, &facts, &help) + "\n";
    if takes_value && !argument.is_hide_possible_values_set() {
        for value in argument
            .get_possible_values()
            .iter()
            .filter(|value| !value.is_hide_set())
        {
            text += &item(&entry(
                &format!("`{}`", value.get_name()),
                &[],
                &prose(value.get_help()),
            ));
        }
    }
    text
}

/// Turns a help text into Markdown. clap joins the lines of a paragraph, so one with several lines is laid out by hand.
fn prose(help: Option<&StyledStr>) -> String {
    let help = help.map_or_default(StyledStr::to_string);
    let converted = help.trim().split("\n\n").map(|paragraph| {
        if paragraph.contains('\n') {
            format!("```text\n{paragraph}\n```")
        } else {
            escape(paragraph.trim())
        }
    });
    converted.collect::<Vec<_>>().join("\n\n")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_option_is_listed_once_with_its_default_and_variable() {
        let port = Arg::new("port")
            .long("port")
            .global(true)
            .default_value("80")
            .env("PORT");
        let program = Command::new("tool")
            .arg(port.help("The <port>"))
            .subcommand(Command::new("run").about("Runs it"))
            .subcommand(Command::new("secret").hide(true));

        let page = page(program);
        assert!(page.contains("- `--port <port>` (default `80`; variable `PORT`): The \\<port>\n"));
        assert_eq!(page.matches("--port").count(), 1);
        assert!(page.contains("- [`run`](#tool-run): Runs it\n") && page.contains("## `tool run`"));
        assert!(!page.contains("secret"));
    }
}
