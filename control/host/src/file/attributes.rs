//! Copies the extended attributes of a file that `hearsay put` replaces: its ACL, SELinux label, capabilities and user
//! attributes (xattr(7)).

use std::fs::File;
use std::io;
use std::path::Path;

use rustix::fs::{XattrFlags, fgetxattr, flistxattr, fremovexattr, fsetxattr, getxattr};
use rustix::io::Errno;

/// The largest size of an attribute's value, and of a file's list of attribute names, in bytes. Both are limits of
/// Linux.
const XATTR_BYTES_MAX: usize = 64 << 10;

const ACCESS_ACL: &[u8] = b"system.posix_acl_access";
const DEFAULT_ACL: &str = "system.posix_acl_default";

/// The attributes that vouch for the old content, and so are not copied. The kernel computes them anew.
const NOT_COPIED: [&[u8]; 2] = [b"security.ima", b"security.evm"];

/// This and the next three constants are the tags of ACL entries (`include/uapi/linux/posix_acl.h`).
const TAG_OWNER: u8 = 0x01;
const TAG_GROUP: u8 = 0x04;
const TAG_MASK: u8 = 0x10;
const TAG_OTHER: u8 = 0x20;

/// Gives a new file the attributes of the old one, and removes any ACL that it has inherited from its folder. The
/// copied ACL is adjusted to `mode`.
pub(super) fn copy(old: &File, new: &File, mode: u32) -> io::Result<()> {
    let failed = |name: &[u8], error: Errno| {
        io::Error::other(format!(
            "cannot keep its attribute {}: {}",
            name.escape_ascii(),
            io::Error::from(error)
        ))
    };

    let mut names = list_names(old)?;
    names.retain(|name| !NOT_COPIED.contains(&name.as_slice()));
    // The ACL is set last, because it may take away the write permission that setting the other attributes needs.
    names.sort_by_key(|name| name.starts_with(b"system."));

    if list_names(new)?.iter().any(|name| name == ACCESS_ACL) {
        fremovexattr(new, ACCESS_ACL).map_err(|error| failed(ACCESS_ACL, error))?;
    }

    for name in &names {
        let mut value = read_value(old, name).map_err(|error| failed(name, error))?;
        if name == ACCESS_ACL {
            apply_mode(&mut value, mode);
        }

        // An equal value is not set again, because a security policy may forbid setting even the label that a file has.
        if read_value(new, name).as_ref() != Ok(&value) {
            fsetxattr(new, name.as_slice(), &value, XattrFlags::empty()).map_err(|error| failed(name, error))?;
        }
    }
    Ok(())
}

/// Returns the permission bits that a folder's default ACL allows a new file, or all bits if the folder has no default
/// ACL (acl(5)).
pub(super) fn default_acl_mode(folder: &Path) -> u32 {
    let mut acl = vec![0; XATTR_BYTES_MAX];
    let length = getxattr(folder, DEFAULT_ACL, &mut acl[..]).unwrap_or(0);

    // `apply_mode` describes the layout of an ACL.
    let (entries, _) = acl.get(4..length).unwrap_or_default().as_chunks::<8>();
    let bits = |tag| {
        entries
            .iter()
            .find(|entry| entry[0] == tag)
            .map(|entry| u32::from(entry[2] & 7))
    };
    let owner = bits(TAG_OWNER).unwrap_or(7);
    let group = bits(TAG_MASK).or(bits(TAG_GROUP)).unwrap_or(7);
    let other = bits(TAG_OTHER).unwrap_or(7);
    owner << 6 | group << 3 | other
}

/// Returns the names of a file's extended attributes. The list is empty if the file system does not support them.
fn list_names(file: &File) -> io::Result<Vec<Vec<u8>>> {
    let mut names = vec![0; XATTR_BYTES_MAX];
    let length = match flistxattr(file, &mut names[..]) {
        Err(Errno::NOTSUP) => 0,
        length => length?,
    };
    Ok(names[..length]
        .split(|&byte| byte == 0)
        .filter(|name| !name.is_empty())
        .map(<[u8]>::to_vec)
        .collect())
}

fn read_value(file: &File, name: &[u8]) -> Result<Vec<u8>, Errno> {
    let mut value = vec![0; XATTR_BYTES_MAX];
    let length = fgetxattr(file, name, &mut value[..])?;
    value.truncate(length);
    Ok(value)
}

/// Changes an ACL as `chmod` does (acl(5)). Setting the old ACL first and calling `chmod` later would briefly let the
/// old file's readers read the new content.
///
/// An ACL has a header of four bytes. Each entry then has a tag and permissions of two bytes each, and an id of four,
/// all little-endian.
fn apply_mode(acl: &mut [u8], mode: u32) {
    let (entries, _) = acl.get_mut(4..).unwrap_or_default().as_chunks_mut::<8>();
    let group_tag = if entries.iter().any(|entry| entry[0] == TAG_MASK) {
        TAG_MASK
    } else {
        TAG_GROUP
    };
    for (tag, shift) in [(TAG_OWNER, 6), (group_tag, 3), (TAG_OTHER, 0)] {
        for entry in entries.iter_mut().filter(|entry| entry[0] == tag) {
            entry[2] = (mode >> shift & 7) as u8;
        }
    }
}
