//! Tests the unpacking of untrusted archives: the supported formats, entries that try to leave the target folder,
//! damage, and the limits on size and number.

use std::fs;
use std::io::{Cursor, Write as _};
use std::os::unix::fs::{FileExt as _, MetadataExt as _, PermissionsExt as _};
use std::process::Command;

use ::tar::{Builder, EntryType, Header};
use ::zip::ZipWriter;
use ::zip::write::SimpleFileOptions;
use anyhow::Result;
use flate2::Compression;
use flate2::write::GzEncoder;
use tempfile::TempDir;

use super::tree::DISK_BLOCK_BYTES;
use super::*;

/// The full limits on bytes and entries, with unlimited disk space.
const FULL_BUDGET: UnpackBudget = UnpackBudget {
    bytes: UNPACKED_BYTES_MAX,
    entries: ENTRIES_MAX,
    disk: u64::MAX,
};

/// Returns a tar archive. Each entry is given by its type, its name, and its content or link target.
fn pack_tar(entries: &[(EntryType, &str, &str)]) -> Vec<u8> {
    let mut builder = Builder::new(Vec::new());
    for &(kind, name, text) in entries {
        let mut header = Header::new_gnu();
        // The header's bytes are written directly, because the setters refuse the unsafe names that these tests need.
        header.as_old_mut().name[..name.len()].copy_from_slice(name.as_bytes());
        let (target, content) = if kind.is_symlink() || kind.is_hard_link() {
            (text, "")
        } else {
            ("", text)
        };
        header.as_old_mut().linkname[..target.len()].copy_from_slice(target.as_bytes());

        header.set_entry_type(kind);
        // Unpacking must drop the set-ID bits and the write permissions of group and others.
        header.set_mode(0o6777);
        header.set_size(content.len() as u64);
        header.set_cksum();
        builder.append(&header, content.as_bytes()).unwrap();
    }
    builder.into_inner().unwrap()
}

fn gzip(bytes: &[u8]) -> Vec<u8> {
    let mut encoder = GzEncoder::new(Vec::new(), Compression::fast());
    encoder.write_all(bytes).unwrap();
    encoder.finish().unwrap()
}

/// Like [`pack_tar`], but returns a zip archive. A name that ends with `/` is a folder, and a content that begins with
/// `->` is the target of a link.
fn pack_zip(entries: &[(&str, &str)]) -> Vec<u8> {
    let mut writer = ZipWriter::new(Cursor::new(Vec::new()));
    let options = SimpleFileOptions::default();
    for &(name, text) in entries {
        match text.strip_prefix("->") {
            Some(target) => writer.add_symlink(name, target, options).unwrap(),
            None if name.ends_with('/') => writer.add_directory(name, options).unwrap(),
            None => {
                writer.start_file(name, options.unix_permissions(0o777)).unwrap();
                writer.write_all(text.as_bytes()).unwrap();
            }
        }
    }
    writer.finish().unwrap().into_inner()
}

/// Runs a line of shell in a folder, and returns its output, or `None` if the program is not installed.
fn shell_output(folder: &Path, line: &str) -> Option<Vec<u8>> {
    let ended = Command::new("sh")
        .args(["-c", line])
        .current_dir(folder)
        .output()
        .unwrap();
    (ended.status.code() != Some(127)).then_some(ended.stdout)
}

fn extract_into(archive: &[u8], folder: &Path, budget: UnpackBudget, links: LinkPolicy) -> Result<()> {
    extract(Cursor::new(archive), &mut Tree::new(folder, budget, links))
}

/// Unpacks an archive that must be refused, and returns the error. Asserts that nothing was written beside the target
/// folder.
fn unpack_error(archive: &[u8], budget: UnpackBudget) -> String {
    let outer = TempDir::new().unwrap();
    fs::create_dir(outer.path().join("in")).unwrap();

    let error = extract_into(archive, &outer.path().join("in"), budget, LinkPolicy::Inside).unwrap_err();
    assert_eq!(fs::read_dir(outer.path()).unwrap().count(), 1, "{error}");
    format!("{error:#}")
}

#[test]
fn ordinary_archives_are_unpacked_without_dangerous_modes() {
    let plain = pack_tar(&[
        (EntryType::XGlobalHeader, "pax_global_header", "12 comment=\n"),
        (EntryType::Directory, "./", ""),
        (EntryType::Regular, "./bin/app", "old"),
        (EntryType::Regular, "./bin/app", "new"),
        (EntryType::Link, "bin/app", "./bin/app"),
        (EntryType::Link, "copy", "./bin/app"),
        (EntryType::Symlink, "lib/app", "../bin/app"),
    ]);

    // An archive may consist of several gzip members or zstd frames, and gzip may be followed by padding.
    let halves = [gzip(&plain[..1000]), gzip(&plain[1000..]), vec![0; 100]].concat();
    let zipped = pack_zip(&[
        ("bin/", ""),
        ("bin/app", "new"),
        ("copy", "new"),
        ("lib/app", "->../bin/app"),
    ]);
    let frames = [&plain[..1000], &plain[1000..]]
        .map(|half| zstd::encode_all(half, 3).unwrap())
        .concat();
    let source = TempDir::new().unwrap();
    fs::write(source.path().join("plain"), &plain).unwrap();

    for archive in [gzip(&plain), halves, zipped, frames, plain]
        .into_iter()
        .chain(shell_output(source.path(), "xz <plain"))
    {
        let folder = TempDir::new().unwrap();
        extract_into(&archive, folder.path(), FULL_BUDGET, LinkPolicy::Inside).unwrap();
        for name in ["bin/app", "copy", "lib/app"] {
            assert_eq!(fs::read_to_string(folder.path().join(name)).unwrap(), "new");
            assert_eq!(
                fs::metadata(folder.path().join(name)).unwrap().permissions().mode() & 0o7777,
                0o755
            );
        }
        assert_eq!(fs::read_dir(folder.path()).unwrap().count(), 3);
    }
}

#[test]
fn nothing_leaves_the_folder() {
    let file = EntryType::Regular;
    let link = EntryType::Symlink;
    let hard = EntryType::Link;
    for (entries, expected) in [
        (&[(file, "../x", "")][..], "leads out"),
        (&[(file, "/dev/null/x", "")], "leads out"),
        (&[(link, "a", "..")], "may lead out"),
        (&[(link, "a", "/dev/null")], "may lead out"),
        (&[(link, "a", "."), (link, "b", "a/..")], "may lead out"),
        (&[(link, "a", "."), (link, "a/b", "..")], "is a link or a file"),
        (&[(link, "d/a", ".."), (hard, "b", "d/a")], "other than a file"),
        (&[(hard, "a", "../x")], "leads out"),
        (&[(EntryType::Char, "null", "")], "special file"),
        (&[(EntryType::Fifo, "pipe", "")], "special file"),
    ] {
        let error = unpack_error(&pack_tar(entries), FULL_BUDGET);
        assert!(error.contains(expected), "{entries:?}: {error}");
    }

    for (entries, expected) in [
        (&[("../x", "")][..], "leads out"),
        (&[("a", "->/dev/null")], "may lead out"),
        (&[("a", "->."), ("a/b", "")], "is a link or a file"),
    ] {
        let error = unpack_error(&pack_zip(entries), FULL_BUDGET);
        assert!(error.contains(expected), "{entries:?}: {error}");
    }
}

#[test]
fn nothing_is_written_through_a_link_that_may_lead_anywhere() {
    let outside = TempDir::new().unwrap();
    let link = EntryType::Symlink;
    let target = outside.path().to_str().unwrap();
    let file = format!("{target}/file");

    for (entries, is_accepted) in [
        (&[(link, "log", target)][..], true),
        (&[(link, "log", &file), (EntryType::Regular, "log", "x")], true),
        (&[(link, "log", target), (EntryType::Regular, "log/file", "x")], false),
        (&[(link, "log", target), (EntryType::Directory, "log/", "")], false),
    ] {
        let unpacked = extract_into(
            &pack_tar(entries),
            TempDir::new().unwrap().path(),
            FULL_BUDGET,
            LinkPolicy::Anywhere,
        );
        assert_eq!(
            (unpacked.is_ok(), fs::read_dir(target).unwrap().count()),
            (is_accepted, 0),
            "{entries:?}"
        );
    }
}

/// Returns a folder with the sparse file `holes` of this size, and an archive of that file in each sparse format that
/// the installed programs can write.
fn sparse_archives(size: u64) -> (TempDir, Vec<Vec<u8>>) {
    let folder = TempDir::new().unwrap();
    let file = File::create(folder.path().join("holes")).unwrap();
    file.set_len(size).unwrap();
    [1 << 20, 3 << 20]
        .into_iter()
        .for_each(|offset| file.write_all_at(b"data", offset).unwrap());

    let pax = ["0.0", "0.1", "1.0"].map(|version| format!("tar --format=pax --sparse-version={version} -S"));
    let programs = pax.iter().map(String::as_str).chain(["tar --format=gnu -S", "bsdtar"]);
    let archives = programs
        .filter_map(|program| shell_output(folder.path(), &format!("{program} -cf - holes")))
        .collect();
    (folder, archives)
}

#[test]
fn sparse_files_keep_their_content_and_their_holes() {
    let (source, archives) = sparse_archives(8 << 20);
    // GNU tar provides four formats, and bsdtar is optional.
    assert!(archives.len() >= 4);

    for archive in archives {
        let folder = TempDir::new().unwrap();
        extract_into(&archive, folder.path(), FULL_BUDGET, LinkPolicy::Inside).unwrap();
        let [original, copy] = [&source, &folder].map(|folder| folder.path().join("holes"));
        assert!(fs::read(&copy).unwrap() == fs::read(&original).unwrap());
        assert!(copy.metadata().unwrap().blocks() <= original.metadata().unwrap().blocks() + 64);
    }
}

#[test]
fn damaged_archives_stay_within_the_folder_and_the_limits() {
    let mut archives = sparse_archives(4 << 20).1;
    archives.push(pack_zip(&[("a/b", "content"), ("a/c", "->b")]));

    let mut state = 1_u64;
    // A linear congruential generator with the constants of Knuth's MMIX.
    let mut draw = |limit: usize| {
        state = state
            .wrapping_mul(6_364_136_223_846_793_005)
            .wrapping_add(1_442_695_040_888_963_407);
        (state >> 33) as usize % limit
    };

    for _ in 0..400 {
        let mut archive = archives[draw(archives.len())].clone();
        // Only non-zero bytes are damaged, because most of an archive is padding.
        let used: Vec<usize> = (0..archive.len()).filter(|&at| archive[at] != 0).collect();
        (0..=draw(3)).for_each(|_| archive[used[draw(used.len())]] = b"0199,\n/.\xff"[draw(9)]);

        let outer = TempDir::new().unwrap();
        fs::create_dir(outer.path().join("in")).unwrap();
        // The result does not matter, since a damaged archive may still be valid.
        let _ = extract_into(
            &archive,
            &outer.path().join("in"),
            UnpackBudget { bytes: 8 << 20, ..FULL_BUDGET },
            LinkPolicy::Inside,
        );

        let sizes = fs::read_dir(outer.path().join("in"))
            .unwrap()
            .map(|entry| entry.unwrap().metadata().unwrap().len());
        assert!(sizes.max() <= Some(8 << 20) && fs::read_dir(outer.path()).unwrap().count() == 1);
    }
}

#[test]
fn other_formats_and_damage_are_named() {
    let whole = pack_tar(&[(EntryType::Regular, "a", &"x".repeat(2000))]);
    let mut flipped = gzip(&whole);
    // A gzip file ends with a checksum and a length of 4 bytes each.
    let checksum = flipped.len() - 8;
    flipped[checksum] ^= 1;

    // The first cases begin with the magic numbers of zip, xz, zstd (twice) and bzip2.
    for (archive, expected) in [
        (&b"PK\x03\x04.."[..], "damaged"),
        (b"\xfd7zXZ\0..", "damaged"),
        (b"\x28\xb5\x2f\xfd..", "damaged"),
        (b"\x28\xb5\x2f\xfd\x00\xa8\x01\x00\x00", "too much memory"),
        (b"BZh5..", "bzip2"),
        (b"", "an empty file"),
        (&gzip(&[b'x'; 2000]), "not a tar archive"),
        (&whole[..1500], "ends within this file"),
        (&flipped, "damaged"),
    ] {
        let error = unpack_error(archive, FULL_BUDGET);
        assert!(error.contains(expected), "{error}");
    }
}

#[test]
fn limits_are_checked_before_an_entry_is_written() {
    let two = pack_tar(&[(EntryType::Regular, "a", "12345"), (EntryType::Regular, "b", "12345")]);
    // The messages name the real limits, even though the test lowers them.
    assert!(unpack_error(&two, UnpackBudget { entries: 1, ..FULL_BUDGET }).contains("500000 entries"));
    assert!(unpack_error(&two, UnpackBudget { bytes: 9, ..FULL_BUDGET }).contains("32 GiB"));
    assert!(unpack_error(&two, UnpackBudget { disk: DISK_BLOCK_BYTES, ..FULL_BUDGET }).contains("free disk"));

    let name = "x".repeat(2 << 20);
    let long = pack_tar(&[
        (EntryType::Regular, "a", ""),
        (EntryType::GNULongName, "b", &name),
        (EntryType::Regular, "c", ""),
    ]);
    assert!(unpack_error(&long, FULL_BUDGET).contains("more than 1 MiB"));

    let zipped = pack_zip(&[("a", "12345"), ("b", "12345")]);
    assert!(unpack_error(&zipped, UnpackBudget { entries: 1, ..FULL_BUDGET }).contains("500000 entries"));
    assert!(unpack_error(&zipped, UnpackBudget { bytes: 9, ..FULL_BUDGET }).contains("32 GiB"));
    assert!(
        unpack_error(
            &pack_zip(&[("a/b/c/d", "")]),
            UnpackBudget { entries: 3, ..FULL_BUDGET }
        )
        .contains("500000 entries")
    );
    for sparse in sparse_archives(UNPACKED_BYTES_MAX + 1).1 {
        assert!(unpack_error(&sparse, FULL_BUDGET).contains("32 GiB"));
    }
}

#[test]
fn an_archive_that_is_cut_between_entries_or_in_its_checksum_is_refused() {
    let plain = pack_tar(&[(EntryType::Regular, "a", "1"), (EntryType::Regular, "b", "2")]);
    let packed = gzip(&plain);
    let framed = zstd::encode_all(&plain[..], 3).unwrap();
    let zipped = pack_zip(&[("a", "1")]);
    // The first entry of the plain archive takes 1024 bytes: one block for its header and one for its content.
    for cut in [
        &plain[..1024],
        &packed[..packed.len() - 6],
        &framed[..framed.len() - 1],
        &zipped[..zipped.len() - 30],
    ] {
        assert!(unpack_error(cut, FULL_BUDGET).contains("damaged or incomplete"));
    }
}
