//! Parses the `docker run` options of an update, and converts them into arguments for `docker create` and `docker
//! network connect`.

/// The short options that take no value.
const SHORT_SWITCHES: &str = "ditPq";
/// The long options that take no value. Every option that is in neither list takes one.
const LONG_SWITCHES: [&str; 15] = [
    "--detach",
    "--disable-content-trust",
    "--help",
    "--init",
    "--interactive",
    "--no-healthcheck",
    "--oom-kill-disable",
    "--privileged",
    "--publish-all",
    "--quiet",
    "--read-only",
    "--rm",
    "--sig-proxy",
    "--tty",
    "--use-api-socket",
];

/// The options that `docker run` has, but `docker create` lacks.
const RUN_ONLY_OPTIONS: [&str; 4] = ["-d", "--detach", "--detach-keys", "--sig-proxy"];

const NETWORK_OPTIONS: [&str; 2] = ["--network", "--net"];

/// The parsed options of a container, and its command.
#[derive(Debug, Default)]
pub(super) struct RunOptions<'a> {
    /// Each option with its value. A stray word is kept as if it were an option, so that Docker can judge it.
    pairs: Vec<(String, Option<&'a str>)>,
    /// The container's command, which follows `--`.
    pub(super) command: &'a [String],
}

impl<'a> RunOptions<'a> {
    pub(super) fn parse(arguments: &'a [String]) -> Self {
        let mut parts = arguments.splitn(2, |argument| argument == "--");
        let mut words = parts.next().unwrap_or_default().iter();
        let command = parts.next().unwrap_or_default();

        let mut pairs = Vec::new();
        while let Some(word) = words.next() {
            let mut next_word = || words.next().map(String::as_str);
            match (word.strip_prefix('-').unwrap_or_default(), word.split_once('=')) {
                ("", _) => pairs.push((word.clone(), None)),
                (long, Some((name, value))) if long.starts_with('-') => pairs.push((name.to_owned(), Some(value))),
                (long, None) if long.starts_with('-') => {
                    let value = if LONG_SWITCHES.contains(&word.as_str()) {
                        None
                    } else {
                        next_word()
                    };
                    pairs.push((word.clone(), value));
                }
                (joined, _) => {
                    // Short options may be joined, as in `-dp 80:8080`. The first one that takes a value ends the word.
                    for (index, letter) in joined.char_indices() {
                        let value = match &joined[index + letter.len_utf8()..] {
                            rest if rest.starts_with('=') => Some(&rest[1..]),
                            _ if SHORT_SWITCHES.contains(letter) => None,
                            "" => next_word(),
                            rest => Some(rest),
                        };
                        pairs.push((format!("-{letter}"), value));
                        if value.is_some() {
                            break;
                        }
                    }
                }
            }
        }

        Self { pairs, command }
    }

    /// Returns the values of all options with one of these names. An option without a value gives an empty string.
    pub(super) fn values(&self, names: &[&str]) -> Vec<&'a str> {
        let named = self.pairs.iter().filter(|(name, _)| names.contains(&name.as_str()));
        named.map(|(_, value)| value.unwrap_or_default()).collect()
    }

    pub(super) fn networks(&self) -> Vec<&'a str> {
        self.values(&NETWORK_OPTIONS)
    }

    /// Returns the options for `docker create`. Only the first network is kept, because engines before version 25
    /// accept only one there.
    pub(super) fn create_arguments(&self) -> Vec<String> {
        let mut networks_seen = 0;
        let mut is_kept = |name: &str| {
            networks_seen += usize::from(NETWORK_OPTIONS.contains(&name));
            !RUN_ONLY_OPTIONS.contains(&name) && (networks_seen == 1 || !NETWORK_OPTIONS.contains(&name))
        };

        let words = |(name, value): &(String, Option<&str>)| match value {
            // An empty value must be a word of its own, because Docker would read `-e=` as the value `=`.
            Some("") => vec![name.clone(), String::new()],
            Some(value) => vec![format!("{name}={value}")],
            None => vec![name.clone()],
        };
        self.pairs
            .iter()
            .filter(|(name, _)| is_kept(name))
            .flat_map(words)
            .collect()
    }

    /// Returns the arguments of `docker network connect` for each network after the first. The caller appends the
    /// container.
    pub(super) fn connect_arguments(&self) -> Vec<Vec<String>> {
        let words = |network: &&str| {
            let fields = network
                .split(',')
                .map(|field| field.split_once('=').unwrap_or(("name", field)));
            let (names, options): (Vec<_>, Vec<_>) = fields.partition(|(key, _)| *key == "name");
            let options = options.iter().map(|(key, value)| format!("--{key}={value}"));
            options
                .chain(["--".to_owned()])
                .chain(names.iter().map(|(_, name)| (*name).to_owned()))
                .collect()
        };
        self.networks().iter().skip(1).map(words).collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn joined_flags_are_separated_and_further_networks_are_connected() {
        let line = "-dp 80:8080 -itd -e -d -deA=b --detach --init --net a --network=name=b,alias=db \
                    --network c -- serve -d --";
        let arguments: Vec<String> = line.split(' ').map(str::to_owned).collect();
        let options = RunOptions::parse(&arguments);

        assert_eq!(
            options.create_arguments(),
            ["-p=80:8080", "-i", "-t", "-e=-d", "-e=A=b", "--init", "--net=a"]
        );
        assert_eq!(
            options.connect_arguments(),
            [&["--alias=db", "--", "b"][..], &["--", "c"]]
        );
        assert_eq!(
            (options.values(&["-e"]), options.command.join(" ")),
            (vec!["-d", "A=b"], "serve -d --".to_owned())
        );
    }
}
