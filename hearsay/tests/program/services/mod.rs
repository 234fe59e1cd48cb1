//! Stacks and services.
