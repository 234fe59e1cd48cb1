//! From the URL of NATS to a client.

use std::sync::{Arc, Mutex};
use std::time::Duration;

use async_nats::{Client, ConnectOptions, Event, ServerAddr};
use server_base::address::Address;
use server_base::tls;

use crate::limits::Limits;
use crate::lock;

/// Connects in the background, and again after each loss. Also returns the last reason why it is not connected.
pub(super) async fn connect(url: &str, limits: &Limits) -> Result<(Client, Arc<Mutex<String>>), String> {
    let address = Address::parse(&url.trim().replacen("tls://", "natss://", 1), "nats", [4222; 2], &["ca"])?;
    let servers: Result<Vec<ServerAddr>, _> = address.servers.iter().map(|server| server.parse()).collect();
    let (trouble, is_tls) = (Arc::new(Mutex::new("no connection".to_owned())), address.is_tls);
    let (counters, last) = (limits.clone(), Arc::clone(&trouble));
    let mut options = ConnectOptions::new()
        .name("hearsay-home")
        .retry_on_initial_connect()
        .ping_interval(Duration::from_secs(2))
        .reconnect_delay_callback(|attempts| Duration::from_millis(100 * attempts.saturating_sub(1).min(10) as u64))
        .event_callback(move |event| {
            if !matches!(event, Event::Connected) {
                let reason = explain(&event, is_tls);
                counters.exceed("bus", format_args!("the message bus (NATS): {reason}. Check it and --nats"));
                *lock(&last) = reason;
            }
            async {}
        });
    if let Some(config) = tls::config(&address)? {
        options = options.require_tls(true).tls_client_config(Arc::unwrap_or_clone(config));
    }
    options = match address.login {
        Some((user, token)) if user.is_empty() => options.token(token),
        Some((user, password)) => options.user_and_password(user, password),
        None => options,
    };
    let client = options.connect(servers.map_err(|error| error.to_string())?).await;
    Ok((client.map_err(|error| error.to_string())?, trouble))
}

/// The client reports a refused connection and a certificate that is not trusted alike.
fn explain(event: &Event, is_tls: bool) -> String {
    match event.to_string().trim_start_matches("client error: ").trim_start_matches("nats: ") {
        "IO error" if is_tls => "no connection, or its certificate is not trusted (?ca=FILE)".to_owned(),
        "IO error" => "no connection".to_owned(),
        other => other.to_owned(),
    }
}
