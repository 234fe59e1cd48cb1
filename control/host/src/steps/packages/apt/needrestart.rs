//! Finds out whether needrestart would restart daemons by itself. Where it is installed, a hook of apt runs it after
//! each transaction.
//!
//! Without a terminal, needrestart restarts daemons only in its mode `a`. That mode is also the default if the hook has
//! the option `-m u`, as it has since Ubuntu 24.04.

use std::fs;

use super::in_root;
use crate::steps::component::list_names;
use crate::steps::kind::StepContext;
use crate::steps::shell::tool_command;

/// The variable that makes the hook do nothing.
pub(super) const SUSPEND_VARIABLE: &str = "NEEDRESTART_SUSPEND";

const HOOK_PROGRAM: &str = "needrestart/apt-pinvoke";

pub(super) fn restarts_daemons(context: &mut StepContext) -> bool {
    if !in_root("usr/lib").join(HOOK_PROGRAM).exists() {
        return false;
    }

    let mut dump = tool_command("apt-config", &["dump", "DPkg::Post-Invoke"]);
    let hooks = context.shell.capture("apt-config", &mut dump).unwrap_or_default();

    let folder = in_root("etc/needrestart/conf.d");
    let snippets = list_names(&folder).unwrap_or_default();
    let snippets = snippets.iter().filter(|name| name.ends_with(".conf"));
    let files = [in_root("etc/needrestart/needrestart.conf")]
        .into_iter()
        .chain(snippets.map(|name| folder.join(name)));
    let configuration = Vec::from_iter(files.filter_map(|file| fs::read_to_string(file).ok())).join("\n");

    is_automatic(&hooks, &configuration)
}

/// Decides from apt's hooks and the text of needrestart's configuration.
fn is_automatic(hooks: &str, configuration: &str) -> bool {
    let Some(hook) = hooks.lines().find(|hook| hook.contains(HOOK_PROGRAM)) else {
        return false;
    };

    let default_mode = if hook.contains("-m u") { 'a' } else { 'i' };
    let configured_mode = setting(configuration, "restart").unwrap_or(default_mode);
    // The hook's own `-r` overrides the configuration.
    let mode = hook
        .split_once(" -r")
        .and_then(|(_, value)| value.trim_start().chars().next());
    // The "easy" user interface only lists daemons.
    let is_easy = !hook.contains("-m ") && setting(configuration, "ui_mode") == Some('e');
    mode.unwrap_or(configured_mode) == 'a' && !is_easy
}

/// Returns the letter that the last line like `$nrconf{restart} = 'a';` assigns. The configuration is a Perl program,
/// and other ways to set a value are not recognised.
fn setting(configuration: &str, key: &str) -> Option<char> {
    configuration.lines().rev().find_map(|line| {
        let (name, value) = line.trim_start().strip_prefix("$nrconf{")?.split_once('}')?;
        let value = value.trim_start().strip_prefix('=')?.trim_start();
        let letter = value.trim_start_matches('q').chars().nth(1);
        letter.filter(|_| name.trim_matches(['\'', '"', ' ']) == key)
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn daemons_are_restarted_in_the_automatic_mode_which_is_the_default_of_ubuntu() {
        let debian = "DPkg::Post-Invoke:: \"/usr/lib/needrestart/apt-pinvoke || true\";";
        let ubuntu = "DPkg::Post-Invoke:: \"/usr/lib/needrestart/apt-pinvoke -m u || true\";";
        let cases = [
            (debian, "#$nrconf{restart} = 'a';", false),
            (debian, "$nrconf{restart} = 'l';\n  $nrconf{'restart'}=\"a\";", true),
            (debian, "$nrconf{restart} = q(a);\n$nrconf{restart_d} = '/etc';", true),
            (debian, "$nrconf{restart} = 'a';\n$nrconf{ui_mode} = 'e';", false),
            (ubuntu, "#$nrconf{restart} = 'i';", true),
            (ubuntu, "$nrconf{restart} = 'l';", false),
            (&ubuntu.replace("-m u", "-m u -r l"), "", false),
            ("", "$nrconf{restart} = 'a';", false),
        ];
        for (hooks, configuration, expected) in cases {
            assert_eq!(is_automatic(hooks, configuration), expected, "{hooks} {configuration}");
        }
    }
}
