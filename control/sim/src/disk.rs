//! The disk of a machine in the control plane's simulation: an in-memory file system, in which a power failure may undo
//! any change that has not been synced.

use std::collections::BTreeMap;
use std::io::{self, ErrorKind};
use std::path::Path;
use std::rc::{Rc, Weak};

use hearsay_seeds::RandomStream;

/// A simulated file system.
#[derive(Debug, Clone)]
pub(super) struct Disk {
    /// All files and folders, which refer to each other by index. The first node is the root folder.
    nodes: Vec<Inode>,
    /// True if there is no room for new files.
    pub(super) is_full: bool,
}

/// A file or a folder. The fields named `synced` hold the state at the last sync, which survives a power failure.
#[derive(Debug, Clone)]
enum Inode {
    Folder {
        names: BTreeMap<String, usize>,
        synced: BTreeMap<String, usize>,
    },
    File {
        content: Rc<[u8]>,
        synced: Rc<[u8]>,
        /// The file is locked for as long as a `File` holds a strong reference to this value.
        lock: Weak<()>,
    },
}

/// An open file. It holds the file's lock until it and all its clones are dropped.
#[derive(Debug, Clone)]
pub(super) struct File {
    pub(super) content: Rc<[u8]>,
    _lock: Rc<()>,
}

impl Disk {
    pub(super) fn new() -> Self {
        Self { nodes: vec![empty_folder()], is_full: false }
    }

    /// Returns the index of the node at `path`.
    fn find(&self, path: &Path) -> io::Result<usize> {
        path.iter().try_fold(0, |node, name| {
            let (Inode::Folder { names, .. }, Some(name)) = (&self.nodes[node], name.to_str()) else {
                return Err(ErrorKind::NotADirectory.into());
            };
            names.get(name).copied().ok_or_else(|| ErrorKind::NotFound.into())
        })
    }

    /// Returns the entries of the folder that contains `path`, and the last component of `path`.
    fn parent_and_name<'a>(&mut self, path: &'a Path) -> io::Result<(&mut BTreeMap<String, usize>, &'a str)> {
        let (Some(folder), Some(name)) = (path.parent(), path.file_name().and_then(|name| name.to_str())) else {
            return Err(ErrorKind::InvalidInput.into());
        };

        let folder = self.find(folder)?;
        match &mut self.nodes[folder] {
            Inode::Folder { names, .. } => Ok((names, name)),
            Inode::File { .. } => Err(ErrorKind::NotADirectory.into()),
        }
    }

    fn add(&mut self, path: &Path, node: Inode) -> io::Result<()> {
        let next = self.nodes.len();
        let (names, name) = self.parent_and_name(path)?;
        if names.contains_key(name) {
            return Err(ErrorKind::AlreadyExists.into());
        }

        names.insert(name.to_owned(), next);
        self.nodes.push(node);
        Ok(())
    }

    pub(super) fn exists(&self, path: &Path) -> bool {
        self.find(path).is_ok()
    }

    pub(super) fn list(&self, path: &Path) -> io::Result<Vec<String>> {
        match &self.nodes[self.find(path)?] {
            Inode::Folder { names, .. } => Ok(names.keys().cloned().collect()),
            Inode::File { .. } => Err(ErrorKind::NotADirectory.into()),
        }
    }

    pub(super) fn read(&self, path: &Path) -> io::Result<Rc<[u8]>> {
        match &self.nodes[self.find(path)?] {
            Inode::File { content, .. } => Ok(Rc::clone(content)),
            Inode::Folder { .. } => Err(ErrorKind::IsADirectory.into()),
        }
    }

    pub(super) fn is_locked(&self, path: &Path) -> io::Result<bool> {
        let node = self.find(path)?;
        Ok(matches!(&self.nodes[node], Inode::File { lock, .. } if lock.strong_count() > 0))
    }

    pub(super) fn create_folder(&mut self, path: &Path) -> io::Result<()> {
        self.check_room()?;
        self.add(path, empty_folder())
    }

    /// Creates a file and locks it. On a full disk, a file with content is created empty, and an error is returned.
    pub(super) fn create(&mut self, path: &Path, content: &[u8]) -> io::Result<File> {
        let room = if content.is_empty() { Ok(()) } else { self.check_room() };
        let content: Rc<[u8]> = if room.is_ok() { content.into() } else { [].into() };
        let lock = Rc::new(());
        self.add(
            path,
            Inode::File {
                content: Rc::clone(&content),
                synced: [].into(),
                lock: Rc::downgrade(&lock),
            },
        )?;
        room.map(|()| File { content, _lock: lock })
    }

    fn check_room(&self) -> io::Result<()> {
        if self.is_full {
            Err(ErrorKind::StorageFull.into())
        } else {
            Ok(())
        }
    }

    /// Replaces the content of a file. On a full disk, this fails if the new content is longer.
    pub(super) fn write(&mut self, path: &Path, new: &[u8]) -> io::Result<()> {
        let node = self.find(path)?;
        if new.len() > self.read(path)?.len() {
            self.check_room()?;
        }

        match &mut self.nodes[node] {
            Inode::File { content, .. } => *content = new.into(),
            Inode::Folder { .. } => return Err(ErrorKind::IsADirectory.into()),
        }
        Ok(())
    }

    pub(super) fn rename(&mut self, old: &Path, new: &Path) -> io::Result<()> {
        if let Ok(node) = self.find(new)
            && matches!(&self.nodes[node], Inode::Folder { names, .. } if !names.is_empty())
        {
            return Err(ErrorKind::DirectoryNotEmpty.into());
        }

        let node = self.find(old)?;
        let (names, name) = self.parent_and_name(old)?;
        names.remove(name);
        let (names, name) = self.parent_and_name(new)?;
        names.insert(name.to_owned(), node);
        Ok(())
    }

    /// Makes the content of a file, or the entries of a folder, survive a power failure.
    pub(super) fn sync(&mut self, path: &Path) -> io::Result<()> {
        let node = self.find(path)?;
        match &mut self.nodes[node] {
            Inode::File { content, synced, .. } => *synced = Rc::clone(content),
            Inode::Folder { names, synced } => synced.clone_from(names),
        }
        Ok(())
    }

    pub(super) fn remove(&mut self, path: &Path) -> io::Result<()> {
        let (names, name) = self.parent_and_name(path)?;
        names.remove(name).map(drop).ok_or_else(|| ErrorKind::NotFound.into())
    }

    /// Simulates a power failure. At random, each file and folder either keeps its current state or reverts to its last
    /// synced state.
    pub(super) fn lose_power(&mut self, draw: &mut RandomStream) {
        for node in &mut self.nodes {
            let loss_percent = 50;
            let is_lost = draw.chance(loss_percent);
            match node {
                Inode::File { content, synced, .. } if is_lost => *content = Rc::clone(synced),
                Inode::File { content, synced, .. } => *synced = Rc::clone(content),
                Inode::Folder { names, synced } if is_lost => names.clone_from(synced),
                Inode::Folder { names, synced } => synced.clone_from(names),
            }
        }
    }
}

fn empty_folder() -> Inode {
    Inode::Folder { names: BTreeMap::new(), synced: BTreeMap::new() }
}
