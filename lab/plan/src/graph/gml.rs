//! Reads the Graph Modelling Language, in which Topology Zoo, Shadow and NetworkX write graphs:
//!
//! ```text
//! graph [
//!   node [ id 0 label "Oslo" Latitude 59.9 Longitude 10.7 ]
//!   node [ id 1 ]
//!   edge [ source 0 target 1 latency "10 ms" ]
//! ]
//! ```
//!
//! A file is a list of keys, each with a value: a word, a string, or another list in brackets. Lists inside a node or
//! an edge, such as `graphics`, are skipped without recursion, so no depth of nesting can exhaust the stack.

use super::{Graph, check_count, excerpt};
use crate::network::Diagnostic;

/// The number of tokens, such as `Creator "yEd"`, that may precede `graph [` in a file that is recognised as GML.
const PREAMBLE_TOKENS_MAX: usize = 64;

/// The maximum length in bytes of a character reference such as `&#1114111;`.
const REFERENCE_LEN_MAX: usize = 10;

/// Returns true if the text opens a graph near its beginning, and then a node or an edge.
pub(super) fn is_gml(text: &str) -> bool {
    let mut tokens = Tokens { rest: text, line: 1 };
    let mut previous = None;
    let mut opened_keys =
        std::iter::from_fn(|| tokens.next_token().ok().flatten()).map(|token| match (previous.replace(token), token) {
            (Some(Token::Text(key)), Token::Open) => key,
            _ => "",
        });

    let mut preamble = opened_keys.by_ref().take(PREAMBLE_TOKENS_MAX);
    preamble.any(|key| key.eq_ignore_ascii_case("graph"))
        && opened_keys.any(|key| key.eq_ignore_ascii_case("node") || key.eq_ignore_ascii_case("edge"))
}

/// Reads the one graph of a file.
pub(super) fn read(text: &str) -> Result<Graph, Diagnostic> {
    let mut tokens = Tokens { rest: text, line: 1 };
    let mut graph = None;

    while let Some((key, value)) = tokens.next_entry(None)? {
        match value {
            Value::List if !key.eq_ignore_ascii_case("graph") => tokens.skip_list()?,
            Value::List if graph.is_none() => graph = Some(read_graph(&mut tokens)?),
            Value::List => return Err(tokens.error("a second graph begins here: keep one in the file")),
            Value::Text(_) => {}
        }
    }

    graph.ok_or((None, "there is no `graph [` outside other brackets".to_owned()))
}

/// Reads the entries of `graph [`, up to its closing bracket.
fn read_graph(tokens: &mut Tokens<'_>) -> Result<Graph, Diagnostic> {
    let opened_at = tokens.line;
    let mut graph = Graph::default();
    let mut is_directed = false;
    // Edges are added last, because they may precede their nodes.
    let mut edges = Vec::new();

    while let Some((key, value)) = tokens.next_entry(Some(opened_at))? {
        let line = tokens.line;
        match (key.to_ascii_lowercase().as_str(), value) {
            ("node", Value::List) => {
                let index = graph.nodes.len();
                let [id] = read_item(tokens, ["id"], |name, value| {
                    graph.node_attributes.set(index, name, value);
                })?;
                graph.add_node(id, line)?;
            }
            ("edge", Value::List) => {
                let index = edges.len();
                check_count(index + 1, "edges", line)?;
                let set_attribute = |name: &str, value: &str| graph.edge_attributes.set(index, name, value);
                edges.push((read_item(tokens, ["source", "target"], set_attribute)?, line));
            }
            ("directed", Value::Text(flag)) => is_directed = flag != "0" && !flag.eq_ignore_ascii_case("false"),
            // Parallel edges are always accepted, because many published files have them without saying so.
            ("multigraph", Value::Text(_)) => {}
            (_, value) => {
                graph.graph_attributes.entry(key);
                if value == Value::List {
                    tokens.skip_list()?;
                }
            }
        }
    }

    for (ends, line) in edges {
        graph.add_edge(ends, is_directed, line)?;
    }
    Ok(graph)
}

/// Reads the entries of a node or an edge. Returns the values of the `required` keys, and passes all other entries to
/// `set_attribute`.
fn read_item<'a, const N: usize>(
    tokens: &mut Tokens<'a>,
    required: [&str; N],
    mut set_attribute: impl FnMut(&str, &str),
) -> Result<[&'a str; N], Diagnostic> {
    let opened_at = tokens.line;
    let mut values = [None; N];

    while let Some((key, value)) = tokens.next_entry(Some(opened_at))? {
        let position = required.iter().position(|name| key.eq_ignore_ascii_case(name));
        match (value, position) {
            (Value::Text(text), Some(position)) => {
                if values[position].replace(text).is_some() {
                    return Err(tokens.error(&format!("this is a second `{key}`: remove one")));
                }
            }
            (Value::Text(text), None) => set_attribute(key, &decode_references(text)),
            (Value::List, _) if key.eq_ignore_ascii_case("node") || key.eq_ignore_ascii_case("edge") => {
                return Err(unclosed_bracket(opened_at));
            }
            (Value::List, _) => {
                set_attribute(key, "");
                tokens.skip_list()?;
            }
        }
    }

    if let Some(missing) = values.iter().position(Option::is_none) {
        return Err((Some(opened_at), format!("`{}` is missing: add it", required[missing])));
    }
    Ok(values.map(Option::unwrap_or_default))
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Token<'a> {
    /// A key, a number, or a string without its quotes.
    Text(&'a str),
    Open,
    Close,
}

/// The value of a key.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Value<'a> {
    Text(&'a str),
    /// A list, of which only the opening bracket has been read.
    List,
}

/// The unread part of a file.
struct Tokens<'a> {
    rest: &'a str,
    /// The line on which the last token ended.
    line: usize,
}

impl<'a> Tokens<'a> {
    /// Returns the next key and value of a list, or `None` at its end. `opened_at` is the line of the list's opening
    /// bracket, which the outermost list does not have.
    fn next_entry(&mut self, opened_at: Option<usize>) -> Result<Option<(&'a str, Value<'a>)>, Diagnostic> {
        let key = match (self.next_token()?, opened_at) {
            (None, None) | (Some(Token::Close), Some(_)) => return Ok(None),
            (None, Some(line)) => return Err(unclosed_bracket(line)),
            (Some(Token::Close), None) => return Err(self.error("this `]` closes nothing: remove it")),
            (Some(Token::Open), _) => return Err(self.error("this `[` has no key: put one such as `node` before it")),
            (Some(Token::Text(key)), _) => key,
        };

        if !key.starts_with(|letter: char| letter.is_alphabetic() || letter == '_') {
            let problem = format!("{:?} is not a key", excerpt(key));
            return Err(self.error(&format!(
                "{problem}: give each key one value, in quotes if it has spaces"
            )));
        }

        match self.next_token()? {
            Some(Token::Text(text)) => Ok(Some((key, Value::Text(text)))),
            Some(Token::Open) => Ok(Some((key, Value::List))),
            Some(Token::Close) | None => Err(self.error(&format!(
                "`{}` has no value: give each key one value, in quotes if it has spaces",
                excerpt(key)
            ))),
        }
    }

    /// Skips the rest of the list whose opening bracket was the last token.
    fn skip_list(&mut self) -> Result<(), Diagnostic> {
        let opened_at = self.line;
        let mut depth = 1_usize;

        while depth > 0 {
            match self.next_token()? {
                Some(Token::Open) => depth += 1,
                Some(Token::Close) => depth -= 1,
                Some(Token::Text(_)) => {}
                None => return Err(unclosed_bracket(opened_at)),
            }
        }
        Ok(())
    }

    fn next_token(&mut self) -> Result<Option<Token<'a>>, Diagnostic> {
        self.skip_spaces_and_comments();

        let (token, length) = match self.rest.chars().next() {
            None => return Ok(None),
            Some('[') => (Token::Open, 1),
            Some(']') => (Token::Close, 1),
            Some('"') => {
                let Some((string, _)) = self.rest[1..].split_once('"') else {
                    return Err(self.error("this string has no end: add the closing quote"));
                };
                (Token::Text(string), string.len() + 2)
            }
            Some(_) => {
                let is_end = |letter: char| letter.is_whitespace() || matches!(letter, '[' | ']' | '"');
                let length = self.rest.find(is_end).unwrap_or(self.rest.len());
                (Token::Text(&self.rest[..length]), length)
            }
        };

        self.advance(length);
        Ok(Some(token))
    }

    fn skip_spaces_and_comments(&mut self) {
        loop {
            self.advance(self.rest.len() - self.rest.trim_start().len());
            if !self.rest.starts_with('#') {
                return;
            }
            self.advance(self.rest.find('\n').unwrap_or(self.rest.len()));
        }
    }

    fn advance(&mut self, length: usize) {
        let (passed, rest) = self.rest.split_at(length);
        self.line += passed.bytes().filter(|&byte| byte == b'\n').count();
        self.rest = rest;
    }

    fn error(&self, message: &str) -> Diagnostic {
        (Some(self.line), message.to_owned())
    }
}

fn unclosed_bracket(line: usize) -> Diagnostic {
    let message = "this `[` is not closed: add the `]`, or check that the file is complete";
    (Some(line), message.to_owned())
}

/// Replaces references such as `&#252;` and `&amp;`, with which GML writes quotes and all letters outside ASCII.
fn decode_references(text: &str) -> String {
    let mut pieces = text.split('&');
    let mut decoded = pieces.next().unwrap_or_default().to_owned();

    for piece in pieces {
        let reference = piece
            .split_once(';')
            .filter(|(name, _)| name.len() <= REFERENCE_LEN_MAX);
        match reference.and_then(|(name, rest)| Some((referenced_letter(name)?, rest))) {
            Some((letter, rest)) => {
                decoded.push(letter);
                decoded.push_str(rest);
            }
            None => {
                decoded.push('&');
                decoded.push_str(piece);
            }
        }
    }
    decoded
}

fn referenced_letter(name: &str) -> Option<char> {
    let code = match name {
        "amp" => return Some('&'),
        "quot" => return Some('"'),
        "lt" => return Some('<'),
        "gt" => return Some('>'),
        _ => name.strip_prefix('#')?,
    };

    let code = match code.strip_prefix('x') {
        Some(hexadecimal) => u32::from_str_radix(hexadecimal, 16),
        None => code.parse(),
    };
    char::from_u32(code.ok()?)
}
