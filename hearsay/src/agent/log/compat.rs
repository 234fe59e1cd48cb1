//! Keeps log filters working that were written for releases up to 0.1.2, in which the code that runs a host's tasks had
//! another module path.

use tracing_subscriber::filter::Targets;

/// The log target of the code that runs a host's tasks, in releases up to 0.1.2.
const FORMER_TARGET: &str = "hearsay::tasks";
/// The log target that the same code has now.
const PRESENT_TARGET: &str = "hearsay_host";

/// Extends a filter, so that each level for the former target or one of its submodules also applies to the present
/// target.
pub(super) fn add_renamed_targets(filter: Targets) -> Targets {
    let renamed = |(target, level): (&str, _)| {
        Some((
            format!("{PRESENT_TARGET}{}", target.strip_prefix(FORMER_TARGET)?),
            level,
        ))
    };
    let more: Vec<_> = filter.iter().filter_map(renamed).collect();
    filter.with_targets(more)
}

#[cfg(test)]
mod tests {
    use tracing::Level;

    use crate::agent::log::parse_filter;

    #[test]
    fn the_most_specific_of_the_former_targets_decides() {
        let filter = parse_filter("off,hearsay=error,hearsay::tasks=warn,hearsay::tasks::session=info").unwrap();

        for (target, enabled, disabled) in [
            ("hearsay::agent", Level::ERROR, Level::WARN),
            ("hearsay_host::identity", Level::WARN, Level::INFO),
            ("hearsay_host::session", Level::INFO, Level::DEBUG),
        ] {
            assert!(
                filter.would_enable(target, &enabled) && !filter.would_enable(target, &disabled),
                "{target}"
            );
        }
        assert!(
            parse_filter("hearsay=info")
                .unwrap()
                .would_enable("hearsay_host::session", &Level::INFO)
        );
    }
}
