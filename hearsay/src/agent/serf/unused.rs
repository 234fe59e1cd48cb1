//! Explains why a key of Serf's configuration has no effect in `hearsay agent`. The import of that configuration turns
//! the explanation into a warning.

/// Returns why a key has no effect. Returns `None` if the key looks like a misspelling of a security setting, which the
/// caller treats as an error.
pub(super) fn reason(key: &str) -> Option<&'static str> {
    Some(match key {
        "discover" | "mdns" => "there is no mDNS. Name members or a DNS name in retry_join",
        "retry_interval" | "retry_max_attempts" => "the agent tries its seeds at its own pace, and never gives up",
        "reconnect_interval" => "the agent calls failed members at its own pace",
        "rejoin_after_leave" => "an agent with a snapshot always rejoins",
        "disable_name_resolution" => "a name conflict is logged, and never ends an agent",
        "enable_syslog" | "syslog_facility" => "the log goes to standard error, which systemd collects",
        "statsd_addr" | "statsite_addr" => "metrics are served for Prometheus, see --http",
        "query_size_limit" | "query_response_size_limit" | "user_event_size_limit" => {
            "the limit is one datagram, see datagram_max in --protocol"
        }
        "protocol" | "enable_compression" | "broadcast_timeout" | "msgpack_use_new_time_format" => {
            "Hearsay has its own gossip protocol"
        }
        _ if resembles_security_key(key) => return None,
        _ => "this key is not known",
    })
}

/// Returns whether a key looks like a misspelling of `encrypt_key`, `keyring_file` or `rpc_auth`. A key that is marked
/// as a comment does not count.
fn resembles_security_key(key: &str) -> bool {
    let letters: String = key.chars().filter(char::is_ascii_alphabetic).collect();
    let is_comment = key.starts_with(['_', '#', '/']);
    let is_typo = ["encryptkey", "keyringfile", "rpcauth"]
        .iter()
        .any(|key| strsim::osa_distance(key, &letters) <= 2);
    let has_known_prefix = ["encr", "keyring", "rpcauth"]
        .iter()
        .any(|prefix| letters.starts_with(prefix));
    !is_comment && (is_typo || has_known_prefix)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_typo_in_a_protective_key_is_an_error() {
        assert_eq!(
            ["encypt_key", "keyrng_file", "rpc_atuh", "encryption_key"].map(reason),
            [None; 4]
        );
        assert!(
            ["rpc_port", "unknown_key", "_encrypt_key"]
                .map(reason)
                .iter()
                .all(Option::is_some)
        );
    }
}
