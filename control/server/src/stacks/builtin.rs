//! The built-in stacks, which are embedded in the program from the folder `stacks/`.

use std::sync::LazyLock;

use hearsay_control::model::digest::Digest;
use hearsay_control::services::stack::{Role, Stack};
use tar::{Builder, Header};

use super::digest;
use super::folder::StackFolder;

/// The path and the content of each file of a stack.
type EmbeddedFiles = &'static [(&'static str, &'static str)];

/// The files of each built-in stack, which `build.rs` has listed.
const STACKS: &[EmbeddedFiles] = include!(concat!(env!("OUT_DIR"), "/stacks.rs"));

/// Returns all built-in stacks with their tar archives.
pub(crate) fn all() -> &'static [(Stack, Vec<u8>)] {
    static ALL: LazyLock<Vec<(Stack, Vec<u8>)>> = LazyLock::new(|| {
        let load = |archive: Vec<u8>| {
            let folder = StackFolder::read(archive.as_slice()).expect("a test reads the built-in stacks");
            (Stack::new(folder.manifest, digest(&archive)), archive)
        };

        STACKS.iter().copied().map(pack).map(load).collect()
    });
    &ALL
}

/// Returns the stack that describes a service of `stack` to its users: when it is unsafe, and what its clients need.
///
/// A format before 4 has no such descriptions, so an older version of a built-in stack gets those of the current one.
pub(crate) fn describing(stack: &Stack) -> &Stack {
    let own = &stack.manifest;
    let is_later_version = |current: &&Stack| {
        let has_role = |role: &Role| current.manifest.role(&role.name).is_ok();
        own.format < Some(4) && current.manifest.name == own.name && own.roles.iter().all(has_role)
    };
    all()
        .iter()
        .map(|(current, _)| current)
        .find(is_later_version)
        .unwrap_or(stack)
}

/// Returns the archive with the SHA-256 `artifact`, if it belongs to a built-in stack.
pub(crate) fn archive(artifact: &Digest) -> Option<&'static [u8]> {
    all()
        .iter()
        .find(|(stack, _)| stack.artifact == *artifact)
        .map(|(_, archive)| archive.as_slice())
}

/// Packs files into a tar archive. The result is reproducible, so the same files always give the same digest.
pub(super) fn pack(files: &[(&str, &str)]) -> Vec<u8> {
    let mut archive = Builder::new(Vec::new());
    for (path, content) in files {
        let mut header = Header::new_gnu();
        header.set_mode(0o644);
        header.set_size(content.len() as u64);
        header.set_mtime(0);
        archive
            .append_data(&mut header, path, content.as_bytes())
            .expect("memory takes any relative path");
    }
    archive.into_inner().expect("memory takes the end")
}
