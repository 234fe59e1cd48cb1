//! Tests alarms, and what happens when a module falls silent.
