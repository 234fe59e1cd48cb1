//! The steps of updates on a host.
