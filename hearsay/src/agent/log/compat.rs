//! Log filters that were written for releases up to 0.1.2.

use tracing_subscriber::filter::Targets;

/// The module that had the host's executor, and the crate that has it now.
const FORMER: &str = "hearsay::tasks";
const PRESENT: &str = "hearsay_host";

/// Lets each level for the former module, or for a part of it, apply to the present crate too.
pub(super) fn rename_targets(filter: Targets) -> Targets {
    let renamed = |(target, level): (&str, _)| Some((format!("{PRESENT}{}", target.strip_prefix(FORMER)?), level));
    let more: Vec<_> = filter.iter().filter_map(renamed).collect();
    filter.with_targets(more)
}

#[cfg(test)]
mod tests {
    use tracing::Level;

    use crate::agent::log::parse;

    #[test]
    fn the_most_specific_of_the_former_targets_decides() {
        let filter = parse("off,hearsay=error,hearsay::tasks=warn,hearsay::tasks::session=info").unwrap();
        for (target, last, next) in [
            ("hearsay::agent", Level::ERROR, Level::WARN),
            ("hearsay_host::identity", Level::WARN, Level::INFO),
            ("hearsay_host::session", Level::INFO, Level::DEBUG),
        ] {
            assert!(filter.would_enable(target, &last) && !filter.would_enable(target, &next), "{target}");
        }
        assert!(parse("hearsay=info").unwrap().would_enable("hearsay_host::session", &Level::INFO));
    }
}
