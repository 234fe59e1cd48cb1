//! Asks a running Redis server for its role and replication position with the command `INFO`. The agent needs them to
//! compare the data of a Redis service's members.

use std::io::{BufRead as _, BufReader, Read as _, Write as _};
use std::net::{TcpStream, ToSocketAddrs as _};
use std::path::Path;
use std::time::Duration;

use hearsay_control::services::lineage::{Live, Position};

/// The time limit for connecting, and for each read.
const IO_TIMEOUT: Duration = Duration::from_secs(2);
/// The largest number of bytes that are read of the response.
const RESPONSE_BYTES_MAX: u64 = 1 << 20;

/// Queries the server that was started with this configuration file. The file has the server's password even after the
/// service's secrets have changed.
///
/// The result, `Live`, is the state that only a running server can tell.
///
/// Returns `None` if the server does not respond, is still loading its data, or was started with another file.
pub(super) fn query_server(file: &Path) -> Option<Live> {
    let config = String::from_utf8(super::files::read_head(file).ok()?).ok()?;
    let setting = |name: &str| config.lines().rev().find_map(|line| line.strip_prefix(name));

    let host = match setting("bind ")?.split_whitespace().next()?.trim_start_matches('-') {
        "*" | "::*" => "localhost",
        host => host,
    };

    let mut addresses = (host, setting("port ")?.parse().ok()?).to_socket_addrs().ok()?;
    let mut stream = addresses.find_map(|address| TcpStream::connect_timeout(&address, IO_TIMEOUT).ok())?;
    stream.set_read_timeout(Some(IO_TIMEOUT)).ok()?;

    // The password can be passed as it is, because inline commands use the same quoting as the configuration file.
    let login = setting("requirepass ").map_or_default(|password| format!("AUTH {password}\r\n"));
    stream.write_all(format!("{login}INFO\r\nQUIT\r\n").as_bytes()).ok()?;
    let lines: Vec<String> = BufReader::new(stream.take(RESPONSE_BYTES_MAX))
        .lines()
        .map_while(Result::ok)
        .collect();

    let field = |name: &str| {
        lines
            .iter()
            .find_map(|line| line.strip_prefix(name)?.strip_prefix(':'))
            .unwrap_or_default()
    };
    if Path::new(field("config_file")) != file || field("loading") != "0" {
        return None;
    }

    // A position is the id of a replication stream, and an offset in that stream.
    let current = parse_position(field("master_replid"), field("master_repl_offset"))?;
    // The second offset is that of the first byte that the former stream lacks. A new stream goes on counting from it.
    let former = parse_position(field("master_replid2"), field("second_repl_offset"));
    let former = former
        .filter(|(_, next)| *next > current.1)
        .map(|(id, _)| (id, current.1));

    // Without a replication backlog the offset does not advance, so it says nothing about the data.
    let position = (field("repl_backlog_active") == "1").then_some(current);
    Some(Live {
        is_master: field("role") == "master",
        is_logging: field("aof_enabled") == "1",
        position,
        former,
    })
}

/// Parses a replication id and an offset. Only the first 8 hexadecimal digits of the id are kept.
pub(super) fn parse_position(id: &str, offset: &str) -> Option<Position> {
    Some((u32::from_str_radix(id.get(..8)?, 16).ok()?, offset.parse().ok()?))
}
