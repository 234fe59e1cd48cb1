//! Loopback addresses that keep the clusters of concurrent tests apart.

use std::sync::atomic::{AtomicU16, Ordering};

/// Returns port 0 at an IP address that no other agent of this process has had.
///
/// Members keep sending `Join` messages to a stopped agent. At a shared IP address, an agent of another test could get
/// the stopped agent's port and respond, and the two clusters would merge.
pub(crate) fn unused_address() -> String {
    static NEXT: AtomicU16 = AtomicU16::new(1);
    let [high, low] = NEXT.fetch_add(1, Ordering::Relaxed).to_be_bytes();
    format!("127.27.{high}.{low}:0")
}
