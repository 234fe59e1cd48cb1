//! Reads and changes the files in the storage of a Redis member, so that the agent can compare how far the members'
//! data goes. To compare them, it reads only the first and last bytes of each file.

use std::fs::{self, File, Metadata};
use std::io::{self, ErrorKind, Read as _, Write as _};
use std::os::unix::fs::{FileExt as _, MetadataExt as _, fchown};
use std::path::{Path, PathBuf};

use hearsay_base::atomic::{AtomicFile, sync_folder};
use hearsay_control::services::lineage::{FORMAT, Files, Log, Note, Snapshot, WRITES_MAX};
use rustix::fs::{Mode, OFlags};
use sha2::{Digest as _, Sha256};

pub(super) const SNAPSHOT_FILE: &str = "dump.rdb";
pub(super) const NOTE_FILE: &str = "hearsay-lineage.json";

/// The single append-only file of Redis 6. Later versions adopt it when they start.
const LOG_FILE: &str = "appendonly.aof";
/// The folder in which later versions keep the parts of the append-only file.
const LOG_FOLDER: &str = "appendonlydir";

/// All entries of a storage that make up Redis's data.
pub(super) const DATA_FILES: [&str; 4] = [SNAPSHOT_FILE, LOG_FILE, LOG_FOLDER, NOTE_FILE];

/// The number of bytes that are read from the beginning or the end of a file.
const READ_BYTES_MAX: u64 = 16 << 10;

/// The RDB opcode of an auxiliary field, which is a key and a value in the header.
const RDB_OPCODE_AUX: u8 = 0xfa;
/// The RDB opcode that ends the file. Only a checksum of 8 bytes follows it.
const RDB_OPCODE_EOF: u8 = 0xff;

/// Opens a regular file, or returns `None` if the path is missing or is something else. It never blocks, because the
/// storage belongs to another user, who may have put a pipe there.
fn open_regular_file(path: &Path) -> io::Result<Option<(File, Metadata)>> {
    let flags = OFlags::RDONLY | OFlags::NONBLOCK | OFlags::CLOEXEC;
    let file = match rustix::fs::open(path, flags, Mode::empty()).map_err(io::Error::from) {
        Err(error) if error.kind() == ErrorKind::NotFound => return Ok(None),
        opened => File::from(opened?),
    };

    let metadata = file.metadata()?;
    Ok(metadata.is_file().then_some((file, metadata)))
}

/// Returns the first `READ_BYTES_MAX` bytes of a file, or no bytes if the file is missing.
pub(super) fn read_head(path: &Path) -> io::Result<Vec<u8>> {
    let mut bytes = Vec::new();
    open_regular_file(path)?
        .map(|(file, _)| file.take(READ_BYTES_MAX).read_to_end(&mut bytes))
        .transpose()?;
    Ok(bytes)
}

/// Returns the paths of the parts of the log, the oldest first. The base file has the number 0, an incremental file has
/// its sequence number, and the single file of Redis 6 has `None`.
fn log_parts(storage: &Path) -> io::Result<Vec<(PathBuf, Option<u64>)>> {
    let manifest = read_head(&storage.join(LOG_FOLDER).join("appendonly.aof.manifest"))?;
    let parse_part = |line: &str| match line.split(' ').collect::<Vec<_>>()[..] {
        ["file", name, "seq", number, "type", kind @ ("b" | "i"), ..] if !name.contains('/') => {
            let number: u64 = if kind == "i" { number.parse().unwrap_or(0) } else { 0 };
            Some((storage.join(LOG_FOLDER).join(name), Some(number)))
        }
        _ => None,
    };

    let parts: Vec<_> = String::from_utf8_lossy(&manifest)
        .lines()
        .filter_map(parse_part)
        .collect();
    Ok(if parts.is_empty() {
        vec![(storage.join(LOG_FILE), None)]
    } else {
        parts
    })
}

/// Summarises the log and the snapshot in a storage.
pub(super) fn summarise(storage: &Path) -> io::Result<Files> {
    let mut files = Files::default();
    let mut last_part = None;
    for (path, number) in log_parts(storage)? {
        let Some((file, metadata)) = open_regular_file(&path)? else {
            continue;
        };
        let (header, has_data) = parse_rdb_header(&read_head(&path)?, metadata.len());

        // The single file of Redis 6 has no number, so its creation time serves as its generation. The offset of 2^40
        // sorts all numbered parts after it.
        let generation = number.map_or(header.made_at, |number| number.saturating_add(1 << 40));
        files.log = Some(Log { generation, length: metadata.len() });
        // An incremental file holds what the log has gained since its last rewrite. For other parts that is unknown.
        files.appended = if number > Some(0) { metadata.len() } else { 0 };
        files.has_data |= has_data;

        let mut tail = vec![0; metadata.len().min(READ_BYTES_MAX) as usize];
        file.read_exact_at(&mut tail, metadata.len().saturating_sub(READ_BYTES_MAX))?;
        if number != Some(0) && !tail.is_empty() {
            files.writes = last_write_hashes(&tail);
        }

        last_part = Some(metadata);
    }

    if let Some((_, metadata)) = open_regular_file(&storage.join(SNAPSHOT_FILE))? {
        let (snapshot, has_data) = parse_rdb_header(&read_head(&storage.join(SNAPSHOT_FILE))?, metadata.len());
        // A snapshot is late if it is older than the log, and was put beside the log afterwards. `save_seconds` is the
        // longest time that Redis itself would take to write it, since Redis saves faster than 1 MiB a second.
        let made_at = snapshot.made_at.cast_signed();
        let save_seconds = (metadata.len() >> 20).cast_signed();
        let is_late = |log: Metadata| made_at < log.mtime() && metadata.ctime() > log.ctime() + save_seconds + 1;
        files.snapshot = Some(snapshot);
        files.is_snapshot_late = last_part.is_some_and(is_late);
        files.has_data |= has_data;
    }

    Ok(files)
}

/// Parses the RDB header at the start of a file of `length` bytes. The returned flag is true if any data follows the
/// header, or if the file has another format and is not empty.
fn parse_rdb_header(head: &[u8], length: u64) -> (Snapshot, bool) {
    let mut made_at = 0;
    let mut id = String::new();
    let mut offset = String::new();
    let is_rdb = head.starts_with(b"REDIS") || head.starts_with(b"VALKEY");
    // The magic word and the format version take 9 bytes.
    let mut rest = head.get(9..).filter(|_| is_rdb).unwrap_or_default();

    while let [RDB_OPCODE_AUX, field @ ..] = rest {
        rest = field;
        let Some((key, value)) = take_rdb_string(&mut rest).zip(take_rdb_string(&mut rest)) else {
            break;
        };
        match &*key {
            "ctime" => made_at = value.parse().unwrap_or(0),
            "repl-id" => id = value,
            "repl-offset" => offset = value,
            _ => {}
        }
    }

    let is_empty = head.is_empty() || matches!(rest, [RDB_OPCODE_EOF, checksum @ ..] if checksum.len() == 8);
    let position = super::info::parse_position(&id, &offset);
    (Snapshot { made_at, length, position }, !is_empty)
}

/// Takes a short string or an integer in the RDB encoding from the front of `rest`. Returns `None` for any other
/// encoding.
fn take_rdb_string(rest: &mut &[u8]) -> Option<String> {
    match *rest.split_off_first()? {
        length @ 0..0x40 => Some(String::from_utf8_lossy(rest.split_off(..length.into())?).into_owned()),
        // These bytes announce a little-endian integer of 1, 2 or 4 bytes.
        width @ 0xc0..=0xc2 => {
            let bytes = rest.split_off(..1 << (width & 3))?;
            let number: u64 = bytes.iter().rfold(0, |number, &byte| number << 8 | u64::from(byte));
            Some(number.to_string())
        }
        _ => None,
    }
}

/// Returns hashes of the last commands in a log, the newest first. It skips the commands that each server adds by
/// itself.
fn last_write_hashes(tail: &[u8]) -> Vec<u32> {
    let text = tail.escape_ascii().to_string();
    let commands = text
        .strip_suffix(r"\r\n")
        .into_iter()
        .flat_map(|text| text.rsplit(r"\r\n*"));
    let is_write = |command: &&str| !matches!(command.split(r"\r\n").nth(2), Some("SELECT" | "MULTI" | "EXEC"));
    let hash = |command| {
        Sha256::digest(command)[..4]
            .iter()
            .fold(0, |hash, &byte| hash << 8 | u32::from(byte))
    };
    commands.filter(is_write).take(WRITES_MAX).map(hash).collect()
}

/// Makes the log durable, so that after a power failure it is never shorter than the note says.
pub(super) fn sync_log(storage: &Path) -> io::Result<()> {
    let last = log_parts(storage)?
        .pop()
        .map(|(path, _)| open_regular_file(&path))
        .transpose()?;
    last.flatten().map_or(Ok(()), |(file, _)| file.sync_data())
}

/// Reads the note of a storage. Returns an empty note if the storage has none yet.
pub(super) fn read_note(storage: &Path) -> io::Result<Note> {
    let bytes = read_head(&storage.join(NOTE_FILE))?;
    let note = if bytes.is_empty() {
        Some(Note::default())
    } else {
        serde_json::from_slice(&bytes).ok()
    };
    let unreadable = || {
        io::Error::other(format!(
            "{NOTE_FILE} is damaged, or of a newer version of Hearsay: move it away"
        ))
    };
    note.filter(|note| note.format <= FORMAT).ok_or_else(unreadable)
}

pub(super) fn write_note(storage: &Path, note: &Note) -> io::Result<()> {
    replace_file(storage, NOTE_FILE, |file| file.write_all(&serde_json::to_vec(note)?))
}

/// Copies the snapshot to the beginning of a new log, because with `appendonly yes` Redis loads only the log.
pub(super) fn adopt_snapshot(storage: &Path) -> io::Result<()> {
    let (mut snapshot, opened) = open_regular_file(&storage.join(SNAPSHOT_FILE))?.ok_or(ErrorKind::NotFound)?;

    // A symbolic link is refused, because the copy could hand any file that the agent may read to the role's user.
    let unfollowed = fs::symlink_metadata(storage.join(SNAPSHOT_FILE))?;
    if (unfollowed.dev(), unfollowed.ino()) != (opened.dev(), opened.ino()) {
        return Err(io::Error::other("it is a link: replace it by a copy"));
    }

    if fs::remove_dir(storage.join(LOG_FOLDER)).is_err_and(|error| error.kind() != ErrorKind::NotFound) {
        return Err(io::Error::other(format!("{LOG_FOLDER} is incomplete: move it away")));
    }

    replace_file(storage, LOG_FILE, |file| io::copy(&mut snapshot, file).map(drop))
}

/// Creates or replaces a file in the storage, atomically and durably. The file belongs to the storage's owner.
fn replace_file(storage: &Path, name: &str, fill: impl FnOnce(&mut &File) -> io::Result<()>) -> io::Result<()> {
    let draft_path = storage.join(format!("{NOTE_FILE}.{}", std::process::id()));
    let draft = AtomicFile::with_temporary_path(draft_path, &storage.join(name))?;
    // A failure is ignored: only root may change a file's owner, and only root runs a member as another user.
    let _ = fchown(draft.file(), Some(fs::metadata(storage)?.uid()), None);
    fill(&mut draft.file())?;
    draft.commit()
}

/// Moves the named files into a new folder `set-aside-N`, and returns its path. The folder is inside the storage,
/// because the storage may be a file system of its own.
pub(in crate::steps::members) fn set_aside(storage: &Path, names: &[&str]) -> io::Result<PathBuf> {
    let mut candidates = (1..u32::MAX).map(|number| storage.join(format!("set-aside-{number}")));
    let folder = candidates
        .find(|path| fs::symlink_metadata(path).is_err())
        .ok_or(ErrorKind::AlreadyExists)?;
    fs::create_dir(&folder)?;

    let flags = OFlags::DIRECTORY | OFlags::NOFOLLOW | OFlags::CLOEXEC;
    let target = rustix::fs::open(&folder, flags, Mode::empty())?;
    for name in names {
        if fs::symlink_metadata(storage.join(name)).is_ok() {
            rustix::fs::renameat(rustix::fs::CWD, storage.join(name), &target, *name)?;
        }
    }

    sync_folder(&folder)?;
    sync_folder(storage)?;
    Ok(folder)
}
