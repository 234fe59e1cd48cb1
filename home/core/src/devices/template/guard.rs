//! Rewrites a device's Jinja template so that its fuel bounds everything that it does.
//!
//! The template engine charges fuel for instructions and for the data that they create. It does not charge for
//! printing, comparing or indexing a value, and a list that holds another list many times costs little to create. So
//! each operand is passed through the filter `_paid`, which charges for its full size. Constructs that this module does
//! not know are refused.
//!
//! Rewritten templates also use three helpers that other modules define: `_copied` makes a deep copy of a value,
//! `_pairs` builds a map from pairs, and `_sum` adds and subtracts values that may be dates.

use anyhow::{Result, anyhow, bail};
use minijinja::value::ValueKind;
use minijinja::{Environment, Error, State, Value};

use super::filters::{FILTERS, FUNCTIONS, TESTS, invalid_operation, require_defined};
use super::methods::METHODS;
use super::scan::{self, NESTING_DEPTH_MAX, TemplateTag, Token};
use super::{collections, dates};
use crate::devices::limits;
use crate::devices::spec::truncate;

/// The maximum number of operators, brackets and branches in a template, which bounds the depth of its syntax tree.
const OPERATORS_MAX: usize = 256;
/// The maximum nesting depth of a value. A deeper value uses up all fuel.
const VALUE_DEPTH_MAX: usize = 32;
/// The operators and keywords that stand between two operands.
const BINARY_OPERATORS: [&str; 19] = [
    "+", "-", "*", "/", "//", "%", "**", "~", "==", "!=", "<", "<=", ">", ">=", "and", "or", "in", "if", "else",
];
const ARITHMETIC_OPERATORS: [&str; 8] = ["+", "-", "*", "/", "//", "%", "**", "~"];

/// Rewritten template text, or the reason why the template is refused.
type RewriteResult = Result<String>;

/// The optional parts of the language that a template uses.
#[derive(Clone, Copy, Default)]
pub(super) struct UsedFeatures {
    pub(super) dates: bool,
    pub(super) collections: bool,
    /// True if the template has the literal of an empty text.
    pub(super) empty_text: bool,
}

/// Adds the filters that rewritten templates use.
pub(super) fn register(environment: &mut Environment<'static>) {
    environment.add_filter("_paid", |state: &State<'_, '_>, value: &Value| {
        charge_for_value(state, value, 0).map(|()| value.clone())
    });

    // This filter is applied to both operands of `*`.
    environment.add_filter("_factor", |value: &Value| match value.as_object() {
        Some(_) => Err(invalid_operation("lists cannot be multiplied")),
        None => Ok(value.clone()),
    });

    // Python refuses to compare a missing value with `<` or `>`, whereas the engine would treat it as the smallest.
    environment.add_filter("_ordered", |value: &Value| {
        if value.is_none() {
            Err(invalid_operation("None has no order"))
        } else {
            require_defined(value).cloned()
        }
    });

    // This filter implements Python's `"pattern" % values`.
    environment.add_filter(
        "_percent",
        |state: &mut State<'_, '_>, pattern: Value, values: Value| {
            let values = if values.kind() == ValueKind::Seq {
                values.try_iter()?.collect()
            } else {
                vec![values]
            };
            values.iter().try_for_each(|value| require_defined(value).map(drop))?;
            state.apply_filter("format", &[vec![pattern], values].concat())
        },
    );
}

/// Charges fuel for a value and for everything that it contains. `depth` is 0 for the outermost value.
pub(super) fn charge_for_value(state: &State<'_, '_>, value: &Value, depth: usize) -> Result<(), Error> {
    if depth > VALUE_DEPTH_MAX {
        return state.consume_fuel(limits::TEMPLATE_FUEL_MAX);
    }

    let item_fuel = u64::from(depth > 0);
    let text_fuel = value.as_str().map_or(0, str::len) as u64 / 64;
    state.consume_fuel(item_fuel + text_fuel)?;
    if !matches!(value.kind(), ValueKind::Seq | ValueKind::Iterable | ValueKind::Map) {
        return Ok(());
    }

    for item in value.try_iter()? {
        charge_for_value(state, &item, depth + 1)?;
        if value.kind() == ValueKind::Map {
            charge_for_value(state, &value.get_item(&item)?, depth + 1)?;
        }
    }
    Ok(())
}

/// Returns the template with each of its tags rewritten, and the optional features that it uses.
pub(super) fn rewrite(source: &str, tags: &[TemplateTag<'_>]) -> Result<(String, UsedFeatures)> {
    let is_operator = |token: &&Token<'_>| match token {
        Token::Punct(sign) => !",:)]}".contains(sign),
        Token::Word(word) => BINARY_OPERATORS.contains(word) || matches!(*word, "not" | "is" | "elif"),
        Token::Number(_) | Token::Quoted(_) => false,
    };
    if tags.iter().flat_map(|tag| &tag.tokens).filter(is_operator).count() > OPERATORS_MAX {
        bail!("the template has more than 256 operators");
    }

    let mut tokens = tags.iter().flat_map(|tag| &tag.tokens);
    let empty_text = tokens.any(|token| matches!(token, Token::Quoted("''" | "\"\"")));
    let mut uses = UsedFeatures { empty_text, ..UsedFeatures::default() };
    let mut output = rewrite_tags(source, tags, &mut uses)?;
    // A second pass is needed, because the first did not rewrite the sums that precede the first use of a date.
    if uses.dates {
        output = rewrite_tags(source, tags, &mut uses)?;
    }
    Ok((output, uses))
}

fn rewrite_tags(source: &str, tags: &[TemplateTag<'_>], uses: &mut UsedFeatures) -> RewriteResult {
    let mut output = String::new();
    let mut copied_up_to = 0;
    let mut open_blocks = 0;

    for tag in tags {
        let mut parser = TagRewriter { rest: &tag.tokens, uses };
        let content = if tag.is_statement {
            parser.rewrite_statement(&mut open_blocks)?
        } else {
            parser.rewrite_expression()?
        };
        if !parser.rest.is_empty() {
            return Err(parser.unexpected_token());
        }
        output.extend([&source[copied_up_to..tag.content.start], " ", &content, " "]);
        copied_up_to = tag.content.end;
    }
    output.push_str(&source[copied_up_to..]);

    // Rewriting adds brackets, so the output is scanned again to check the limit on their depth.
    scan::scan_tags(&output)?;
    Ok(output)
}

/// Returns `name` if it is among `names`, or else an error that calls it an unsupported `kind`.
fn check_supported<'a>(kind: &str, name: &'a str, names: &[&str]) -> Result<&'a str> {
    if names.contains(&name) {
        Ok(name)
    } else {
        Err(anyhow!("the {kind} {} is not supported", truncate(name, 40)))
    }
}

/// Parses the tokens of one tag and returns their rewritten text. Operators keep their order, so precedence is left to
/// the engine.
struct TagRewriter<'a> {
    rest: &'a [Token<'a>],
    uses: &'a mut UsedFeatures,
}

impl<'a> TagRewriter<'a> {
    fn peek(&self) -> &'a str {
        self.rest.first().map_or("", |token| token.text())
    }

    fn advance(&mut self) -> &'a str {
        let text = self.peek();
        self.rest = self.rest.get(1..).unwrap_or_default();
        text
    }

    /// Consumes the next token if it is `text`. Returns whether it was consumed.
    fn eat(&mut self, text: &str) -> bool {
        self.peek() == text && !self.advance().is_empty()
    }

    fn unexpected_token(&self) -> anyhow::Error {
        match self.peek() {
            "" => anyhow!("an expression is incomplete"),
            text => anyhow!("{} is not expected", truncate(text, 40)),
        }
    }

    fn expect_word(&mut self) -> Result<&'a str> {
        if matches!(self.rest, [Token::Word(_), ..]) {
            Ok(self.advance())
        } else {
            Err(self.unexpected_token())
        }
    }

    /// Checks that the name of a filter, function or method is in one of the two lists. A name in the second marks the
    /// template as using dates.
    fn check_callable(
        &mut self,
        kind: &str,
        name: &'a str,
        general_names: &[&str],
        date_names: &[&str],
    ) -> Result<&'a str> {
        self.uses.dates |= date_names.contains(&name);
        check_supported(kind, name, general_names).or_else(|_| check_supported(kind, name, date_names))
    }

    /// Reads the content of a `{% %}` tag. `open_blocks` counts the `if` and `for` blocks that are open.
    fn rewrite_statement(&mut self, open_blocks: &mut usize) -> RewriteResult {
        let keywords = [
            "if", "elif", "else", "endif", "for", "break", "continue", "endfor", "set",
        ];
        let keyword = check_supported("statement", self.expect_word()?, &keywords)?;
        self.uses.collections |= matches!(keyword, "break" | "continue");

        if let (
            "set",
            [
                Token::Word(namespace),
                Token::Punct("."),
                Token::Word(name),
                Token::Punct("="),
                rest @ ..,
            ],
        ) = (keyword, self.rest)
        {
            self.rest = rest;
            return Ok(format!(
                "set {namespace}.{name} = ({})|_paid|_copied",
                self.rewrite_expression()?
            ));
        }

        match keyword {
            "if" | "for" if *open_blocks == NESTING_DEPTH_MAX => bail!("blocks are nested too deeply"),
            "if" | "for" => *open_blocks += 1,
            "endif" | "endfor" => *open_blocks = open_blocks.saturating_sub(1),
            _ => {}
        }

        match keyword {
            "if" | "elif" => Ok(format!("{keyword} {}", self.rewrite_expression()?)),
            "for" | "set" => {
                let mut names = vec![self.expect_word()?];
                while self.eat(",") {
                    names.push(self.expect_word()?);
                }
                let separator = if keyword == "for" { "in" } else { "=" };
                if !self.eat(separator) {
                    return Err(self.unexpected_token());
                }
                Ok(format!(
                    "{keyword} {} {separator} {}",
                    names.join(", "),
                    self.rewrite_expression()?
                ))
            }
            _ => Ok(keyword.to_owned()),
        }
    }

    /// Reads operands and the binary operators between them.
    fn rewrite_expression(&mut self) -> RewriteResult {
        let mut output = String::new();
        let mut operator_before = "";
        // The engine cannot add dates, so in a template with dates each sum becomes a call of `_sum`. That call would
        // start at the offset `sum_start` in `output`, and `is_summing` is true while its arguments are written.
        let mut sum_start = 0;
        let mut is_summing = false;

        loop {
            while self.eat("not") {
                output.push_str("not ");
            }
            if !ARITHMETIC_OPERATORS.contains(&operator_before) {
                sum_start = output.len();
            }

            let operand = self.rewrite_operand()?;
            let token_after = self.peek();
            output.push_str(&operand);

            if operator_before == "*" || token_after == "*" {
                if operand.starts_with('[') && operand.ends_with("]|_paid") {
                    bail!("lists cannot be multiplied");
                }
                output.push_str("|_factor");
            }
            if operator_before.starts_with(['<', '>']) || token_after.starts_with(['<', '>']) {
                output.push_str("|_ordered");
            }

            if self.uses.dates && matches!(token_after, "+" | "-") {
                operator_before = self.advance();
                is_summing = true;
                output.extend([", '", operator_before, "', "]);
                continue;
            }
            if is_summing && !ARITHMETIC_OPERATORS.contains(&token_after) {
                is_summing = false;
                output.insert_str(sum_start, "_sum(");
                output.push_str(")|_paid");
            }

            if matches!(self.rest, [Token::Word("not"), Token::Word("in"), ..]) {
                output.extend([" ", self.advance()]);
            } else if !BINARY_OPERATORS.contains(&token_after) {
                return Ok(output);
            }
            operator_before = self.advance();
            output.extend([" ", operator_before, " "]);
        }
    }

    /// Reads a value with its signs, subscripts, filters and tests.
    fn rewrite_operand(&mut self) -> RewriteResult {
        if let [Token::Quoted(pattern), Token::Punct("%"), rest @ ..] = self.rest {
            self.rest = rest;
            return Ok(format!("{pattern}|_percent({})", self.rewrite_operand()?));
        }

        let mut output = String::new();
        while matches!(self.peek(), "-" | "+") {
            output.push_str(self.advance());
        }

        let tokens = self.rest;
        output += &self.rewrite_primary()?;
        let is_literal = matches!(
            tokens[..tokens.len() - self.rest.len()],
            [Token::Number(_) | Token::Quoted(_)]
        );
        if !is_literal {
            output.push_str("|_paid");
        }

        loop {
            if self.eat("|") {
                let filter = self.expect_word()?;
                self.check_callable("filter", filter, FILTERS, dates::FILTERS)?;
                let arguments = if self.peek() == "(" {
                    self.rewrite_brackets()?
                } else {
                    String::new()
                };
                output.extend(["|", filter, &arguments, "|_paid"]);
            } else if self.eat("is") {
                output += &self.rewrite_test()?;
            } else {
                return Ok(output);
            }
        }
    }

    /// Reads the Jinja test that follows `is`, with its arguments.
    fn rewrite_test(&mut self) -> RewriteResult {
        let not = if self.eat("not") { "not " } else { "" };
        let test = check_supported("test", self.expect_word()?, TESTS)?;
        let arguments = match self.rest {
            [Token::Punct("("), ..] => self.rewrite_brackets()?,
            [Token::Word(word), ..] if BINARY_OPERATORS.contains(word) || *word == "is" => "()".to_owned(),
            [
                Token::Word(_) | Token::Number(_) | Token::Quoted(_) | Token::Punct("[" | "{"),
                ..,
            ] => {
                format!("({}|_paid)", self.rewrite_primary()?)
            }
            _ => "()".to_owned(),
        };

        Ok(format!(" is {not}{test}{arguments}"))
    }

    /// Reads a literal, name, call or bracket, with its attributes, methods and subscripts.
    fn rewrite_primary(&mut self) -> RewriteResult {
        let mut output = match self.rest {
            [Token::Word(word), ..] if BINARY_OPERATORS.contains(word) || *word == "not" => {
                return Err(self.unexpected_token());
            }
            // Zigbee2MQTT writes `dict.from_keys(pairs)` for `dict(pairs)`, which is what it happens to mean in Python.
            [
                Token::Word("dict"),
                Token::Punct("."),
                Token::Word("from_keys"),
                Token::Punct("("),
                ..,
            ] => {
                self.rest = &self.rest[3..];
                self.uses.collections = true;
                "_pairs".to_owned() + &self.rewrite_brackets()?
            }
            [Token::Word(name), Token::Punct("("), ..] => {
                if collections::FUNCTIONS.contains(name) {
                    self.uses.collections = true;
                } else {
                    self.check_callable("function", name, FUNCTIONS, dates::FUNCTIONS)?;
                }
                self.advance().to_owned() + &self.rewrite_brackets()?
            }
            [Token::Word(_) | Token::Number(_) | Token::Quoted(_), ..] => self.advance().to_owned(),
            [Token::Punct("(" | "[" | "{"), ..] => self.rewrite_brackets()?,
            _ => return Err(self.unexpected_token()),
        };

        loop {
            match self.rest {
                [Token::Punct("."), Token::Word(name), rest @ ..] => {
                    self.rest = rest;
                    output.extend([".", name]);
                    if self.peek() == "(" {
                        self.check_callable("method", name, METHODS, dates::METHODS)?;
                        output += &self.rewrite_brackets()?;
                    }
                }
                [Token::Punct("["), Token::Quoted(_), Token::Punct("]"), ..] => output += &self.rewrite_brackets()?,
                // Indexing a text takes as long as reading it, so the indexed value is charged for.
                [Token::Punct("["), ..] => output = format!("({output}|_paid){}", self.rewrite_brackets()?),
                [Token::Punct("."), Token::Number(index), rest @ ..] => {
                    self.rest = rest;
                    output = format!("({output}|_paid)[{index}]");
                }
                _ => return Ok(output),
            }
        }
    }

    /// Reads arguments, a subscript, a list, a tuple or a dictionary. The engine checks the separators.
    fn rewrite_brackets(&mut self) -> RewriteResult {
        let mut output = self.advance().to_owned();
        loop {
            match self.rest {
                [Token::Punct(")" | "]" | "}"), ..] => return Ok(output + self.advance()),
                [Token::Punct("," | ":"), ..] => output.push_str(self.advance()),
                [Token::Word(_), Token::Punct("="), ..] => output.extend([self.advance(), self.advance()]),
                _ => {
                    output += &self.rewrite_expression()?;
                    if !matches!(self.peek(), "," | ":" | ")" | "]" | "}") {
                        return Err(self.unexpected_token());
                    }
                }
            }
        }
    }
}
