//! Tests the command line's HTTP client against a listener on loopback that sends scripted responses, including
//! truncated and malformed ones.

use std::sync::atomic::{AtomicUsize, Ordering};

use tokio::io::{AsyncBufReadExt as _, AsyncWriteExt as _, BufReader};
use tokio::net::TcpListener;
use tokio::time::sleep;

use super::answer::LINE_BYTES_MAX;
use super::*;

/// A marker in a scripted response, at which the listener pauses for 100 ms. The marker itself is not sent.
const PAUSE_MARKER: char = '\u{1}';

const OK_RESPONSE: &str = "HTTP/1.1 200 OK\r\ncontent-length: 2\r\n\r\nok";

/// Starts a listener that accepts one connection for each list, answers its requests with the list's responses, and
/// then closes it. An empty response at the end of a list leaves its request unanswered.
///
/// Returns a client for the listener, and a counter of the accepted connections.
async fn serve(connections: Vec<Vec<String>>) -> (Client, Arc<AtomicUsize>) {
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let url = format!("http://{}/sub", listener.local_addr().unwrap())
        .parse()
        .unwrap();
    let count = Arc::new(AtomicUsize::new(0));
    let counted = Arc::clone(&count);

    tokio::spawn(async move {
        for responses in connections {
            let mut stream = BufReader::new(listener.accept().await.unwrap().0);
            counted.fetch_add(1, Ordering::Relaxed);
            tokio::spawn(async move {
                for response in responses {
                    let mut head = String::new();
                    while !head.ends_with("\r\n\r\n") && stream.read_line(&mut head).await.unwrap() > 0 {}
                    assert!(head.is_empty() || head.contains(" /sub/x HTTP/1.1\r\n"), "{head}");

                    for part in response.split(PAUSE_MARKER) {
                        let _ = stream.write_all(part.as_bytes()).await;
                        sleep(Duration::from_millis(if response.contains(PAUSE_MARKER) {
                            100
                        } else {
                            0
                        }))
                        .await;
                    }
                }
            });
        }
    });

    (Client::server(url, Trust::System, "token".to_owned()), count)
}

/// Returns a client whose first request gets `response`.
async fn serve_once(response: &str) -> Client {
    serve(vec![vec![response.to_owned()]]).await.0
}

/// Returns a complete response with its `content-length`. `head` is the status, which further header lines may follow.
fn complete_response(head: &str, body: &str) -> String {
    format!("HTTP/1.1 {head}\r\ncontent-length: {}\r\n\r\n{body}", body.len())
}

#[tokio::test]
async fn a_body_that_was_cut_off_is_an_error() {
    for rest in [
        "transfer-encoding: chunked\r\n\r\n2\r\na\n\r\n",
        "content-length: 9\r\n\r\na\nb",
        "\r\na\nb",
    ] {
        let mut answer = serve_once(&format!("HTTP/1.1 200 OK\r\n{rest}"))
            .await
            .get_reader("/x")
            .await
            .unwrap();
        assert_eq!(answer.read_raw_line().await.unwrap(), b"a\n");
        let is_whole_line = |line: Vec<u8>| line.is_empty() || line.ends_with(b"\n");
        assert!(!answer.read_raw_line().await.is_ok_and(is_whole_line), "{rest}");
    }

    let cut = "HTTP/1.1 200 OK\r\ncontent-length: 9\r\n\r\n[]";
    assert!(matches!(serve_once(cut).await.get("/x").await, Err(Error::Lost(_))));
    let mut answer = serve_once(cut).await.get_reader("/x").await.unwrap();
    assert!(answer.read_raw_line().await.is_err() && answer.read_raw_line().await.is_err());
}

#[tokio::test]
async fn an_event_that_was_cut_off_ends_the_stream() {
    let client = serve_once("HTTP/1.0 200 OK\r\n\r\nid: 1\ndata: {}\r\n\ndata: {\"id\":").await;
    let mut answer = client.open_event_stream("GET", "/x", "").await.unwrap();
    assert_eq!(
        (answer.next_event().await.as_deref(), answer.next_event().await),
        (Some("{}"), None)
    );
}

#[tokio::test]
async fn a_line_may_have_a_mebibyte() {
    let long = "a".repeat(1 << 20);
    let response = complete_response("200 OK", &format!("{long}\r\n{long}bcd\n"));

    // A raw read returns the first line with its CRLF, then the overlong line in two pieces, and nothing at the end.
    let mut answer = serve_once(&response).await.get_reader("/x").await.unwrap();
    for length in [LINE_BYTES_MAX, LINE_BYTES_MAX, 2, 0] {
        assert_eq!(answer.read_raw_line().await.unwrap().len(), length);
    }
}

#[tokio::test]
async fn an_event_may_have_an_escaped_mebibyte_and_a_longer_one_ends_the_stream() {
    let long = "a".repeat(6 << 20);
    let response = complete_response("200 OK", &format!("data: {long}\r\ndata: {long}{long}\n"));
    let mut answer = serve_once(&response).await.get_reader("/x").await.unwrap();

    assert!(answer.next_event().await.unwrap() == long);
    assert!(answer.next_event().await.is_none());
}

#[tokio::test]
async fn a_cancelled_read_loses_nothing() {
    let mut answer = serve_once(&format!("HTTP/1.0 200 OK\r\n\r\na{PAUSE_MARKER}b{PAUSE_MARKER}c\n"))
        .await
        .get_reader("/x")
        .await
        .unwrap();

    let line = loop {
        if let Ok(line) = timeout(Duration::from_millis(5), answer.read_raw_line()).await {
            break line.unwrap();
        }
    };

    assert_eq!(line, b"abc\n");
}

#[tokio::test]
async fn only_requests_that_can_be_repeated_use_a_kept_connection() {
    let responses = |texts: &[&str]| texts.iter().map(|&text| text.to_owned()).collect();
    let (client, count) = serve(vec![
        responses(&[OK_RESPONSE, OK_RESPONSE, ""]),
        responses(&[OK_RESPONSE, OK_RESPONSE]),
        responses(&[""]),
    ])
    .await;

    // The third request is sent on the kept connection, gets no answer, and is repeated on a new one.
    for (method, connections) in [("POST", 1), ("GET", 1), ("GET", 2)] {
        assert_eq!(client.send(method, "/x", "").await.unwrap(), "ok");
        assert_eq!(count.load(Ordering::Relaxed), connections);
    }
    // A POST opens the third connection, and is not repeated when that closes without an answer.
    assert!(matches!(client.send("POST", "/x", "").await, Err(Error::Lost(_))));
}

#[tokio::test]
async fn an_early_answer_to_a_long_request_is_read() {
    let client = serve_once(&complete_response("413 Payload Too Large", r#"{"detail":"send less"}"#)).await;
    assert_eq!(
        client
            .send("POST", "/x", &"a".repeat(32 << 20))
            .await
            .unwrap_err()
            .to_string(),
        "send less"
    );
}

#[tokio::test]
async fn responses_of_proxies_are_explained() {
    let page = |status: &str, title: &str| {
        complete_response(
            &format!("{status}\r\ncontent-type: text/html"),
            &format!("<html><title>{title}</title></html>"),
        )
    };

    for (response, is_lost, text) in [
        (
            page("502 Bad Gateway", "502 Bad Gateway"),
            true,
            "its proxy answers 502 Bad Gateway",
        ),
        (
            complete_response("503 Service Unavailable", r#"{"detail":"cannot save"}"#),
            true,
            "cannot save",
        ),
        (
            complete_response("504 Gateway Timeout", ""),
            true,
            "504 Gateway Timeout",
        ),
        (
            complete_response("308 Permanent Redirect\r\nlocation: https://a/x", ""),
            false,
            "redirects to https://a/x. ",
        ),
        (
            page("200 OK", "Sign in\u{1b}"),
            false,
            "200 OK with a web page (Sign in\\u{1b}), not with the API",
        ),
        (
            page("401 Unauthorized", "401 Unauthorized"),
            false,
            "401 Unauthorized with a web page, not",
        ),
        (page("413 Payload Too Large", ""), false, "raise the proxy's limit"),
        (
            complete_response("401 Unauthorized", r#"{"title":"no valid token"}"#),
            false,
            "has ended: hearsay login",
        ),
        (
            complete_response("400 Bad Request", "use HTTPS\n"),
            false,
            "answers 400 Bad Request (use HTTPS)",
        ),
        ("SSH-2.0-OpenSSH\r\n".to_owned(), false, "this is no HTTP"),
    ] {
        let error = serve_once(&response).await.get("/x").await.unwrap_err();
        assert!(
            matches!(error, Error::Lost(_)) == is_lost && error.to_string().contains(text),
            "{error:?}"
        );
    }
}

#[tokio::test(start_paused = true)]
async fn a_silent_listener_is_given_up() {
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let url = format!("https://{}", listener.local_addr().unwrap()).parse().unwrap();
    let client = Client::server(url, Trust::System, String::new());

    let error = timeout(2 * RESPONSE_TIMEOUT, client.get("/x"))
        .await
        .unwrap()
        .unwrap_err();
    assert!(
        matches!(error, Error::NoServer(..)) && error.to_string().contains("within 10 s"),
        "{error:?}"
    );
}

#[test]
fn only_unreserved_characters_stay_in_an_address() {
    assert_eq!(encode("aZ9-._~ /&=ä"), "aZ9-._~%20%2F%26%3D%C3%A4");
}
