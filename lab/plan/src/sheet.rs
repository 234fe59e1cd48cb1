//! Reads and writes tables in the text formats that spreadsheets save. The reader accepts any usual line
//! ending, separator and decimal mark, because users supply such files, for example with the measured latencies for a
//! plan.

use unicode_normalization::UnicodeNormalization as _;

/// What may separate cells. In a line with several of them, the first of this list counts.
pub(crate) const SEPARATORS: [char; 4] = ['\t', ';', '|', ','];

/// A table without its empty rows, its comments and its empty outer columns.
#[derive(Debug, Clone)]
pub struct Sheet {
    /// The rows. All have the same number of cells.
    pub rows: Vec<Row>,
    separator: u8,
}

/// A row of a table.
#[derive(Debug, Clone)]
pub struct Row {
    /// The row's line number in the file, from 1.
    pub line: usize,
    /// The row's cells, without the spaces around them.
    pub cells: Vec<String>,
}

/// Decodes a table, and converts all line endings to `\n`.
///
/// # Errors
/// If the bytes are neither UTF-8 nor UTF-16 with its mark.
pub fn decode(bytes: &[u8]) -> Result<String, String> {
    let remedy = "save a workbook or a table as \"CSV UTF-8\", and unpack a compressed file";
    let text = hearsay_base::text::decode(bytes)
        .map_err(|error| format!("line {} is not text in UTF-8: {remedy}", error.line))?;
    Ok(text.replace('\r', "\n"))
}

/// Returns the form in which names are compared, which disregards their letter case and how an accent is encoded.
#[must_use]
pub fn name_key(name: &str) -> String {
    name.to_lowercase().nfc().collect()
}

/// Returns true if a spreadsheet would take a cell with this text for a formula. A quantity with a sign, such as
/// `+20 ms`, has no operator and does not count.
#[must_use]
pub fn is_formula(text: &str) -> bool {
    let is_quantity = text.strip_prefix(['+', '-']).is_some_and(|rest| {
        rest.starts_with(|c: char| c.is_ascii_digit())
            && rest.chars().all(|c| c.is_alphanumeric() || " .,%".contains(c))
    });

    text.starts_with(['\t', '\r']) || (text.trim_start().starts_with(['=', '+', '-', '@']) && !is_quantity)
}

/// Formats rows as CSV.
#[must_use]
pub fn write(rows: &[Vec<String>]) -> String {
    let mut writer = csv::WriterBuilder::new().flexible(true).from_writer(Vec::new());
    for row in rows {
        writer.write_record(row).expect("memory takes every record");
    }
    String::from_utf8(writer.into_inner().expect("memory takes every record")).expect("the cells are text")
}

impl Sheet {
    /// Splits decoded text into cells. A line that begins with `#` is a comment.
    #[must_use]
    pub fn parse(text: &str) -> Self {
        // Excel reads and writes a first line such as `sep=;`. Skipped lines are replaced by empty ones, so that the
        // line numbers stay correct.
        let is_skipped = |line: &str| line.trim_start().starts_with('#') || line.starts_with("sep=");
        let lines: Vec<&str> = text
            .lines()
            .map(|line| if is_skipped(line) { "" } else { line })
            .collect();
        let separator = detect_separator(&lines);

        // Remove the leading bar from the rows of a Markdown table, so that their first cell lines up with the text
        // around the table.
        let lines: Vec<&str> = lines
            .iter()
            .map(|line| line.strip_prefix("| ").unwrap_or(line))
            .collect();
        let text = lines.join("\n");

        let mut builder = csv::ReaderBuilder::new();
        let reader = builder
            .delimiter(separator)
            .has_headers(false)
            .flexible(true)
            .from_reader(text.as_bytes());
        let mut rows: Vec<Row> = Vec::new();
        for record in reader.into_records().map_while(Result::ok) {
            // The position of a record lies before any empty lines that the reader skipped, so add those lines.
            let (line, start) = record
                .position()
                .map_or((1, 0), |position| (position.line() as usize, position.byte() as usize));
            let line = line + text.bytes().skip(start).take_while(|&byte| byte == b'\n').count();

            let cells: Vec<String> = record.iter().map(|cell| cell.trim().to_owned()).collect();
            // Skip empty rows, and the line of dashes below the header of a Markdown table.
            let is_empty_or_dashes = |cell: &String| cell.chars().all(|letter| matches!(letter, '-' | ':'));
            if !cells.iter().all(is_empty_or_dashes) {
                rows.push(Row { line, cells });
            }
        }

        // Give all rows the same width, without the columns on either side that are empty in every row.
        let is_filled = |cell: &String| !cell.is_empty();
        let first_column = rows
            .iter()
            .filter_map(|row| row.cells.iter().position(is_filled))
            .min()
            .unwrap_or(0);
        let last_column = rows
            .iter()
            .filter_map(|row| row.cells.iter().rposition(is_filled))
            .max()
            .unwrap_or(0);
        for row in &mut rows {
            row.cells.resize(last_column + 1, String::new());
            row.cells.drain(..first_column);
        }

        Self { rows, separator }
    }

    /// Returns the notation of `numbers`, which are all the numbers of the table.
    pub fn notation<'a>(&self, numbers: impl IntoIterator<Item = &'a str>) -> Notation {
        Notation::of(numbers, self.separator == b',')
    }
}

/// Detects the column separator. It is taken from the first line in which a separator occurs at least twice outside
/// quotes, so that a title with one comma does not decide. Failing that, a single occurrence is enough. The comma is
/// tried last, because it may be a decimal mark.
fn detect_separator(lines: &[&str]) -> u8 {
    let count = |line: &str, separator: u8| {
        line.split('"')
            .step_by(2)
            .flat_map(str::bytes)
            .filter(|&byte| byte == separator)
            .count()
    };
    let occurring_at_least = |times: usize| {
        lines.iter().find_map(|line| {
            SEPARATORS
                .map(|separator| separator as u8)
                .into_iter()
                .find(|&separator| count(line, separator) >= times)
        })
    };
    occurring_at_least(2).or_else(|| occurring_at_least(1)).unwrap_or(b',')
}

/// The way in which a file writes its numbers.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Notation {
    /// The decimal mark. `None` if the file does not show it.
    mark: Option<char>,
}

impl Notation {
    /// Infers the decimal mark of a file from those of its numbers that are unambiguous. A number such as `1,234` is
    /// ambiguous. If no number decides, the mark is the point if no number contains a comma. It is the comma if no
    /// number contains a point, unless commas also separate the columns (`has_comma_separator`).
    pub fn of<'a>(numbers: impl IntoIterator<Item = &'a str>, has_comma_separator: bool) -> Self {
        let numbers: Vec<&str> = numbers.into_iter().collect();
        let shows = |mark| numbers.iter().any(|number| decimal_mark(number) == Some(mark));
        let has = |mark| numbers.iter().any(|number| number.contains(mark));

        let mark = match (shows('.'), shows(',')) {
            (true, false) => Some('.'),
            (false, true) => Some(','),
            (false, false) if !has(',') => Some('.'),
            (false, false) if !has('.') && !has_comma_separator => Some(','),
            _ => None,
        };
        Self { mark }
    }

    /// Reads a finite number that is not negative.
    ///
    /// # Errors
    /// Returns a message if `text` is not such a number, or if its decimal mark is ambiguous.
    pub fn read(self, text: &str) -> Result<f64, String> {
        let not_a_number = || format!("{text:?} is not a finite number of 0 or more");
        let plain = match decimal_mark(text).or(self.mark) {
            Some(mark) => {
                let (whole, fraction) = text.split_once(mark).unwrap_or((text, ""));
                let whole = if is_grouped(whole) {
                    whole.replace(GROUP_MARKS, "")
                } else {
                    whole.to_owned()
                };
                if fraction.is_empty() {
                    whole
                } else {
                    format!("{whole}.{fraction}")
                }
            }
            None if text.contains(['.', ',']) && is_grouped(text) => {
                return Err(format!(
                    "{text:?} may have a decimal mark or a thousands separator: save without the latter"
                ));
            }
            None => text.to_owned(),
        };

        plain
            .parse()
            .ok()
            .filter(|number: &f64| number.is_finite() && *number >= 0.0)
            .ok_or_else(not_a_number)
    }
}

/// The characters that can separate groups of thousands.
const GROUP_MARKS: [char; 7] = [',', '.', '\'', '’', ' ', '\u{a0}', '\u{202f}'];

/// Returns true if `text` can be read as a whole number with thousands separators, such as `1,234`.
fn is_grouped(text: &str) -> bool {
    let groups: Vec<&str> = text.split(GROUP_MARKS).collect();
    let is_group = |(index, group): (usize, &&str)| {
        let fits = if index == 0 {
            (1..=3).contains(&group.len()) && !group.starts_with('0')
        } else {
            group.len() == 3
        };
        fits && group.bytes().all(|byte| byte.is_ascii_digit())
    };

    groups.len() > 1 && groups.iter().enumerate().all(is_group)
}

/// Returns the decimal mark of a number, or `None` if it has no mark or an ambiguous one.
fn decimal_mark(text: &str) -> Option<char> {
    let last = text.chars().rfind(|letter| matches!(letter, '.' | ','))?;
    let has_other = text.contains(|letter| letter != last && GROUP_MARKS.contains(&letter));
    (has_other || !is_grouped(text)).then_some(last)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn rows(bytes: &[u8]) -> Vec<(usize, String)> {
        let sheet = Sheet::parse(&decode(bytes).expect("text"));
        sheet
            .rows
            .into_iter()
            .map(|row| (row.line, row.cells.join("/")))
            .collect()
    }

    #[test]
    fn dialects_give_the_same_cells_and_the_right_lines() {
        let utf16: Vec<u8> = "\u{feff}a\tµ\tc\r\n1\t2,5\t\r\n"
            .encode_utf16()
            .flat_map(u16::to_le_bytes)
            .collect();
        for (bytes, lines) in [
            ("a,µ,c\n1,\"2,5\",\n".as_bytes(), [1, 2]),
            ("\u{feff}sep=;\r\na;µ;c;;\r\n;;;;\r\n1;2,5\r\n\r\n".as_bytes(), [2, 4]),
            (
                "# a, b, c\n\n| a | µ | c |\n|---|:-:|---|\n| 1 | 2,5 | |".as_bytes(),
                [3, 5],
            ),
            ("a;µ;c\r\r\r1;2,5;\r".as_bytes(), [1, 4]),
            (&utf16, [1, 2]),
        ] {
            assert_eq!(
                rows(bytes),
                [(lines[0], "a/µ/c".to_owned()), (lines[1], "1/2,5/".to_owned())],
                "{bytes:?}"
            );
        }

        for bytes in [&b"PK\x03\x04\0\0"[..], b"a;\xb5;c"] {
            assert!(decode(bytes).is_err_and(|error| error.to_string().contains("CSV UTF-8")));
        }
    }

    #[test]
    fn the_other_numbers_of_a_file_decide_an_ambiguous_one() {
        let read = |text, others: &[&'static str], commas| {
            Notation::of(others.iter().copied().chain([text]), commas)
                .read(text)
                .ok()
        };

        assert_eq!(read("1,235", &["0,9"], true), Some(1.235));
        assert_eq!(read("1,235", &["0.9"], true), Some(1_235.0));
        assert_eq!(read("1.235", &["0,9"], false), Some(1_235.0));
        assert_eq!(read("1.235", &["7"], false), Some(1.235));
        assert_eq!(read("1,235", &["7"], false), Some(1.235));
        assert_eq!(read("1,235", &["7"], true), None);

        for text in ["1.235,8", "1,235.8", "1 235,8", "1'235.8", "1.2358E3", "1,2358e+03"] {
            assert_eq!(read(text, &[], true), Some(1_235.8), "{text}");
        }

        for text in ["NaN", "inf", "-1", "", "1,2,3", "1e999", "#VALUE!"] {
            assert_eq!(read(text, &[], false), None, "{text}");
        }
    }
}
