//! The steps of updates on this machine.
