//! A TCP proxy that stands for a port mapping or a load balancer, and whose connections can go silent.

use std::net::SocketAddr;

use tokio::io::copy_bidirectional;
use tokio::net::{TcpListener, TcpStream};
use tokio::sync::watch;
use tokio::task::JoinSet;

use crate::loopback::unused_address;

pub(super) struct Proxy {
    pub(super) address: SocketAddr,
    listener: Option<TcpListener>,
    silenced: watch::Sender<()>,
    task: JoinSet<()>,
}

impl Proxy {
    pub(super) async fn bind() -> Self {
        let listener = TcpListener::bind(unused_address()).await.unwrap();
        Self {
            address: listener.local_addr().unwrap(),
            listener: Some(listener),
            silenced: watch::Sender::new(()),
            task: JoinSet::new(),
        }
    }

    /// Begins to forward connections to the targets in turn, until the proxy is dropped.
    pub(super) fn forward_to(&mut self, targets: Vec<SocketAddr>) {
        let listener = self.listener.take().unwrap();
        let silenced = self.silenced.clone();

        self.task.spawn(async move {
            let mut connections = JoinSet::new();
            for target in targets.into_iter().cycle() {
                let (caller, _) = listener.accept().await.unwrap();
                connections.spawn(forward(caller, target, silenced.subscribe()));
            }
        });
    }

    /// Keeps the present connections open, but lets nothing pass on them any more. New connections work.
    pub(super) fn silence_connections(&self) {
        self.silenced.send_replace(());
    }
}

async fn forward(mut caller: TcpStream, target: SocketAddr, mut silenced: watch::Receiver<()>) {
    let Ok(mut callee) = TcpStream::connect(target).await else {
        return;
    };
    tokio::select! {
        _ = copy_bidirectional(&mut caller, &mut callee) => {}
        _ = silenced.changed() => std::future::pending().await,
    }
}
