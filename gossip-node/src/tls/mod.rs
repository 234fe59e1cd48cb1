//! Carries gossip over TCP with mutual TLS, for networks without UDP.
