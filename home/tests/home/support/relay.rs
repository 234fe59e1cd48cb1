//! A TCP proxy for tests. It keeps its port while the server behind it restarts, and can cut, delay or ignore
//! connections to simulate a failure.

use std::io::{self, Read as _, Write as _};
use std::net::{Shutdown, TcpListener, TcpStream};
use std::sync::{Arc, Mutex};
use std::thread;

/// The treatment of a new connection.
#[derive(Clone)]
pub(crate) enum Route {
    /// The connection is forwarded to this address.
    To(String),

    /// The connection stays open, but gets no data.
    Hang,
    /// The connection is closed at once.
    Close,
}

struct RelayState {
    /// The current route, or `None` once the relay is dropped.
    route: Option<Route>,
    /// The sockets of all connections, which `set_route` cuts.
    sockets: Vec<TcpStream>,
    /// Data from the server waits while this is locked.
    gate: Arc<Mutex<()>>,
}

pub(crate) struct Relay {
    pub(crate) address: String,
    state: Arc<Mutex<RelayState>>,
}

impl Relay {
    pub(crate) fn start(route: Route) -> Self {
        let listener = TcpListener::bind("127.0.0.1:0").unwrap();
        let address = listener.local_addr().unwrap().to_string();
        let state = Arc::new(Mutex::new(RelayState {
            route: Some(route),
            sockets: Vec::new(),
            gate: Arc::default(),
        }));

        let shared = Arc::clone(&state);
        thread::spawn(move || {
            for client in listener.incoming().flatten() {
                let mut state = shared.lock().unwrap();
                match state.route.clone() {
                    None => break,
                    Some(Route::Close) => {}
                    Some(Route::Hang) => state.sockets.push(client),
                    Some(Route::To(target)) => {
                        let sockets = proxy_connection(client, &target, Arc::clone(&state.gate));
                        state.sockets.extend(sockets.into_iter().flatten());
                    }
                }
            }
        });

        Self { address, state }
    }

    /// Returns whether the relay has forwarded or held a connection since it started or last switched.
    pub(crate) fn is_used(&self) -> bool {
        !self.state.lock().unwrap().sockets.is_empty()
    }

    /// Holds the data from the server back while a function runs.
    pub(crate) fn hold(&self, meanwhile: impl FnOnce()) {
        let gate = Arc::clone(&self.state.lock().unwrap().gate);
        let _closed = gate.lock().unwrap();
        meanwhile();
    }

    /// Cuts all connections, and applies `route` to new ones.
    pub(crate) fn set_route(&self, route: Route) {
        let mut state = self.state.lock().unwrap();
        state.route = Some(route);
        for socket in state.sockets.drain(..) {
            let _ = socket.shutdown(Shutdown::Both);
        }
    }
}

impl Drop for Relay {
    fn drop(&mut self) {
        self.set_route(Route::Close);
        // The thread is blocked in `accept`, so a connection must wake it. It keeps the port until it gets the lock and
        // sees that there is no route.
        let mut state = self.state.lock().unwrap();
        state.route = None;
        let _ = TcpStream::connect(&self.address);
    }
}

/// Connects a client to `target`, and forwards data in both directions. Returns both sockets.
fn proxy_connection(client: TcpStream, target: &str, gate: Arc<Mutex<()>>) -> io::Result<[TcpStream; 2]> {
    let server = TcpStream::connect(target)?;
    forward(&client, &server, Arc::default())?;
    forward(&server, &client, gate)?;
    Ok([client, server])
}

/// Copies data in one direction on a new thread.
fn forward(from: &TcpStream, to: &TcpStream, gate: Arc<Mutex<()>>) -> io::Result<()> {
    to.set_nodelay(true)?;
    let mut from = from.try_clone()?;
    let mut to = to.try_clone()?;

    thread::spawn(move || {
        let mut buffer = [0; 8192];
        while let Ok(length @ 1..) = from.read(&mut buffer) {
            // Waits for as long as `Relay::hold` has the gate locked.
            drop(gate.lock());
            if to.write_all(&buffer[..length]).is_err() {
                break;
            }
        }
        let _ = to.shutdown(Shutdown::Write);
    });
    Ok(())
}
