//! The filters that change and lay out texts and paths.

use super::PureFilter;
use crate::jinja::arguments::{Arguments, Parameter};
use crate::jinja::fault::{Result, fail};
use crate::jinja::value::{Value, check_size};
use crate::jinja::{formats, methods, python};

pub(super) fn find(name: &str) -> Option<PureFilter> {
    Some(match name {
        "string" | "safe" => |input, arguments| plain(input, arguments, str::to_owned),
        "lower" => |input, arguments| plain(input, arguments, str::to_lowercase),
        "upper" => |input, arguments| plain(input, arguments, str::to_uppercase),
        "capitalize" => |input, arguments| plain(input, arguments, methods::capitalize),
        "title" => |input, arguments| plain(input, arguments, title),
        "trim" => |input, arguments| methods::of_text(&python::str(input)?, "strip", arguments),
        "replace" => replace,
        "split" => |input, arguments| methods::of_text(input.as_text()?, "split", arguments),
        "center" => center,
        "format" => format,
        "indent" => indent,
        "comment" => comment,
        "basename" => |input, arguments| plain(input, arguments, |path| split_path(path).1.to_owned()),
        "dirname" => |input, arguments| plain(input, arguments, dirname),
        "splitext" => |input, arguments| arguments.bind([]).and(input.as_text()).map(split_extension),
        "path_join" => |input, arguments| arguments.bind([]).and_then(|[]| join_paths(input)),
        "type_debug" => |input, arguments| arguments.bind([]).map(|[]| input.type_name().into()),
        _ => return None,
    })
}

/// Applies a filter without arguments to the input as a text.
pub(super) fn plain(input: &Value, arguments: Arguments, change: impl Fn(&str) -> String) -> Result<Value> {
    arguments.bind([])?;
    Ok(change(&python::str(input)?).into())
}

/// Unlike Python's method, the filter begins no word after an apostrophe, a digit or an underscore.
fn title(text: &str) -> String {
    let ends_word = |character: char| character.is_whitespace() || "-({[<".contains(character);
    text.split_inclusive(ends_word).map(methods::capitalize).collect()
}

fn replace(input: &Value, arguments: Arguments) -> Result<Value> {
    let [old, new, count] = arguments.bind(["old", "new", "count"])?;
    let (old, new) = (python::str(old.required()?)?, python::str(new.required()?)?);
    python::replace(&python::str(input)?, &old, &new, count.limit()?).map(Value::from)
}

fn center(input: &Value, arguments: Arguments) -> Result<Value> {
    let width = Value::Integer(arguments.bind(["width"])?[0].integer_or(80)?);
    methods::of_text(
        &python::str(input)?,
        "center",
        Arguments { positional: vec![width], named: Vec::new() },
    )
}

fn format(input: &Value, arguments: Arguments) -> Result<Value> {
    let values = match (arguments.positional.is_empty(), arguments.named.is_empty()) {
        (_, true) => Value::tuple(arguments.positional),
        (true, false) => Value::map(methods::entries_of(arguments)?),
        (false, false) => fail!("`format` takes its values either all with names or all without"),
    };
    formats::percent(&python::str(input)?, &values)
}

fn indent(input: &Value, arguments: Arguments) -> Result<Value> {
    let [width, first, blank] = arguments.bind(["width", "first", "blank"])?;
    let margin = match width.given() {
        Some(Value::Text(margin)) => margin.to_string(),
        _ => python::repeat(" ", width.integer_or(4)?)?,
    };
    let (indents_first, indents_blank) = (first.flag_or(false)?, blank.flag_or(false)?);

    // With this line end, a text that already ends with one gets an empty last line, and so keeps its end.
    let text = format!("{}\n", input.as_text()?);
    check_size(python::lines(&text).count().saturating_mul(margin.len()))?;
    let mut indented = String::new();
    for (index, (line, _)) in python::lines(&text).enumerate() {
        let has_margin = if index == 0 {
            indents_first
        } else {
            indents_blank || !line.is_empty()
        };
        indented.extend([
            if index == 0 { "" } else { "\n" },
            if has_margin { &margin } else { "" },
            line,
        ]);
    }
    Ok(indented.into())
}

fn comment(input: &Value, arguments: Arguments) -> Result<Value> {
    let [
        style,
        decoration,
        beginning,
        end,
        prefix,
        prefix_count,
        postfix,
        postfix_count,
    ] = arguments.bind([
        "style",
        "decoration",
        "beginning",
        "end",
        "prefix",
        "prefix_count",
        "postfix",
        "postfix_count",
    ])?;
    let (opening, mark, closing) = match style.text_or("plain")? {
        "plain" => ("", "# ", ""),
        "erlang" => ("", "% ", ""),
        "c" => ("", "// ", ""),
        "cblock" => ("/*", " * ", " */"),
        "xml" => ("<!--", " - ", "-->"),
        _ => fail!("the style must be plain, erlang, c, cblock or xml"),
    };
    let mark = decoration.text_or(mark)?;
    let bare_mark = mark.trim_end();
    let repeated = |text: String, count: &Parameter| python::repeat(&text, count.integer_or(1)?);

    let body = format!(
        "{mark}{}",
        python::replace(input.as_text()?, "\n", &format!("\n{mark}"), usize::MAX)?
    );
    let before = match prefix.text_or(bare_mark)? {
        line @ ("" | "\n") => line.to_owned(),
        line => format!("{line}\n"),
    };
    let framed = [
        repeated(before, &prefix_count)?,
        body.replace(&format!("{mark}\n"), &format!("{bare_mark}\n")),
        repeated(format!("\n{}", postfix.text_or(bare_mark)?), &postfix_count)?,
    ];

    let (opening, closing) = (beginning.text_or(opening)?, end.text_or(closing)?);
    let line_end = |line: &str| if line.is_empty() { "" } else { "\n" };
    Ok(
        [opening, line_end(opening), &framed.concat(), line_end(closing), closing]
            .concat()
            .into(),
    )
}

/// Splits a path after its last slash.
fn split_path(path: &str) -> (&str, &str) {
    path.split_at(path.rfind('/').map_or(0, |slash| slash + 1))
}

fn dirname(path: &str) -> String {
    let (folder, _) = split_path(path);
    Some(folder.trim_end_matches('/'))
        .filter(|trimmed| !trimmed.is_empty())
        .unwrap_or(folder)
        .to_owned()
}

fn split_extension(path: &str) -> Value {
    let name = split_path(path).1.trim_start_matches('.');
    let (stem, extension) = path.split_at(path.len() - name.rfind('.').map_or(0, |dot| name.len() - dot));
    Value::tuple(vec![stem.into(), extension.into()])
}

fn join_paths(input: &Value) -> Result<Value> {
    let Value::List(parts) = input else {
        return input.as_text().map(Value::from);
    };
    let mut path = String::new();
    for part in &parts.items {
        let part = part.as_text()?;
        if part.starts_with('/') {
            path.clear();
        } else if !path.is_empty() && !path.ends_with('/') {
            path.push('/');
        }
        path += part;
    }
    Ok(path.into())
}
