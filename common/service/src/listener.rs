//! Accepts and serves the HTTP and HTTPS connections of an API. It limits the number of connections and the size of
//! request bodies, and closes idle connections.

use std::future::pending;
use std::net::SocketAddr;
use std::pin::pin;
use std::sync::Arc;
use std::time::{Duration, Instant};

use anyhow::anyhow;
use axum::Router;
use axum::body::{Body, to_bytes};
use axum::extract::Request;
use axum::middleware::Next;
use axum::response::{IntoResponse as _, Response};
use hearsay_web::Problem;
use hyper::body::Incoming;
use hyper::server::conn::http1;
use hyper::service::{Service as _, service_fn};
use hyper_util::rt::{TokioIo, TokioTimer};
use hyper_util::service::TowerToHyperService;
use socket2::{SockRef, TcpKeepalive};
use tokio::io::{AsyncRead, AsyncWrite};
use tokio::net::TcpListener;
use tokio::sync::{Semaphore, watch};
use tokio::task::JoinSet;
use tokio::time::{sleep, timeout};
use tracing::warn;

use crate::Error;
use crate::certificate::Certificate;

/// The largest number of simultaneous connections. Further connections wait.
pub const CONNECTIONS_MAX: usize = 2048;

/// The time for which a connection stays open after the listener has closed, so that a request that is on its way still
/// arrives.
const CLOSING_GRACE: Duration = Duration::from_millis(250);

/// The time limit for a client's TLS handshake.
const HANDSHAKE_TIMEOUT: Duration = Duration::from_secs(10);

/// The time after which a connection without a request is closed. It is also the time limit for receiving the body of a
/// request.
const IDLE_TIMEOUT: Duration = Duration::from_secs(60);

/// The time after which a client that has stopped reading loses its connection. It is long because a person may be
/// reading a log page by page.
const STALL_TIMEOUT: Duration = Duration::from_secs(600);

/// The largest size of a request's body, in bytes.
const BODY_BYTES_MAX: usize = 1 << 20;

/// The address from which a request came. Every request has it as an extension.
#[derive(Debug, Clone, Copy)]
pub struct PeerAddress(pub SocketAddr);

/// Listens at an address. Also returns the actual address, which has the port that the system chose if the given port
/// was 0.
pub async fn bind(address: SocketAddr) -> Result<(TcpListener, SocketAddr), Error> {
    let bind = async {
        let listener = TcpListener::bind(address).await?;
        let address = listener.local_addr()?;
        Ok((listener, address))
    };

    let cannot_listen =
        |error: std::io::Error| Error(anyhow!("cannot listen at {address}: {error}. Name another address"));
    bind.await.map_err(cannot_listen)
}

/// Serves `router` for ever. With `tls`, each connection is encrypted with the certificate that is current when it
/// begins. Dropping the future closes all connections.
pub async fn serve(listener: TcpListener, tls: Option<watch::Receiver<Certificate>>, router: Router) {
    serve_until(listener, tls, router, None, CONNECTIONS_MAX, pending()).await;
}

/// Like [`serve`], but with at most `capacity` connections. When `stop` completes, it accepts no more
/// connections, finishes the open requests, and returns. The router `plain` responds to clients that use plain HTTP on
/// an encrypted listener.
pub async fn serve_until(
    listener: TcpListener,
    tls: Option<watch::Receiver<Certificate>>,
    router: Router,
    plain: Option<Router>,
    capacity: usize,
    stop: impl Future<Output = ()>,
) {
    let permits = Arc::new(Semaphore::new(capacity));
    let mut connections = JoinSet::new();
    // Nothing is ever sent on `open`. Dropping it tells all connections to close.
    let open = watch::Sender::new(());
    let mut stop = pin!(stop);
    let mut warned_at = None::<Instant>;

    loop {
        if permits.available_permits() == 0 && warned_at.is_none_or(|at| at.elapsed() >= IDLE_TIMEOUT) {
            warn!("the API has {capacity} connections: further ones wait until one ends");
            warned_at = Some(Instant::now());
        }

        let (permit, accepted) = tokio::select! {
            biased;
            next = async { (Arc::clone(&permits).acquire_owned().await, listener.accept().await) } => next,
            () = &mut stop => break,
        };
        let Ok((stream, peer)) = accepted else {
            // This process may have too many open files, so wait a moment before accepting again.
            sleep(Duration::from_millis(100)).await;
            continue;
        };

        let socket = SockRef::from(&stream);
        // Errors are ignored, because they mean that the connection is gone already.
        let _ = socket.set_tcp_keepalive(&TcpKeepalive::new().with_time(IDLE_TIMEOUT));
        let _ = socket.set_tcp_user_timeout(Some(STALL_TIMEOUT));
        let _ = socket.set_tcp_nodelay(true);

        let tls = tls.as_ref().map(|current| current.borrow().acceptor.clone());
        let router = router.clone();
        let plain = plain.clone().filter(|_| tls.is_some());
        let open = open.subscribe();
        connections.spawn(async move {
            let _permit = permit;
            if let Some(plain) = plain {
                let mut first_byte = [0];
                let Ok(Ok(1)) = timeout(HANDSHAKE_TIMEOUT, stream.peek(&mut first_byte)).await else {
                    return;
                };
                // An HTTP request begins with a capital letter, and a TLS handshake does not.
                if first_byte[0].is_ascii_uppercase() {
                    return serve_connection(stream, peer, plain, HANDSHAKE_TIMEOUT, open).await;
                }
            }

            match tls {
                None => serve_connection(stream, peer, router, IDLE_TIMEOUT, open).await,
                Some(tls) => {
                    if let Ok(Ok(stream)) = timeout(HANDSHAKE_TIMEOUT, tls.accept(stream)).await {
                        serve_connection(stream, peer, router, IDLE_TIMEOUT, open).await;
                    }
                }
            }
        });

        // Free the tasks of the connections that have ended.
        while connections.try_join_next().is_some() {}
    }

    drop(listener);
    drop(open);
    while connections.join_next().await.is_some() {}
}

/// Answers the requests of one connection, until no request arrives for the time `idle`, or the sender of `open` is
/// dropped.
async fn serve_connection(
    stream: impl AsyncRead + AsyncWrite + Send + Unpin + 'static,
    peer: SocketAddr,
    router: Router,
    idle: Duration,
    mut open: watch::Receiver<()>,
) {
    let mut server = http1::Builder::new();
    server.timer(TokioTimer::new()).header_read_timeout(idle);
    let router = TowerToHyperService::new(router);
    let service = service_fn(move |mut request: hyper::Request<Incoming>| {
        request.extensions_mut().insert(PeerAddress(peer));
        router.call(request)
    });

    let mut connection = pin!(server.serve_connection(TokioIo::new(stream), service));
    let closing = async {
        let _ = open.changed().await;
        sleep(CLOSING_GRACE).await;
    };

    // The connection's result is ignored, because an error means that the client is gone, or does not speak HTTP.
    tokio::select! {
        _ = &mut connection => return,
        () = closing => connection.as_mut().graceful_shutdown(),
    }
    let _ = connection.await;
}

/// A middleware that reads the whole body before any handler sees the request, so that no handler waits for a slow
/// client. It refuses a body that is too long or too slow.
pub async fn read_body(request: Request, next: Next) -> Response {
    let (parts, body) = request.into_parts();
    let problem = match timeout(IDLE_TIMEOUT, to_bytes(body, BODY_BYTES_MAX)).await {
        Ok(Ok(bytes)) => return next.run(Request::from_parts(parts, Body::from(bytes))).await,
        Ok(Err(_)) => Problem::new(
            413,
            "the body is too long",
            format!("it may have {BODY_BYTES_MAX} bytes: send less"),
        ),
        Err(_) => Problem::new(408, "the body does not come", "send all of it within a minute"),
    };
    problem.into_response()
}

#[cfg(test)]
mod tests {
    use axum::routing::get;
    use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _, duplex};

    use super::*;

    #[tokio::test]
    async fn idle_connections_end_and_silent_answers_go_on() {
        let silent = get(async || {
            let first = futures_util::stream::iter([Ok::<_, std::io::Error>("first")]);
            Body::from_stream(futures_util::StreamExt::chain(
                first,
                futures_util::stream::once(pending()),
            ))
        });
        let router = Router::new().route("/", get(async || "ok")).route("/silent", silent);

        for (path, ends) in [("/", true), ("/silent", false)] {
            let (mut client, server) = duplex(1024);
            let (_listener, open) = watch::channel(());
            let idle = Duration::from_millis(100);
            let server = tokio::spawn(serve_connection(
                server,
                ([127, 0, 0, 1], 1).into(),
                router.clone(),
                idle,
                open,
            ));

            client
                .write_all(format!("GET {path} HTTP/1.1\r\nhost: h\r\n\r\n").as_bytes())
                .await
                .unwrap();
            client.read_buf(&mut Vec::new()).await.unwrap();

            let patience = Duration::from_secs(if ends { 20 } else { 1 });
            assert_eq!(timeout(patience, server).await.is_ok(), ends, "{path}");
        }
    }
}
