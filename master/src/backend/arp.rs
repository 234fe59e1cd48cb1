//! Raises the limits of the kernel's neighbour (ARP) table, if they are too low for an experiment's cluster.
//!
//! All network namespaces of a machine share these limits, and a full mesh of n nodes needs n·(n−1) entries. Above the
//! limit, datagrams are dropped silently: with the usual limit of 1024, 100 nodes reached only 11 % of their pairs.

use std::fs;
use std::io;
use std::path::Path;

/// The folder with the kernel's three limits, `gc_thresh1` to `gc_thresh3`. The third is the hard limit.
const LIMITS_FOLDER: &str = "/proc/sys/net/ipv4/neigh/default";

/// The values to which the limits are raised. They have room for a full mesh of about a thousand nodes, and are raised
/// further for a larger one.
const RAISED_LIMITS: [u64; 3] = [100_000, 400_000, 1_000_000];

/// The result of [`make_room`].
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) enum Neighbours {
    /// The limits are high enough.
    Enough,
    /// The limits were too low and have been raised.
    Raised {
        /// The limits before they were raised.
        before: [u64; 3],
    },
    /// The limits are too low and cannot be changed.
    TooFew {
        /// The present hard limit.
        limit: u64,
        /// The reason why the limit cannot be changed.
        why: String,
    },
}

/// Raises the limits of this machine's neighbour table, if a full mesh of `nodes` needs it.
#[must_use]
pub(crate) fn make_room(nodes: u32) -> Neighbours {
    make_room_in(Path::new(LIMITS_FOLDER), nodes)
}

fn make_room_in(folder: &Path, nodes: u32) -> Neighbours {
    // The entries beyond the mesh are for the master, which talks to every node, and for the machine's own neighbours.
    let needed = u64::from(nodes) * u64::from(nodes) + 2 * u64::from(nodes) + 256;

    let Ok(before) = read_limits(folder) else {
        // This is another kind of kernel, or a sandbox that hides the limits.
        return Neighbours::Enough;
    };
    let [_, _, hard_limit] = before;
    if hard_limit >= needed {
        return Neighbours::Enough;
    }

    match write_limits(folder, RAISED_LIMITS.map(|value| value.max(needed))) {
        Ok(()) => Neighbours::Raised { before },
        Err(error) => Neighbours::TooFew { limit: hard_limit, why: error.to_string() },
    }
}

impl Neighbours {
    /// Returns a message for the user, unless the limits were already high enough.
    #[must_use]
    pub(crate) fn note(&self) -> Option<String> {
        let [thresh1, thresh2, thresh3] = RAISED_LIMITS;
        match self {
            Self::Enough => None,
            Self::Raised { before: [a, b, c] } => Some(format!(
                "raised the kernel's neighbour (ARP) table limits net.ipv4.neigh.default.gc_thresh1..3 \
                 from {a} {b} {c}; they stay raised until you reset them or restart the machine"
            )),
            Self::TooFew { limit, why } => Some(format!(
                "the kernel's neighbour (ARP) table holds {limit} entries, too few for this cluster: datagrams will \
                 vanish. As root: sysctl -w net.ipv4.neigh.default.gc_thresh1={thresh1} \
                 net.ipv4.neigh.default.gc_thresh2={thresh2} net.ipv4.neigh.default.gc_thresh3={thresh3} ({why})"
            )),
        }
    }
}

fn read_limits(folder: &Path) -> io::Result<[u64; 3]> {
    let mut values = [0; 3];
    for (value, number) in values.iter_mut().zip(1..) {
        let text = fs::read_to_string(folder.join(format!("gc_thresh{number}")))?;
        *value = text.trim().parse().map_err(io::Error::other)?;
    }
    Ok(values)
}

/// Writes the limits, the largest first. The kernel accepts any order, but this order keeps the limits consistent at
/// every moment.
fn write_limits(folder: &Path, values: [u64; 3]) -> io::Result<()> {
    for (number, value) in [1, 2, 3].into_iter().zip(values).rev() {
        fs::write(folder.join(format!("gc_thresh{number}")), format!("{value}\n"))?;
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    fn folder_with_limits(values: [u64; 3]) -> tempfile::TempDir {
        let folder = tempfile::tempdir().expect("a temporary folder");
        write_limits(folder.path(), values).expect("written");
        folder
    }

    #[test]
    fn the_usual_limits_do_for_few_nodes_and_are_raised_for_many() {
        let folder = folder_with_limits([128, 512, 1024]);
        assert_eq!(make_room_in(folder.path(), 16), Neighbours::Enough);
        assert_eq!(read_limits(folder.path()).expect("readable"), [128, 512, 1024]);

        let raised = make_room_in(folder.path(), 64);
        assert_eq!(raised, Neighbours::Raised { before: [128, 512, 1024] });
        assert!(raised.note().is_some_and(|note| note.contains("128 512 1024")));
        assert_eq!(read_limits(folder.path()).expect("readable"), RAISED_LIMITS);

        assert_eq!(make_room_in(folder.path(), 64), Neighbours::Enough);
    }

    #[test]
    fn limits_that_cannot_be_read_say_nothing() {
        let empty = tempfile::tempdir().expect("a temporary folder");
        assert_eq!(make_room_in(empty.path(), 1_000), Neighbours::Enough);
    }

    #[test]
    fn a_table_that_stays_too_small_says_what_to_do() {
        let note = Neighbours::TooFew { limit: 1024, why: "denied".to_owned() }
            .note()
            .expect("there is a note");
        assert!(note.contains("sysctl -w net.ipv4.neigh.default.gc_thresh1=100000") && note.contains("denied"));
    }
}
