//! A TCP relay that keeps its port while the server behind it restarts or seems to fail.

use std::io::{self, Read as _, Write as _};
use std::net::{Shutdown, TcpListener, TcpStream};
use std::sync::{Arc, Mutex};
use std::thread;

/// The treatment of a new connection.
#[derive(Clone)]
pub(crate) enum Route {
    /// It is connected to this address.
    To(String),

    /// It stays open in silence.
    Hang,
    Close,
}

struct State {
    /// Nothing once the relay is dropped.
    route: Option<Route>,
    sockets: Vec<TcpStream>,
    /// Data from the server waits while this is locked.
    gate: Arc<Mutex<()>>,
}

pub(crate) struct Relay {
    pub(crate) address: String,
    state: Arc<Mutex<State>>,
}

impl Relay {
    pub(crate) fn start(route: Route) -> Self {
        let listener = TcpListener::bind("127.0.0.1:0").unwrap();
        let address = listener.local_addr().unwrap().to_string();
        let state = Arc::new(Mutex::new(State { route: Some(route), sockets: Vec::new(), gate: Arc::default() }));
        let shared = Arc::clone(&state);
        thread::spawn(move || {
            for client in listener.incoming().flatten() {
                let mut state = shared.lock().unwrap();
                match state.route.clone() {
                    None => break,
                    Some(Route::Close) => {}
                    Some(Route::Hang) => state.sockets.push(client),
                    Some(Route::To(target)) => {
                        let sockets = join(client, &target, Arc::clone(&state.gate));
                        state.sockets.extend(sockets.into_iter().flatten());
                    }
                }
            }
        });
        Self { address, state }
    }

    /// Returns whether it has taken a connection since it started or switched.
    pub(crate) fn is_used(&self) -> bool {
        !self.state.lock().unwrap().sockets.is_empty()
    }

    /// Holds the data from the server back while a function runs.
    pub(crate) fn hold(&self, meanwhile: impl FnOnce()) {
        let gate = Arc::clone(&self.state.lock().unwrap().gate);
        let _closed = gate.lock().unwrap();
        meanwhile();
    }

    /// Cuts all connections, and treats new ones differently.
    pub(crate) fn switch(&self, route: Route) {
        let mut state = self.state.lock().unwrap();
        state.route = Some(route);
        for socket in state.sockets.drain(..) {
            let _ = socket.shutdown(Shutdown::Both);
        }
    }
}

impl Drop for Relay {
    fn drop(&mut self) {
        self.switch(Route::Close);
        // A connection wakes the thread, which holds the port until it gets the lock and sees the end.
        let mut state = self.state.lock().unwrap();
        state.route = None;
        let _ = TcpStream::connect(&self.address);
    }
}

fn join(client: TcpStream, target: &str, gate: Arc<Mutex<()>>) -> io::Result<[TcpStream; 2]> {
    let server = TcpStream::connect(target)?;
    forward(&client, &server, Arc::default())?;
    forward(&server, &client, gate)?;
    Ok([client, server])
}

fn forward(from: &TcpStream, to: &TcpStream, gate: Arc<Mutex<()>>) -> io::Result<()> {
    to.set_nodelay(true)?;
    let (mut from, mut to) = (from.try_clone()?, to.try_clone()?);
    thread::spawn(move || {
        let mut buffer = [0; 8192];
        while let Ok(length @ 1..) = from.read(&mut buffer) {
            drop(gate.lock());
            if to.write_all(&buffer[..length]).is_err() {
                break;
            }
        }
        let _ = to.shutdown(Shutdown::Write);
    });
    Ok(())
}
