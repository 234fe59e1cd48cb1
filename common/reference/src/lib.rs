//! Generates the pages in `docs/reference/`. Only tests use it, so no program contains a generator.
//!
//! A test fails if its page is out of date. `docs/dev/writing.md` has the command that writes them all.

#![forbid(unsafe_code)]

mod commands;
#[cfg(test)]
mod keys;
mod markdown;
#[cfg(test)]
mod pages;
#[cfg(test)]
mod routes;

use std::path::{Path, PathBuf};

/// Asserts that the page of a program has its commands, options and variables.
pub fn assert_commands_are_current(program: clap::Command) {
    let name = program.get_name().to_owned();
    assert_is_current(&name, &commands::page(program));
}

fn assert_is_current(page: &str, text: &str) {
    let file = repository().join(format!("docs/reference/{page}.md"));
    hearsay_testing::assert_is_generated(&file, &format!("{}\n", text.trim_end()));
}

fn repository() -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).join("../..")
}
