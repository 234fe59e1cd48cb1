//! Loopback addresses that keep the clusters of concurrent tests apart.

use std::sync::atomic::{AtomicU16, Ordering};

/// Returns port 0 at an IP address that no other agent of this process has had.
///
/// Members keep calling a stopped agent. At a shared IP address an agent of another test could get its port and
/// respond, and the two clusters would merge.
pub(crate) fn unused() -> String {
    static NEXT: AtomicU16 = AtomicU16::new(1);
    let [high, low] = NEXT.fetch_add(1, Ordering::Relaxed).to_be_bytes();
    format!("127.27.{high}.{low}:0")
}
