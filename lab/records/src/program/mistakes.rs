//! Finds the likely mistakes in the command line of a user's program, without starting it. They are only warnings,
//! because the program may be built or installed after its plan has been checked.

use std::path::Path;

use super::start::find_program;

/// An argument with one of these extensions is taken for the script that an interpreter is to run.
const SCRIPT_EXTENSIONS: [&str; 7] = ["py", "js", "mjs", "rb", "sh", "pl", "jar"];

/// Describes each likely mistake in the command line `words`, which runs in `folder`. If the plan `has_image`, the
/// program may come from that image, so only the files of the folder can be checked.
#[must_use]
pub fn find_mistakes(words: &[String], folder: &Path, has_image: bool) -> Vec<String> {
    let Some((program, arguments)) = words.split_first() else {
        return Vec::new();
    };
    let missing_file =
        |name: &str| format!("{name} is not in the folder of the plan: correct its name, or put it there");
    let mut mistakes = Vec::new();

    if find_program(program.as_ref(), folder).is_none() {
        if program.contains('/') && Path::new(program).is_relative() {
            mistakes.push(missing_file(program));
        } else if !has_image {
            mistakes.push(format!(
                "{program} is not installed here: name a program of PATH, or a file as ./NAME"
            ));
        }
    }

    // Only the first argument is checked, because a later one may name a file that the program writes.
    let script = arguments.first().filter(|word| is_relative_script(word));
    if let Some(script) = script.filter(|script| !folder.join(script).is_file()) {
        mistakes.push(missing_file(script));
    }

    for key in arguments.iter().filter_map(|word| placeholder_key(word)) {
        mistakes.push(format!(
            "{{{key}}} has no values, so the program gets it as it is written: add {key} to [sweep]"
        ));
    }
    mistakes
}

fn is_relative_script(word: &str) -> bool {
    let path = Path::new(word);
    let has_script_extension = path
        .extension()
        .is_some_and(|extension| SCRIPT_EXTENSIONS.iter().any(|known| extension == *known));
    has_script_extension && path.is_relative() && !word.starts_with('-')
}

/// Returns the key of a word that has the form of a sweep's placeholder, such as `{fanout}` or `--calls={fanout}`.
fn placeholder_key(word: &str) -> Option<&str> {
    let value = word.rsplit('=').next()?;
    let key = value.strip_prefix('{')?.strip_suffix('}')?;

    let is_name = key.chars().all(|c| c.is_ascii_alphanumeric() || c == '_' || c == '-');
    (is_name && !key.is_empty()).then_some(key)
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Returns the mistakes in a command line that runs in a folder with the file `node.sh`.
    fn mistakes_in(command: &str, has_image: bool) -> Vec<String> {
        let folder = tempfile::tempdir().unwrap();
        std::fs::write(folder.path().join("node.sh"), "").unwrap();

        let words = Vec::from_iter(command.split(' ').map(str::to_owned));
        find_mistakes(&words, folder.path(), has_image)
    }

    #[test]
    fn a_missing_file_and_a_placeholder_without_values_are_named() {
        for (command, expected) in [
            ("./node", "./node is not in the folder"),
            ("node.sh", "or a file as ./NAME"),
            ("sh nod.sh", "nod.sh is not in the folder"),
            ("sh node.sh --calls={fanout}", "add fanout to [sweep]"),
        ] {
            let mistakes = mistakes_in(command, false);
            assert!(mistakes.len() == 1 && mistakes[0].contains(expected), "{mistakes:?}");
        }
    }

    #[test]
    fn other_braces_later_files_and_the_programs_of_an_image_are_no_mistakes() {
        for command in ["./node.sh", "sh node.sh {} {\"a\":1} written.js"] {
            assert_eq!(mistakes_in(command, false), [""; 0]);
        }
        for command in ["only-in-the-image node.sh", "/opt/only-in-the-image /opt/node.py"] {
            assert_eq!(mistakes_in(command, true), [""; 0]);
        }
    }
}
