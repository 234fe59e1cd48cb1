//! Reads lines of bounded length from a byte stream. The master of an experiment and its nodes use this for the control
//! connection between them. The module needs the feature `tokio`.

use thiserror::Error;
use tokio::io::{AsyncBufReadExt, AsyncRead, BufReader};

use crate::control::LINE_MAX;

/// The reason why the next line cannot be read.
#[derive(Debug, Error)]
pub enum LineError {
    /// The stream failed.
    #[error("the connection failed: {0}")]
    Io(#[from] std::io::Error),
    /// The line is longer than allowed.
    #[error("a line is longer than {0} bytes")]
    TooLong(usize),
    /// The stream ended in the middle of a line, after this many bytes of the line.
    #[error("the connection ended within a line, after {0} bytes of it")]
    CutOff(usize),
}

/// Reads lines of at most [`LINE_MAX`] bytes. Never holds more than that in memory.
#[derive(Debug)]
pub struct LineReader<R> {
    input: BufReader<R>,
    line: Vec<u8>,
    length_max: usize,
}

impl<R: AsyncRead + Unpin> LineReader<R> {
    /// Creates a reader of `input`.
    pub fn new(input: R) -> Self {
        Self {
            input: BufReader::with_capacity(16 * 1024, input),
            line: Vec::new(),
            length_max: LINE_MAX,
        }
    }

    /// Sets the maximum length of a line. Callers give an unknown peer a lower limit than an accepted node.
    pub fn set_length_max(&mut self, bytes: usize) {
        self.length_max = bytes;
    }

    /// Returns the next line without its newline, or `None` at the end of the stream.
    ///
    /// # Errors
    /// [`LineError`]. The reader cannot be used afterwards.
    pub async fn next(&mut self) -> Result<Option<&[u8]>, LineError> {
        self.line.clear();

        loop {
            let available = self.input.fill_buf().await?;
            if available.is_empty() {
                return if self.line.is_empty() {
                    Ok(None)
                } else {
                    Err(LineError::CutOff(self.line.len()))
                };
            }

            let newline = available.iter().position(|&byte| byte == b'\n');
            let part_len = newline.unwrap_or(available.len());
            if self.line.len() + part_len > self.length_max {
                return Err(LineError::TooLong(self.length_max));
            }

            self.line.extend_from_slice(&available[..part_len]);
            self.input.consume(part_len + usize::from(newline.is_some()));
            if newline.is_some() {
                return Ok(Some(&self.line));
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Reads all lines of `bytes`. Returns them, and the error that ended the reading, if any.
    async fn read_all_lines(bytes: &[u8], length_max: usize) -> (Vec<String>, Option<LineError>) {
        let mut reader = LineReader::new(bytes);
        reader.set_length_max(length_max);

        let mut lines = Vec::new();
        loop {
            match reader.next().await {
                Ok(Some(line)) => lines.push(String::from_utf8_lossy(line).into_owned()),
                Ok(None) => return (lines, None),
                Err(error) => return (lines, Some(error)),
            }
        }
    }

    #[tokio::test]
    async fn lines_come_one_by_one_and_empty_ones_count() {
        let (lines, error) = read_all_lines(b"one\n\ntwo\n", 3).await;
        assert_eq!(lines, ["one", "", "two"]);
        assert!(error.is_none());
    }

    #[tokio::test]
    async fn a_line_at_the_bound_passes_and_one_byte_more_does_not() {
        let (lines, error) = read_all_lines(b"12345\n123456\n1\n", 5).await;
        assert_eq!(lines, ["12345"]);
        assert!(matches!(error, Some(LineError::TooLong(5))), "{error:?}");
    }

    #[tokio::test]
    async fn an_endless_line_is_refused_before_it_is_held() {
        let (_, error) = read_all_lines(&vec![b'x'; LINE_MAX + 1], LINE_MAX).await;
        assert!(matches!(error, Some(LineError::TooLong(_))), "{error:?}");
    }

    #[tokio::test]
    async fn a_stream_that_ends_within_a_line_says_so() {
        let (lines, error) = read_all_lines(b"one\ntw", 10).await;
        assert_eq!(lines, ["one"]);
        assert!(matches!(error, Some(LineError::CutOff(2))), "{error:?}");
    }
}
