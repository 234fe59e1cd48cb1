//! Parses a template with Ansible's settings, which a first line `#jinja2: NAME: VALUE, …` can change.

use std::borrow::Cow;

use minijinja::machinery::ast::{Expr, Stmt};
use minijinja::machinery::{self, Span, Token};
use minijinja::syntax::SyntaxConfig;

use super::fault::{Fault, Result, fail};
use super::python;

const HEADER_START: &str = "#jinja2:";

/// The largest number of operators in one tag, and of `elif` in one template. Each adds a level to the syntax tree,
/// which is built and dropped by recursion.
const CHAIN_LENGTH_MAX: usize = 500;

self_cell::self_cell!(
    struct SyntaxTree {
        owner: String,
        #[covariant]
        dependent: Stmt,
    }
);

/// A parsed file, or a parsed text in a variable.
pub(super) struct Template {
    /// The path of the file, or `None` for a variable.
    pub(super) path: Option<String>,
    tree: SyntaxTree,
    /// The number of lines before the parsed text, which is 1 after a header.
    skipped_lines: usize,
    syntax: SyntaxConfig,
    /// What the ends of lines become.
    newline: String,
    /// The number of line ends with which the source ends. Ansible gives the result at least as many.
    pub(super) final_newlines: usize,
}

impl Template {
    /// Parses a file with the settings of `header`, which is its own, or that of the file that includes it.
    pub(super) fn of_file(path: &str, source: &str, header: &str) -> Result<Self> {
        Self::parse(Some(path), source, header)
    }

    pub(super) fn of_variable(source: &str) -> Result<Self> {
        Self::parse(None, source, split_header(source).0)
    }

    fn parse(path: Option<&str>, source: &str, header: &str) -> Result<Self> {
        let (own_header, body) = split_header(source);
        let skipped_lines = usize::from(!own_header.is_empty());
        let at_start = |fault: Fault| fault.at(|| (place(path, 1), ""));
        let (syntax, newline) = parse_header(header).map_err(at_start)?;

        let text = body.replace("\r\n", "\n").replace('\r', "\n");
        check_chains(&text, &syntax).map_err(at_start)?;
        let tree = SyntaxTree::try_new(text, |text| {
            machinery::parse(text, "", syntax.clone()).map_err(|error| {
                let expression = error.range().and_then(|range| text.get(range));
                let place = place(path, error.line().unwrap_or(1) + skipped_lines);
                Fault::syntax(&error, &place, expression.unwrap_or_default())
            })
        })?;

        Ok(Self {
            path: path.map(str::to_owned),
            tree,
            skipped_lines,
            syntax,
            newline,
            final_newlines: count_final_newlines(source),
        })
    }

    pub(super) fn statements(&self) -> &[Stmt<'_>] {
        match self.tree.borrow_dependent() {
            Stmt::Template(template) => &template.children,
            other => std::slice::from_ref(other),
        }
    }

    pub(super) fn mentions(&self, word: &str) -> bool {
        self.tree.borrow_owner().contains(word)
    }

    pub(super) fn source_of(&self, span: Span) -> &str {
        let range = span.start_offset as usize..span.end_offset as usize;
        self.tree.borrow_owner().get(range).unwrap_or_default()
    }

    /// Returns the file and the line of an expression, and its text.
    pub(super) fn locate(&self, expression: &Expr<'_>) -> (String, &str) {
        let span = Span {
            start_offset: start_of(expression),
            ..expression.span()
        };
        self.locate_span(span)
    }

    pub(super) fn locate_span(&self, span: Span) -> (String, &str) {
        let line = usize::from(span.start_line) + self.skipped_lines;
        (place(self.path.as_deref(), line), self.source_of(span))
    }

    /// Returns the text of a string literal with backslashes, for which MiniJinja has other rules than Python. Several
    /// literals in a row are one.
    pub(super) fn escaped_literal(&self, span: Span) -> Result<String> {
        // In a variable, Ansible leaves the backslashes within `{{ }}` alone, since YAML has already had its turn.
        let before = self.source_of(Span {
            start_offset: 0,
            end_offset: span.start_offset,
            ..span
        });
        let is_verbatim = self.path.is_none() && before.rfind("{{") > before.rfind("{%");

        let source = self.source_of(span);
        let is_expression = true;
        let mut text = String::new();
        for (_, part) in
            machinery::tokenize(source, is_expression, SyntaxConfig::default()).map_while(std::result::Result::ok)
        {
            let inside = &source[part.start_offset as usize + 1..part.end_offset as usize - 1];
            text += &if is_verbatim {
                inside.to_owned()
            } else {
                python::unescape(inside)?
            };
        }
        Ok(text)
    }

    /// Returns what a piece of the source between tags prints.
    pub(super) fn plain_text<'a>(&'a self, mut text: &'a str) -> Cow<'a, str> {
        // MiniJinja trims the line end after `{% raw %}`, which Jinja keeps.
        let source = self.tree.borrow_owner();
        if let Some(range) = source.substr_range(text)
            && let Some(tag) = source[..range.start].strip_suffix('\n')
            && let Some(inside) = tag.strip_suffix(self.syntax.block_delimiters().1)
            && let Some(before) = inside.trim_end().strip_suffix("raw")
            && before
                .trim_end()
                .trim_end_matches(['-', '+'])
                .ends_with(self.syntax.block_delimiters().0)
        {
            text = &source[tag.len()..range.end];
        }

        match self.newline.as_str() {
            "\n" => text.into(),
            newline => text.replace('\n', newline).into(),
        }
    }
}

/// Splits a source into its header, which is empty if there is none, and the rest.
pub(super) fn split_header(source: &str) -> (&str, &str) {
    match source.split_once('\n') {
        Some(parts) if source.starts_with(HEADER_START) => parts,
        _ => ("", source),
    }
}

pub(super) fn count_final_newlines(text: &str) -> usize {
    text.len() - text.trim_end_matches('\n').len()
}

/// Returns the file and the line. A variable has neither.
fn place(path: Option<&str>, line: usize) -> String {
    path.map_or_default(|path| format!("{path}:{line}"))
}

/// Returns the offset of an expression's first operand. The parser's span of `a.b | c` covers only `c`.
fn start_of(mut expression: &Expr<'_>) -> u32 {
    loop {
        expression = match expression {
            Expr::Slice(node) => &node.expr,
            Expr::BinOp(node) => &node.left,
            Expr::Compare(node) => &node.expr,
            Expr::IfExpr(node) => &node.true_expr,
            Expr::Test(node) => &node.expr,
            Expr::GetAttr(node) => &node.expr,
            Expr::GetItem(node) => &node.expr,
            Expr::Call(node) => &node.expr,
            Expr::Filter(node) if let Some(input) = &node.expr => input,
            _ => return expression.span().start_offset,
        };
    }
}

/// Returns the syntax and the line end that a header asks for.
fn parse_header(header: &str) -> Result<(SyntaxConfig, String)> {
    let mut syntax = SyntaxConfig::builder();
    syntax.trim_blocks(true);
    let mut newline = "\n".to_owned();
    let mut delimiters = ["{%", "%}", "{{", "}}", "{#", "#}"].map(str::to_owned);

    for setting in header
        .strip_prefix(HEADER_START)
        .into_iter()
        .flat_map(|rest| rest.split(','))
    {
        let (name, value) = setting.split_once(':').unwrap_or((setting, ""));
        let (name, value) = (name.trim(), value.trim());
        let flag = || match value {
            "True" | "False" => Ok(value == "True"),
            _ => fail!("`{name}` in the line {HEADER_START} must be True or False, without quotes"),
        };
        let text = || {
            let inside = |quote| value.strip_prefix(quote)?.strip_suffix(quote);
            let unquoted = inside('"').or_else(|| inside('\''));
            unquoted.map_or_else(
                || fail!("`{name}` in the line {HEADER_START} needs quotes"),
                python::unescape,
            )
        };

        match name {
            "trim_blocks" => _ = syntax.trim_blocks(flag()?),
            "lstrip_blocks" => _ = syntax.lstrip_blocks(flag()?),
            "keep_trailing_newline" => _ = syntax.keep_trailing_newline(flag()?),
            "line_statement_prefix" => _ = syntax.line_statement_prefix(text()?),
            "newline_sequence" => newline = text()?,
            "block_start_string" => delimiters[0] = text()?,
            "block_end_string" => delimiters[1] = text()?,
            "variable_start_string" => delimiters[2] = text()?,
            "variable_end_string" => delimiters[3] = text()?,
            "comment_start_string" => delimiters[4] = text()?,
            "comment_end_string" => delimiters[5] = text()?,
            _ => return Err(Fault::unsupported(format_args!("`{name}` in the line {HEADER_START}"))),
        }
    }
    if !["\n", "\r\n", "\r"].contains(&newline.as_str()) {
        fail!(r"`newline_sequence` must be '\n', '\r\n' or '\r'");
    }

    let [
        block_start,
        block_end,
        variable_start,
        variable_end,
        comment_start,
        comment_end,
    ] = delimiters;
    let syntax = syntax
        .block_delimiters(block_start, block_end)
        .variable_delimiters(variable_start, variable_end)
        .comment_delimiters(comment_start, comment_end)
        .build();
    let syntax = syntax.map_err(|_| Fault::invalid("the delimiters must differ from each other, and not be empty"))?;
    Ok((syntax, newline))
}

fn check_chains(text: &str, syntax: &SyntaxConfig) -> Result<()> {
    let (mut operators, mut branches) = (0, 0);
    let is_expression = false;
    // The parser reports the tokens that are invalid.
    for (token, _) in machinery::tokenize(text, is_expression, syntax.clone()).map_while(std::result::Result::ok) {
        match token {
            Token::BlockStart | Token::VariableStart => operators = 0,
            Token::Ident("elif") => branches += 1,
            Token::Str(_) | Token::String(_) | Token::Int(_) | Token::Comma | Token::Colon => {}
            _ => operators += 1,
        }
        if operators.max(branches) > CHAIN_LENGTH_MAX {
            fail!("a tag has more than {CHAIN_LENGTH_MAX} names and operators, or there are as many `elif`: split it");
        }
    }
    Ok(())
}
