//! Hosts by SSH.
