//! Plans as users write them.

mod comparisons;
mod graph_files;
mod keys;
mod latency_files;
mod shipped_plans;
mod stored;
mod sweep_keys;
