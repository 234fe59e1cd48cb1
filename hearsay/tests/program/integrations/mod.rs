//! The drop folder, Redis, Kafka and the adviser.
