//! Lists the files of the built-in stacks, which `src/stacks/builtin.rs` embeds in the program.

use std::path::{Path, PathBuf};
use std::{env, fs, io};

fn main() -> io::Result<()> {
    println!("cargo::rerun-if-changed=stacks");

    let mut stacks = Vec::new();
    for stack in sorted_entries(Path::new("stacks"))?
        .into_iter()
        .filter(|path| path.is_dir())
    {
        let embed = |path: &PathBuf| {
            let name = path.strip_prefix(&stack).expect("the file is in the stack's folder");
            format!(r#"({name:?}, include_str!(concat!(env!("CARGO_MANIFEST_DIR"), "/", {path:?})))"#)
        };
        let files: Vec<String> = files_below(&stack)?.iter().map(embed).collect();
        stacks.push(format!("&[{}]", files.join(",\n")));
    }

    let output = PathBuf::from(env::var_os("OUT_DIR").expect("Cargo sets OUT_DIR"));
    fs::write(output.join("stacks.rs"), format!("&[{}]", stacks.join(",\n")))
}

/// Returns the files in a folder and its subfolders. Links are followed.
fn files_below(folder: &Path) -> io::Result<Vec<PathBuf>> {
    let mut files = Vec::new();
    for path in sorted_entries(folder)? {
        if path.is_dir() {
            files.extend(files_below(&path)?);
        } else {
            files.push(path);
        }
    }
    Ok(files)
}

/// Returns the entries of a folder, without the hidden files and backups of editors. They are sorted, because their
/// order is part of a stack's digest.
fn sorted_entries(folder: &Path) -> io::Result<Vec<PathBuf>> {
    let mut paths = Vec::new();
    for entry in fs::read_dir(folder)? {
        let entry = entry?;
        let name = entry.file_name().to_string_lossy().into_owned();
        if !name.starts_with('.') && !name.ends_with('~') {
            paths.push(entry.path());
        }
    }
    paths.sort();
    Ok(paths)
}
