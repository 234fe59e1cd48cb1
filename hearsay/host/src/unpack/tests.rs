use std::io::Write as _;
use std::process::Command;

use flate2::Compression;
use flate2::write::GzEncoder;
use tar::{Builder, Header};
use tempfile::TempDir;

use super::*;

const ROOM: Room = Room { bytes: BYTES_MAX, entries: ENTRIES_MAX, disk: u64::MAX };

/// Returns an archive of entries with a type, a name, and a content or target.
fn pack(entries: &[(EntryType, &str, &str)]) -> Vec<u8> {
    let mut builder = Builder::new(Vec::new());
    for &(kind, name, text) in entries {
        let mut header = Header::new_gnu();
        // The setters refuse the names that these tests need.
        header.as_old_mut().name[..name.len()].copy_from_slice(name.as_bytes());
        let (target, content) = if kind.is_symlink() || kind.is_hard_link() { (text, "") } else { ("", text) };
        header.as_old_mut().linkname[..target.len()].copy_from_slice(target.as_bytes());
        header.set_entry_type(kind);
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

/// Returns the error, after checking that nothing was written beside the folder.
fn refusal(archive: &[u8], room: Room) -> String {
    let outer = TempDir::new().unwrap();
    fs::create_dir(outer.path().join("in")).unwrap();
    let error = extract(archive, &outer.path().join("in"), room).unwrap_err();
    assert_eq!(fs::read_dir(outer.path()).unwrap().count(), 1, "{error}");
    error
}

#[test]
fn ordinary_archives_are_unpacked_without_dangerous_modes() {
    let plain = pack(&[
        (EntryType::XGlobalHeader, "pax_global_header", "12 comment=\n"),
        (EntryType::Directory, "./", ""),
        (EntryType::Regular, "./bin/app", "old"),
        (EntryType::Regular, "./bin/app", "new"),
        (EntryType::Link, "bin/app", "./bin/app"),
        (EntryType::Link, "copy", "./bin/app"),
        (EntryType::Symlink, "lib/app", "../bin/app"),
    ]);
    let halves = [gzip(&plain[..1000]), gzip(&plain[1000..]), vec![0; 100]].concat();
    for archive in [gzip(&plain), halves, plain] {
        let folder = TempDir::new().unwrap();
        extract(&archive[..], folder.path(), ROOM).unwrap();
        for name in ["bin/app", "copy", "lib/app"] {
            assert_eq!(fs::read_to_string(folder.path().join(name)).unwrap(), "new");
            assert_eq!(fs::metadata(folder.path().join(name)).unwrap().permissions().mode() & 0o7777, 0o755);
        }
        assert_eq!(fs::read_dir(folder.path()).unwrap().count(), 3);
    }
}

#[test]
fn nothing_leaves_the_folder() {
    let (file, link, hard) = (EntryType::Regular, EntryType::Symlink, EntryType::Link);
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
        let error = refusal(&pack(entries), ROOM);
        assert!(error.contains(expected), "{entries:?}: {error}");
    }
}

#[test]
fn other_formats_and_damage_are_named() {
    let whole = pack(&[(EntryType::Regular, "a", &"x".repeat(2000))]);
    let mut flipped = gzip(&whole);
    let checksum = flipped.len() - 8;
    flipped[checksum] ^= 1;
    for (archive, expected) in [
        (&b"PK\x03\x04.."[..], "a zip file"),
        (b"\xfd7zXZ\0..", "xz"),
        (b"\x28\xb5\x2f\xfd..", "zstd"),
        (b"BZh5..", "bzip2"),
        (b"", "an empty file"),
        (&gzip(&[b'x'; 2000]), "not a tar archive"),
        (&whole[..1500], "ends within this file"),
        (&flipped, "damaged"),
    ] {
        let error = refusal(archive, ROOM);
        assert!(error.contains(expected), "{error}");
    }
}

#[test]
fn limits_are_checked_before_an_entry_is_written() {
    let two = pack(&[(EntryType::Regular, "a", "12345"), (EntryType::Regular, "b", "12345")]);
    assert!(refusal(&two, Room { entries: 1, ..ROOM }).contains("500000 entries"));
    assert!(refusal(&two, Room { bytes: 9, ..ROOM }).contains("32 GiB"));
    assert!(refusal(&two, Room { disk: BLOCK, ..ROOM }).contains("free disk"));
    let name = "x".repeat(2 << 20);
    let long =
        pack(&[(EntryType::Regular, "a", ""), (EntryType::GNULongName, "b", &name), (EntryType::Regular, "c", "")]);
    assert!(refusal(&long, ROOM).contains("more than 1 MiB"));

    let folder = TempDir::new().unwrap();
    File::create(folder.path().join("holes")).unwrap().set_len(BYTES_MAX + 1).unwrap();
    for (format, expected) in [("--format=gnu", "32 GiB"), ("--format=pax", "sparse file")] {
        let mut tar = Command::new("tar");
        let sparse = tar.args(["-cSf", "-", format, "holes"]).current_dir(folder.path()).output().unwrap().stdout;
        let error = refusal(&sparse, ROOM);
        assert!(error.contains(expected), "{error}");
    }
}

#[test]
fn an_archive_that_is_cut_between_entries_or_in_its_checksum_is_refused() {
    let plain = pack(&[(EntryType::Regular, "a", "1"), (EntryType::Regular, "b", "2")]);
    let packed = gzip(&plain);
    for cut in [&plain[..1024], &packed[..packed.len() - 6]] {
        assert!(refusal(cut, ROOM).contains("damaged or incomplete"));
    }
}
