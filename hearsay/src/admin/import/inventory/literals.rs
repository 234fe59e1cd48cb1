//! Reads the value of a variable in an INI inventory. Ansible takes it as a literal of Python if it is one, so `80` is
//! a number and `True` a boolean, and otherwise as a text, like `true` and `0644`.

use hearsay_control::model::inventory::{DEPTH_MAX, Variable};

use super::scalars::NUMBER_REASON;

/// Why the parser has stopped.
enum Stop {
    NoLiteral,
    /// The text is a literal, but cannot be imported for this reason.
    Unsupported(&'static str),
}

/// The text that has yet to be parsed.
struct LiteralParser<'a>(&'a str);

/// Returns the value that a text stands for, or the reason why a variable cannot hold it.
pub(super) fn parse(text: &str) -> Result<Variable, &'static str> {
    let mut parser = LiteralParser(text);
    // Several values with commas between them are a tuple even without parentheses.
    match parser.items(0) {
        Ok((items, has_comma)) if parser.is_at_end() && !items.is_empty() => Ok(tuple_or_single(items, has_comma)),
        Ok(_) | Err(Stop::NoLiteral) => Ok(text.into()),
        Err(Stop::Unsupported(reason)) => Err(reason),
    }
}

fn tuple_or_single(mut items: Vec<Variable>, has_comma: bool) -> Variable {
    items.pop_if(|_| !has_comma).unwrap_or(Variable::List(items))
}

impl LiteralParser<'_> {
    fn is_at_end(&self) -> bool {
        self.0.trim_start().chars().next().is_none_or(|next| next == '#')
    }

    fn skip(&mut self, sign: char) -> bool {
        self.0
            .trim_start()
            .strip_prefix(sign)
            .map(|rest| self.0 = rest)
            .is_some()
    }

    fn expect(&mut self, sign: char) -> Result<(), Stop> {
        self.skip(sign).then_some(()).ok_or(Stop::NoLiteral)
    }

    /// Parses values up to a closing bracket or the end. Also returns whether there was a comma.
    fn items(&mut self, depth: usize) -> Result<(Vec<Variable>, bool), Stop> {
        let (mut items, mut has_comma) = (Vec::new(), false);
        while !self.is_at_end() && !self.0.trim_start().starts_with([']', ')']) {
            items.push(self.value(depth)?);
            if !self.skip(',') {
                break;
            }
            has_comma = true;
        }
        Ok((items, has_comma))
    }

    fn value(&mut self, depth: usize) -> Result<Variable, Stop> {
        if depth >= DEPTH_MAX {
            Err(Stop::Unsupported("it is nested too deeply: flatten it"))
        } else if self.skip('[') {
            let (items, _) = self.items(depth + 1)?;
            self.expect(']').map(|()| Variable::List(items))
        } else if self.skip('(') {
            let (items, has_comma) = self.items(depth + 1)?;
            self.expect(')').map(|()| tuple_or_single(items, has_comma))
        } else if self.skip('{') {
            self.mapping(depth + 1)
        } else if self.0.trim_start().starts_with(['"', '\'']) {
            self.texts()
        } else {
            self.word()
        }
    }

    fn mapping(&mut self, depth: usize) -> Result<Variable, Stop> {
        let mut entries: Vec<(Variable, Variable)> = Vec::new();
        while !self.skip('}') {
            let key = self.value(depth)?;
            self.expect(':')?;
            let value = self.value(depth)?;
            match entries.iter_mut().find(|(own, _)| *own == key) {
                Some(entry) => entry.1 = value,
                None => entries.push((key, value)),
            }
            if !self.skip(',') {
                return self.expect('}').map(|()| Variable::Map(entries));
            }
        }
        Ok(Variable::Map(entries))
    }

    /// Parses one or more texts in quotes, which count as one.
    fn texts(&mut self) -> Result<Variable, Stop> {
        let mut text = String::new();
        while let Some(quote) = ['"', '\''].into_iter().find(|quote| self.skip(*quote)) {
            let mut characters = self.0.chars();
            loop {
                match characters.next().ok_or(Stop::NoLiteral)? {
                    character if character == quote => break,
                    '\\' => match characters.next().ok_or(Stop::NoLiteral)? {
                        same @ ('\\' | '"' | '\'') => text.push(same),
                        'n' => text.push('\n'),
                        'r' => text.push('\r'),
                        't' => text.push('\t'),
                        '0'..='7' | 'a' | 'b' | 'f' | 'v' | 'x' | 'u' | 'U' | 'N' => {
                            return Err(Stop::Unsupported(
                                "it has a rare escape: double the backslash, or use YAML",
                            ));
                        }
                        other => text.extend(['\\', other]),
                    },
                    character => text.push(character),
                }
            }
            self.0 = characters.as_str();
        }
        Ok(Variable::Text(text))
    }

    fn word(&mut self) -> Result<Variable, Stop> {
        let text = self.0.trim_start();
        let (word, rest) = text.split_at(text.find(|own| " \t,:#)]}".contains(own)).unwrap_or(text.len()));
        self.0 = rest;
        match word {
            "None" => Ok(Variable::Null),
            "True" | "False" => Ok(Variable::Bool(word == "True")),
            _ => number(&word.to_lowercase()),
        }
    }
}

fn number(word: &str) -> Result<Variable, Stop> {
    let (sign, unsigned) = word.split_at(usize::from(word.starts_with(['+', '-'])));
    let (digits, radix) = match unsigned.split_at_checked(2) {
        Some(("0b", digits)) => (digits, 2),
        Some(("0o", digits)) => (digits, 8),
        Some(("0x", digits)) => (digits, 16),
        _ => (unsigned, 10),
    };

    let is_digit = |character: char| character.is_digit(radix);
    let is_grouped = digits
        .split('_')
        .all(|group| group.starts_with(is_digit) && group.ends_with(is_digit));
    let digits = if is_grouped {
        digits.replace('_', "")
    } else {
        digits.to_owned()
    };
    let too_large = Stop::Unsupported(NUMBER_REASON);

    if !digits.is_empty() && digits.chars().all(is_digit) {
        // Python refuses a leading zero, which used to mean an octal number.
        if radix == 10 && digits.starts_with('0') && digits.contains(|digit| digit != '0') {
            return Err(Stop::NoLiteral);
        }
        return i64::from_str_radix(&format!("{sign}{digits}"), radix)
            .map(Variable::Integer)
            .map_err(|_| too_large);
    }
    match format!("{sign}{digits}").parse::<f64>() {
        Ok(number) if radix == 10 && digits.contains(is_digit) => {
            number.is_finite().then_some(Variable::Float(number)).ok_or(too_large)
        }
        _ => Err(Stop::NoLiteral),
    }
}
