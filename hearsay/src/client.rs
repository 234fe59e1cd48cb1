//! A client of the agent's API, and of the server's.
//!
//! It speaks HTTP/1.0. So each answer ends with its connection and has no chunks, and this file takes the place of a
//! library.

use std::fmt::{self, Debug, Display, Formatter};
use std::io::ErrorKind;
use std::path::PathBuf;
use std::time::Duration;

use serde::Deserialize;
use serde::de::DeserializeOwned;
use tokio::io::{AsyncBufReadExt as _, AsyncRead, AsyncReadExt as _, AsyncWrite, AsyncWriteExt as _, BufReader};
use tokio::net::{TcpStream, UnixStream};
use tokio::time::{sleep, timeout};

use crate::error::Error;
use crate::event::Event;
use crate::{socket, tls};

/// Longest time that an agent may take until it begins to answer. To join or leave takes it 5 s at most.
const PATIENCE: Duration = Duration::from_secs(15);

/// Time before a connection that broke is opened again.
const PAUSE: Duration = Duration::from_millis(100);

/// Longest line of an answer, bytes. An event has some 1,000.
const LINE_MAX: u64 = 1 << 20;

/// Access to an agent or to a server.
#[derive(Debug, Clone)]
pub(crate) enum Client {
    /// The agent at a Unix socket.
    Agent(PathBuf),
    /// The server at HOST:PORT, with the token of an account. With a certificate the connection is encrypted.
    Server { address: String, certificate: Option<Vec<u8>>, token: String },
}

/// An answer whose body has not been read.
#[derive(Debug)]
pub(crate) struct Answer {
    body: BufReader<Box<dyn Stream>>,
    /// The part of a line that has arrived, so that a cancelled read loses nothing.
    line: Vec<u8>,
    /// The header `Last-Event-ID`.
    position: Option<u64>,
}

trait Stream: AsyncRead + AsyncWrite + Debug + Unpin + Send {}
impl<S: AsyncRead + AsyncWrite + Debug + Unpin + Send> Stream for S {}

/// The form of errors.
#[derive(Debug, Default, Deserialize)]
#[serde(default)]
struct Problem {
    title: String,
    detail: String,
}

impl Client {
    /// Returns access to the agent at `socket`, or at the first of the usual places where there is one.
    pub(crate) fn new(socket: Option<PathBuf>) -> Self {
        Self::Agent(socket.unwrap_or_else(socket::find))
    }

    /// Reads a resource as the JSON text that the agent sends.
    pub(crate) async fn get(&self, path: &str) -> Result<String, Error> {
        self.send("GET", path, "").await
    }

    /// Reads a resource as a value.
    pub(crate) async fn read<T: DeserializeOwned>(&self, path: &str) -> Result<T, Error> {
        parse(&self.get(path).await?)
    }

    /// Reads a resource, and the number of the last entry of the history that it covers.
    pub(crate) async fn read_with_position<T: DeserializeOwned>(&self, path: &str) -> Result<(T, u64), Error> {
        let mut answer = self.lines(path).await?;
        let text = answer.text().await.map_err(|error| self.lost(&error))?;
        Ok((parse(&text)?, answer.position.ok_or_else(|| self.lost(&"the header Last-Event-ID is missing"))?))
    }

    /// Sends a request, and returns the body of the answer.
    pub(crate) async fn send(&self, method: &str, path: &str, body: &str) -> Result<String, Error> {
        let mut answer = self.open(method, path, body, "Accept: application/json\r\n").await?;
        answer.text().await.map_err(|error| self.lost(&error))
    }

    /// Sends a request, and asks for details of the result. The response of an older agent is empty.
    pub(crate) async fn send_for_details(&self, path: &str, body: &str) -> Result<String, Error> {
        let headers = "Accept: application/json\r\nPrefer: return=representation\r\n";
        self.open("POST", path, body, headers).await?.text().await.map_err(|error| self.lost(&error))
    }

    /// Submits something that the server must not do twice, with a key that is the same when it is sent again.
    pub(crate) async fn send_with_key(&self, path: &str, body: &str, key: Option<&str>) -> Result<String, Error> {
        let key = key.map(|key| format!("Idempotency-Key: {key}\r\n")).unwrap_or_default();
        let mut answer = self.open("POST", path, body, &format!("Accept: application/json\r\n{key}")).await?;
        answer.text().await.map_err(|error| self.lost(&error))
    }

    /// Opens an answer that is read line by line.
    pub(crate) async fn lines(&self, path: &str) -> Result<Answer, Error> {
        self.open("GET", path, "", "").await
    }

    /// Opens a stream of events, each of which is a line of JSON.
    pub(crate) async fn stream(&self, method: &str, path: &str, body: &str) -> Result<Answer, Error> {
        self.open(method, path, body, "Accept: text/event-stream\r\n").await
    }

    async fn open(&self, method: &str, path: &str, body: &str, headers: &str) -> Result<Answer, Error> {
        let (stream, host, token) = self.connect().await?;
        let length = body.len();
        let request = format!(
            "{method} {path} HTTP/1.0\r\nHost: {host}\r\n{token}{headers}Content-Type: application/json\r\n\
             Content-Length: {length}\r\n\r\n{body}"
        );
        let mut answer = Answer { body: BufReader::new(stream), line: Vec::new(), position: None };
        let begin = async {
            // A request that is too long is answered before it is read to its end.
            let _ = answer.body.write_all(request.as_bytes()).await;
            answer.head().await
        };
        let status = timeout(PATIENCE, begin).await.map_err(|_| self.lost(&"it takes too long"))?;
        match status.map_err(|error| self.lost(&error))? {
            200..300 => Ok(answer),
            status => {
                let text = answer.text().await.unwrap_or_default();
                let Problem { title, detail } = serde_json::from_str(&text).unwrap_or_default();
                if status == 401 && matches!(self, Self::Server { token, .. } if !token.is_empty()) {
                    return Err(Error::Failed(format!("the login at {self} has ended: hearsay login")));
                }
                if status == 400 && matches!(self, Self::Agent(_)) && detail.starts_with("unknown field") {
                    return Err(Error::Failed(format!("{self} runs an older release: upgrade it ({detail})")));
                }
                let reason = [detail, title].into_iter().find(|text| !text.is_empty());
                Err(Error::Failed(reason.unwrap_or_else(|| format!("{method} {path}: {self} answers {status}"))))
            }
        }
    }

    /// Connects. Returns the header `Host`, and the line with the token as well.
    async fn connect(&self) -> Result<(Box<dyn Stream>, &str, String), Error> {
        match self {
            Self::Agent(socket) => match UnixStream::connect(socket).await {
                Ok(stream) => Ok((Box::new(stream), "agent", String::new())),
                Err(error) if error.kind() == ErrorKind::PermissionDenied => {
                    let socket = socket.display();
                    Err(Error::Failed(format!("you may not use {socket}: ask its owner to add you to its group")))
                }
                Err(_) => Err(Error::NoAgent(socket.clone())),
            },
            Self::Server { address, certificate, token } => {
                let stream = TcpStream::connect(address).await;
                let stream = stream.map_err(|error| Error::NoServer(address.clone(), error))?;
                let stream: Box<dyn Stream> = match certificate {
                    None => Box::new(stream),
                    Some(known) => {
                        Box::new(tls::encrypt(stream, Some(known.clone())).await.map_err(|error| self.lost(&error))?)
                    }
                };
                Ok((stream, address, format!("Authorization: Bearer {token}\r\n")))
            }
        }
    }

    fn lost(&self, reason: &dyn Display) -> Error {
        Error::Lost(format!("no answer from {self}: {reason}"))
    }
}

impl Display for Client {
    fn fmt(&self, f: &mut Formatter<'_>) -> fmt::Result {
        match self {
            Self::Agent(socket) => write!(f, "the agent at {}", socket.display()),
            Self::Server { address, .. } => write!(f, "the server at {address}"),
        }
    }
}

impl Answer {
    /// Reads the status and the headers.
    async fn head(&mut self) -> std::io::Result<u16> {
        let line = self.line().await?.unwrap_or_default();
        let status = line.split(' ').nth(1).and_then(|status| status.parse().ok());
        let status =
            status.ok_or_else(|| std::io::Error::other("this is no HTTP. Does the address begin with https://?"))?;
        while let Some(line) = self.line().await?.filter(|line| !line.is_empty()) {
            if let Some(number) = line.to_ascii_lowercase().strip_prefix("last-event-id:") {
                self.position = number.trim().parse().ok();
            }
        }
        Ok(status)
    }

    /// Reads a line without its end. Returns `None` at the end of the answer.
    pub(crate) async fn line(&mut self) -> std::io::Result<Option<String>> {
        let line = self.bytes().await?;
        Ok((!line.is_empty()).then(|| String::from_utf8_lossy(&line).trim_end_matches(['\r', '\n']).to_owned()))
    }

    /// Reads a line as it is. It is empty at the end of the answer.
    pub(crate) async fn bytes(&mut self) -> std::io::Result<Vec<u8>> {
        let room = LINE_MAX - self.line.len() as u64;
        (&mut self.body).take(room).read_until(b'\n', &mut self.line).await?;
        Ok(std::mem::take(&mut self.line))
    }

    async fn text(&mut self) -> std::io::Result<String> {
        let mut text = String::new();
        self.body.read_to_string(&mut text).await?;
        Ok(text)
    }

    /// Waits for the next event of a stream. Returns `None` when it has ended.
    pub(crate) async fn next(&mut self) -> Option<String> {
        loop {
            // The connection of a slow reader may end within a line.
            let line = self.bytes().await.ok().filter(|line| line.ends_with(b"\n"))?;
            if let Some(data) = line.strip_prefix(b"data:") {
                return Some(String::from_utf8_lossy(data.trim_ascii()).into_owned());
            }
        }
    }
}

/// The lines of the agent's history, also after a connection that broke. An agent ends one whose reader is too slow.
#[derive(Debug)]
pub(crate) struct Lines<'a> {
    client: &'a Client,
    what: &'a str,
    stream: Answer,
    last: Option<u64>,
}

impl<'a> Lines<'a> {
    /// Opens a stream of lines of some kinds, after the line with a number or from now on.
    pub(crate) async fn open(client: &'a Client, what: &'a str, after: Option<u64>) -> Result<Self, Error> {
        let after_text = after.map(|after| format!("&after={after}")).unwrap_or_default();
        let stream = client.stream("GET", &format!("/api/events?what={}{after_text}", encode(what)), "").await?;
        Ok(Self { client, what, stream, last: after })
    }

    /// Waits for the next line, as JSON and as a value.
    pub(crate) async fn next(&mut self) -> Result<(String, Event), Error> {
        loop {
            if let Some(line) = self.stream.next().await {
                let event: Event = parse(&line)?;
                self.last = Some(event.id);
                return Ok((line, event));
            }
            sleep(PAUSE).await;
            // Without a line so far, all that the next agent has is new.
            *self = Self::open(self.client, self.what, self.last.or(Some(0))).await?;
        }
    }
}

/// Reads a value from the JSON of an answer.
pub(crate) fn parse<T: DeserializeOwned>(json: &str) -> Result<T, Error> {
    serde_json::from_str(json).map_err(|error| {
        Error::Failed(format!("cannot read the answer: {error}. Has this program the version of its agent or server?"))
    })
}

/// Returns a text as a part of an address.
pub(crate) fn encode(text: &str) -> String {
    let encode = |byte: u8| match byte {
        b'a'..=b'z' | b'A'..=b'Z' | b'0'..=b'9' | b'-' | b'.' | b'_' | b'~' => char::from(byte).to_string(),
        _ => format!("%{byte:02X}"),
    };
    text.bytes().map(encode).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn an_event_that_was_cut_off_ends_the_stream() {
        let stream: Box<dyn Stream> = Box::new(std::io::Cursor::new(b"id: 1\ndata: {}\r\n\ndata: {\"id\":".to_vec()));
        let mut answer = Answer { body: BufReader::new(stream), line: Vec::new(), position: None };
        assert_eq!((answer.next().await.as_deref(), answer.next().await), (Some("{}"), None));
    }
}
