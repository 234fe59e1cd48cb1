//! Distributes pieces of work over threads. The number of threads affects only the running time, not the results.

use std::sync::Mutex;
use std::sync::atomic::{AtomicU64, Ordering::Relaxed};

/// Calls `work` for each number in `0..pieces`, on up to `threads` threads. Returns the results in the order of the
/// pieces.
pub(super) fn map_pieces<T: Send>(threads: usize, pieces: u64, work: impl Fn(u64) -> T + Sync) -> Vec<T> {
    if threads <= 1 || pieces <= 1 {
        return (0..pieces).map(work).collect();
    }

    let next_piece = AtomicU64::new(0);
    let results = Mutex::new(Vec::with_capacity(pieces as usize));
    std::thread::scope(|scope| {
        for _ in 0..threads.min(pieces as usize) {
            scope.spawn(|| {
                let mut own_results = Vec::new();
                loop {
                    let piece = next_piece.fetch_add(1, Relaxed);
                    if piece >= pieces {
                        break;
                    }
                    own_results.push((piece, work(piece)));
                }
                results
                    .lock()
                    .expect("no worker panics while it holds the lock")
                    .append(&mut own_results);
            });
        }
    });

    let mut results = results.into_inner().expect("all workers have ended");
    results.sort_unstable_by_key(|&(piece, _)| piece);
    results.into_iter().map(|(_, result)| result).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn results_come_in_order_whatever_the_number_of_threads() {
        let squares: Vec<u64> = (0..100).map(|i| i * i).collect();
        for threads in [1, 2, 7] {
            assert_eq!(map_pieces(threads, 100, |i| i * i), squares);
        }
    }
}
