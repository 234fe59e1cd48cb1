//! Rebuilds the file of an installed Debian package from the host, for a rollback for which no repository has it.
//!
//! The result has the package's files as they are on the host, its maintainer scripts and its triggers. It is written
//! directly in the format of deb(5), so the host needs no further tool, and no room for a second copy of the files.
//!
//! So a rollback brings back a program that somebody had modified, and lacks a file that was deleted. An edited
//! configuration file still counts as edited afterwards, so later upgrades do not overwrite it.

use std::collections::{BTreeMap, BTreeSet};
use std::fs::{self, File, Metadata};
use std::io::{self, ErrorKind, Read as _, Seek as _, Write};
use std::os::unix::fs::{FileExt as _, MetadataExt as _};
use std::path::{Path, PathBuf};

use anyhow::{Context, Result, bail};
use flate2::Compression;
use flate2::write::GzEncoder;
use hearsay_base::atomic::AtomicFile;
use tar::{Builder, EntryType, Header};

use super::database::{self, Conffile};
use super::{in_root, qualified_name};
use crate::steps::cannot;
use crate::steps::kind::StepContext;
use crate::steps::packages::manager::Package;
use crate::steps::shell::{OutputMode, tool_command};

/// The fields that describe an installation, and that a package file must not have.
const STATUS_FIELDS: [&str; 5] = [
    "Status",
    "Conffiles",
    "Config-Version",
    "Triggers-Awaited",
    "Triggers-Pending",
];

/// The length of the header of a member in an `ar` archive, which ends with its size and two more bytes.
const MEMBER_HEADER_BYTES: u64 = 60;

/// Writes the package file `target`. `successor` is the file of the version that is to replace the package.
pub(super) fn repack(context: &mut StepContext, package: &Package, successor: &Path, target: &Path) -> Result<()> {
    let mut query = tool_command("dpkg-query", &["--status", "--", &qualified_name(package)]);
    let (control, conffiles) = split_status(&context.shell.capture("dpkg-query", &mut query)?)?;

    let mut info_files = database::info_files(package)?;
    let list = info_files.remove("list").context("dpkg has no list of its files")?;
    info_files.remove("conffiles");

    let mut contents = PackageContents {
        paths: database::read_paths(&list)?,
        diversions: database::diversions(package)?,
        conffiles: BTreeMap::new(),
    };
    let mut conffile_list = String::new();
    for conffile in conffiles {
        if conffile.is_obsolete || conffile.is_removed_on_upgrade {
            contents.paths.retain(|path| *path != conffile.path);
        } else {
            let place = contents.place_of(&conffile.path);
            let content = shipped_content(context, &conffile, &place, successor)?;
            contents.conffiles.insert(conffile.path.clone(), content);
        }

        if conffile.is_removed_on_upgrade {
            conffile_list += "remove-on-upgrade ";
        } else if conffile.is_obsolete {
            continue;
        }
        conffile_list += &conffile.path.to_string_lossy();
        conffile_list.push('\n');
    }

    let mut missing = Vec::new();
    let mut write = || {
        // Only its owner may read the file, which matters because it has the host's own configuration.
        let draft = AtomicFile::new(target)?;
        let mut file = draft.file();
        file.write_all(b"!<arch>\n")?;
        write_member(file, "debian-binary", |mut file| file.write_all(b"2.0\n"))?;
        write_tar_member(file, "control.tar.gz", |archive| {
            append_control_files(archive, &control, &conffile_list, &info_files)
        })?;
        write_tar_member(file, "data.tar.gz", |archive| contents.append_to(archive, &mut missing))?;
        draft.commit()
    };
    write().with_context(cannot("write", target))?;

    // Documentation is often left out with dpkg's `path-exclude`, or deleted from images.
    missing.retain(|path| !path.starts_with("/usr/share"));
    if let Some(first) = missing.first() {
        context.warn(&format!(
            "this host lacks {} of the files of {}, such as {}, and so will a rollback",
            missing.len(),
            package.name,
            first.display()
        ));
    }
    Ok(())
}

/// Splits the entry of a package in dpkg's database into the text of its control file, and its configuration files.
fn split_status(status: &str) -> Result<(String, Vec<Conffile>)> {
    let mut control = String::new();
    let mut conffiles = Vec::new();
    let mut field = "";
    for line in status.lines() {
        if !line.starts_with(' ') {
            field = line.split(':').next().unwrap_or_default();
        }

        match field {
            "Status" if !line.ends_with(" ok installed") && !line.contains(" ok triggers-") => {
                bail!("it is not completely installed: run `dpkg --configure --pending`");
            }
            "Conffiles" => conffiles.extend(Conffile::parse(line)),
            _ if STATUS_FIELDS.contains(&field) => {}
            _ => control.extend([line, "\n"]),
        }
    }
    Ok((control, conffiles))
}

/// Returns the content for a configuration file in the rebuilt package.
///
/// That must never be the content of an edited file. dpkg would record it as the package's own, and the next upgrade
/// would overwrite the edits without asking.
fn shipped_content(context: &mut StepContext, conffile: &Conffile, place: &Path, successor: &Path) -> Result<Vec<u8>> {
    let mut is_original = |file: &Path| {
        let mut sum = tool_command("sh", &["-c", "md5sum <\"$1\"", "sh"]);
        let ended = context.shell.execute("md5sum", sum.arg(file), OutputMode::Captured);
        ended.is_ok_and(|ended| ended.stdout.starts_with(&conffile.checksum))
    };

    // When dpkg keeps an edited file, it puts the package's version beside it.
    for file in [place.to_owned(), place.with_added_extension("dpkg-dist")] {
        if is_original(&file) {
            return fs::read(&file).with_context(cannot("read", &file));
        }
    }

    // Most upgrades do not change a configuration file, so the new package often has the original.
    let extracted = context.component.state_file("conffile");
    let script = "dpkg-deb --fsys-tarfile \"$1\" | tar -xOf - \".$2\" >\"$3\" && md5sum <\"$3\"";
    let mut extract = tool_command("sh", &["-c", script, "sh"]);
    extract.args([successor, &conffile.path, &extracted]);
    let ended = context.shell.execute("dpkg-deb", &mut extract, OutputMode::Captured)?;
    let content = fs::read(&extracted);
    let _ = fs::remove_file(&extracted);
    if ended.stdout.starts_with(&conffile.checksum) {
        return content.with_context(cannot("read", &extracted));
    }

    // The original is lost. With one more line than the host's file has, dpkg still sees that file as edited.
    let mut content = fs::read(place).unwrap_or_default();
    content.push(b'\n');
    Ok(content)
}

/// The files, folders and links of a package.
struct PackageContents {
    /// The absolute paths, in the order in which the original package had them.
    paths: Vec<PathBuf>,
    diversions: BTreeMap<PathBuf, PathBuf>,
    /// The content of each configuration file.
    conffiles: BTreeMap<PathBuf, Vec<u8>>,
}

impl PackageContents {
    /// Returns the place at which the host has a path of the package.
    fn place_of(&self, path: &Path) -> PathBuf {
        let diverted = self.diversions.get(path).map_or(path, PathBuf::as_path);
        in_root("").join(relative(diverted))
    }

    /// Appends all entries that the host has, and adds the paths of the others to `missing`.
    fn append_to(&self, archive: &mut Builder<impl Write>, missing: &mut Vec<PathBuf>) -> io::Result<()> {
        let folders: BTreeSet<&Path> = self.paths.iter().filter_map(|path| path.parent()).collect();
        // The first path of each file with several hard links, by its device and inode.
        let mut linked_files = BTreeMap::new();

        archive.append_data(&mut header(EntryType::Directory, 0o755, 0), "./", io::empty())?;
        for path in self.paths.iter().filter(|path| path.parent().is_some()) {
            let place = self.place_of(path);
            let name = relative(path);

            if let Some(content) = self.conffiles.get(path) {
                let mut header = header(EntryType::Regular, 0o644, content.len() as u64);
                if let Ok(metadata) = fs::metadata(&place) {
                    copy_attributes(&mut header, &metadata);
                }
                archive.append_data(&mut header, name, content.as_slice())?;
                continue;
            }

            // The host may have a link where the package has a folder, as `/lib` is with a merged `/usr`.
            let metadata = if folders.contains(&**path) {
                fs::metadata(&place)
            } else {
                fs::symlink_metadata(&place)
            };
            let metadata = match metadata {
                Err(error) if matches!(error.kind(), ErrorKind::NotFound | ErrorKind::NotADirectory) => {
                    missing.push(path.clone());
                    continue;
                }
                metadata => metadata?,
            };

            let is_linked = metadata.is_file() && metadata.nlink() > 1;
            let first_name = is_linked.then(|| *linked_files.entry((metadata.dev(), metadata.ino())).or_insert(name));
            append_entry(
                archive,
                name,
                &place,
                &metadata,
                first_name.filter(|first| *first != name),
            )
            .map_err(|error| io::Error::other(format!("{}: {error}", place.display())))?;
        }
        Ok(())
    }
}

/// Appends what the host has at `place`. `linked_to` is an earlier entry that is the same file.
fn append_entry(
    archive: &mut Builder<impl Write>,
    name: &Path,
    place: &Path,
    metadata: &Metadata,
    linked_to: Option<&Path>,
) -> io::Result<()> {
    let header_for = |kind, size| {
        let mut header = header(kind, 0, size);
        copy_attributes(&mut header, metadata);
        header
    };

    if let Some(first) = linked_to {
        archive.append_link(&mut header_for(EntryType::Link, 0), name, first)
    } else if metadata.is_dir() {
        archive.append_data(&mut header_for(EntryType::Directory, 0), name, io::empty())
    } else if metadata.is_symlink() {
        let target = fs::read_link(place)?;
        let mut header = header_for(EntryType::Symlink, 0);
        // `append_link` would normalise a target that fits into the header.
        match header.set_link_name_literal(target.as_os_str().as_encoded_bytes()) {
            Ok(()) => archive.append_data(&mut header, name, io::empty()),
            Err(_) => archive.append_link(&mut header, name, target),
        }
    } else if metadata.is_file() {
        let mut content = File::open(place)?.take(metadata.len());
        archive.append_data(&mut header_for(EntryType::Regular, metadata.len()), name, &mut content)?;
        match content.limit() {
            0 => Ok(()),
            _ => Err(io::Error::other("it has changed while it was read")),
        }
    } else {
        Err(io::Error::other("it is a device or a pipe"))
    }
}

fn append_control_files(
    archive: &mut Builder<impl Write>,
    control: &str,
    conffile_list: &str,
    info_files: &BTreeMap<String, PathBuf>,
) -> io::Result<()> {
    for (name, text) in [("control", control), ("conffiles", conffile_list)] {
        if !text.is_empty() {
            let mut header = header(EntryType::Regular, 0o644, text.len() as u64);
            archive.append_data(&mut header, name, text.as_bytes())?;
        }
    }
    for (name, file) in info_files {
        append_entry(archive, Path::new(name), file, &fs::metadata(file)?, None)?;
    }
    Ok(())
}

/// Returns the header of an entry that belongs to root.
fn header(kind: EntryType, mode: u32, size: u64) -> Header {
    let mut header = Header::new_gnu();
    header.set_entry_type(kind);
    header.set_mode(mode);
    header.set_size(size);
    header.set_uid(0);
    header.set_gid(0);
    header.set_mtime(0);
    header
}

/// The owners are given only as numbers, since the package is for this host alone.
fn copy_attributes(header: &mut Header, metadata: &Metadata) {
    header.set_mode(metadata.mode() & 0o7777);
    header.set_uid(metadata.uid().into());
    header.set_gid(metadata.gid().into());
    header.set_mtime(metadata.mtime().try_into().unwrap_or(0));
}

fn relative(path: &Path) -> &Path {
    path.strip_prefix("/").unwrap_or(path)
}

fn write_tar_member(
    file: &File,
    name: &str,
    fill: impl FnOnce(&mut Builder<GzEncoder<&File>>) -> io::Result<()>,
) -> io::Result<()> {
    write_member(file, name, |file| {
        let mut archive = Builder::new(GzEncoder::new(file, Compression::fast()));
        fill(&mut archive)?;
        archive.into_inner()?.finish().map(drop)
    })
}

/// Appends a member to an `ar` archive. Its header is filled in afterwards, when its size is known.
fn write_member(mut file: &File, name: &str, fill: impl FnOnce(&File) -> io::Result<()>) -> io::Result<()> {
    let header_at = file.stream_position()?;
    file.write_all(&[0; MEMBER_HEADER_BYTES as usize])?;
    fill(file)?;

    let size = file.stream_position()? - header_at - MEMBER_HEADER_BYTES;
    // The fields are the name, the time, the user, the group, the mode and the size.
    let header = format!("{name:<16}{:<12}{:<6}{:<6}{:<8}{size:<10}`\n", 0, 0, 0, 100_644);
    file.write_all_at(header.as_bytes(), header_at)?;

    // Each member begins at an even offset.
    file.write_all(&b"\n"[..(size % 2) as usize])
}
