//! Tests `packaging/notices.sh`, which collects the licence notices that packages and images carry.

use std::process::Command;

/// Runs the script on a fake binary with the contents `program`, and with `cargo` as the path of Cargo. Returns the
/// gaps that the notices admit to, and the full text of the notices.
fn collect_notices(program: &str, cargo: &str) -> (Vec<String>, String) {
    let file = tempfile::NamedTempFile::new().unwrap();
    std::fs::write(file.path(), program).unwrap();

    let script = concat!(env!("CARGO_MANIFEST_DIR"), "/../packaging/notices.sh");
    let output = Command::new(script)
        .arg("hearsay-cli")
        .arg(file.path())
        .env("CARGO", cargo)
        .output()
        .unwrap();
    assert!(output.status.success(), "{}", String::from_utf8_lossy(&output.stderr));

    let text = String::from_utf8_lossy(&output.stdout).into_owned();
    // A toolchain that is not from rustup has no notices for its standard library, so that gap is ignored.
    let gaps = text
        .lines()
        .take_while(|line| !line.starts_with("========"))
        .filter(|line| line.starts_with("- ") && !line.contains("standard library"))
        .map(str::to_owned)
        .collect();
    (gaps, text)
}

#[test]
fn the_notices_cover_what_is_linked_and_name_a_foreign_crate() {
    // The script recognises the crates in a binary by the source paths that it contains.
    let (gaps, text) = collect_notices("/registry/src/index/foreign-1.2.3/src/lib.rs", env!("CARGO"));
    assert!(
        gaps.len() == 1 && gaps[0].ends_with("among them foreign-1.2.3"),
        "{gaps:?}"
    );

    for notice in [
        "======== tokio ",
        "The author disclaims copyright",
        "LICENSE-BoringSSL",
        "======== lz4_flex ",
        "zstd/LICENSE",
        "Yuxi (Evan) You",
        "The Rust Project Developers",
    ] {
        assert!(text.contains(notice), "the notices lack {notice:?}");
    }

    for unlinked in ["seccompiler", "serde_derive", "windows-sys"] {
        assert!(
            !text.contains(&format!("======== {unlinked} ")),
            "{unlinked} is not in the program"
        );
    }
}

#[test]
fn without_cargo_the_notices_say_what_they_lack() {
    let (gaps, text) = collect_notices("", "/nonexistent/cargo");
    assert!(gaps.len() == 1 && gaps[0].contains("needs cargo"), "{gaps:?}");
    assert!(text.contains("INCOMPLETE") && text.contains("The Hearsay maintainers"));
}
