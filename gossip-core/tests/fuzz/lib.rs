//! The fuzz targets of gossip-core. Each is a function that takes bytes and panics when a property is violated.
//! libFuzzer (`gossip-core/fuzz/fuzz_targets/`) searches for such bytes, and the tests of gossip-core replay the corpus
//! through the same functions.
//!
//! A target reads its bytes as a script of choices. Every byte string is a valid script, so mutating a script always
//! gives another script.

pub mod cluster;
pub mod decode;
mod forge;
pub mod node;
mod script;
pub mod sealed;
pub mod snapshot;

/// The name of a fuzz target, and its function.
pub type Target = (&'static str, fn(&[u8]));

/// All targets.
pub const TARGETS: [Target; 5] = [
    ("decode", decode::run),
    ("node", node::run),
    ("cluster", cluster::run),
    ("snapshot", snapshot::run),
    ("sealed", sealed::run),
];

#[cfg(test)]
mod tests {
    use std::path::Path;
    use std::{fs, println};

    use super::TARGETS;

    /// The corpus holds a named file for each bug that the fuzzer found, and the scripts that cover the most code.
    #[test]
    fn the_corpus_breaks_no_property() {
        let corpus = Path::new(env!("CARGO_MANIFEST_DIR")).join("tests/fuzz/corpus");
        for (target, run) in TARGETS {
            let files = fs::read_dir(corpus.join(target)).expect("each target has a corpus");
            let mut replayed = 0;
            for file in files {
                let path = file.expect("the corpus can be listed").path();
                println!("{}", path.display());
                run(&fs::read(&path).expect("the corpus can be read"));
                replayed += 1;
            }

            assert!(replayed > 0, "the corpus of {target} is empty");
        }
    }
}
