//! The filters that choose from lists, transform, order and combine them.

use std::borrow::Cow;
use std::cmp::Ordering;

use indexmap::IndexSet;
use minijinja::machinery::ast::BinOpKind;

use super::RunningFilter;
use crate::jinja::arguments::{Arguments, Parameter};
use crate::jinja::fault::{Result, fail};
use crate::jinja::run::Run;
use crate::jinja::value::{Value, check_size};
use crate::jinja::{methods, operators, predicates, python};

pub(super) fn find(name: &str) -> Option<RunningFilter> {
    Some(match name {
        "length" | "count" => |_, input, arguments| arguments.bind([]).and_then(|[]| length(input)),
        "list" => |_, input, arguments| {
            arguments
                .bind([])
                .and(input.items())
                .map(|items| Value::list(items.into_owned()))
        },
        "first" => |_, input, arguments| {
            arguments
                .bind([])
                .and(input.items())
                .map(|items| or_undefined(items.first()))
        },
        "last" => |_, input, arguments| {
            arguments
                .bind([])
                .and(input.items())
                .map(|items| or_undefined(items.last()))
        },
        "reverse" => |_, input, arguments| arguments.bind([]).and_then(|[]| reverse(input)),
        "join" => join,
        "map" => map,
        "extract" => extract,
        "select" => |run, input, arguments| choose(run, input, None, arguments, true),
        "reject" => |run, input, arguments| choose(run, input, None, arguments, false),
        "selectattr" => {
            |run, input, mut arguments| choose(run, input, Some(&first_of(&mut arguments)?), arguments, true)
        }
        "rejectattr" => {
            |run, input, mut arguments| choose(run, input, Some(&first_of(&mut arguments)?), arguments, false)
        }
        "sort" => sort,
        "unique" => unique,
        "groupby" => group,
        "min" => |run, input, arguments| extreme(run, input, arguments, Ordering::Less),
        "max" => |run, input, arguments| extreme(run, input, arguments, Ordering::Greater),
        "sum" => sum,
        "flatten" => flatten,
        "batch" => batch,
        "zip" => zip,
        "product" => product,
        "union" => |_, input, arguments| of_sets(input, arguments, |a, b| a | b),
        "intersect" => |_, input, arguments| of_sets(input, arguments, |a, b| a & b),
        "difference" => |_, input, arguments| of_sets(input, arguments, |a, b| a - b),
        "symmetric_difference" => |_, input, arguments| of_sets(input, arguments, |a, b| a ^ b),
        _ => return None,
    })
}

fn or_undefined(item: Option<&Value>) -> Value {
    item.cloned().unwrap_or_else(Value::undefined)
}

/// Returns the items of a value. Some filters take `None` and any other false value for an empty list.
fn items_unless_false(input: &Value) -> Result<Cow<'_, [Value]>> {
    if input.is_true()? {
        input.items()
    } else {
        Ok(Cow::default())
    }
}

fn first_of(arguments: &mut Arguments) -> Result<Value> {
    if arguments.positional.is_empty() {
        fail!("the first argument is missing");
    }
    Ok(arguments.positional.remove(0))
}

pub(super) fn ignore_case(value: Value) -> Value {
    match &value {
        Value::Text(text) => text.to_lowercase().into(),
        _ => value,
    }
}

/// Returns what a path such as `addresses.0.ip` leads to in each item. Without a path, that is the item itself.
fn attributes(run: &mut Run<'_>, items: &[Value], path: Option<&Value>) -> Result<Vec<Value>> {
    let key = |part: &str| {
        part.parse::<u32>()
            .map_or_else(|_| part.into(), |index| Value::Integer(index.into()))
    };
    let keys: Vec<Value> = match path {
        Some(Value::Text(path)) => path.split('.').map(key).collect(),
        other => other.cloned().into_iter().collect(),
    };
    let follow = |item: &Value| {
        run.step()?;
        Ok(keys.iter().fold(item.clone(), |value, key| run.item(&value, key)))
    };
    items.iter().map(follow).collect()
}

/// Returns the values by which items are ordered or told apart.
fn keys(run: &mut Run<'_>, items: &[Value], path: Option<&Value>, case_sensitive: &Parameter) -> Result<Vec<Value>> {
    let keeps_case = case_sensitive.flag_or(false)?;
    let mut keys = attributes(run, items, path)?;
    for key in &mut keys {
        key.check_defined()?;
        if !keeps_case {
            *key = run.admit(ignore_case(key.clone()))?;
        }
    }
    Ok(keys)
}

fn length(input: &Value) -> Result<Value> {
    Ok(Value::from(match input {
        Value::Text(text) => text.chars().count(),
        Value::Map(_) => input.as_entries()?.len(),
        _ => input.items()?.len(),
    }))
}

fn reverse(input: &Value) -> Result<Value> {
    Ok(match input {
        Value::Text(text) => text.chars().rev().collect::<String>().into(),
        _ => input.items()?.iter().rev().cloned().collect(),
    })
}

fn join(run: &mut Run<'_>, input: &Value, arguments: Arguments) -> Result<Value> {
    let [separator, attribute] = arguments.bind(["d", "attribute"])?;
    let separator = separator.value.as_ref().map_or(Ok("".into()), python::str)?;
    let items = match attribute.given() {
        None => input.clone(),
        path => attributes(run, &input.items()?, path).and_then(|items| run.admit(Value::list(items)))?,
    };
    python::join(&separator, &items.items()?)
}

fn map(run: &mut Run<'_>, input: &Value, mut arguments: Arguments) -> Result<Value> {
    let items = items_unless_false(input)?;
    if arguments.positional.is_empty() {
        let [attribute, default] = arguments.bind(["attribute", "default"])?;
        let or_default = |value: Value| {
            default
                .given()
                .filter(|_| value.is_undefined())
                .cloned()
                .unwrap_or(value)
        };
        return Ok(attributes(run, &items, Some(attribute.required()?))?
            .into_iter()
            .map(or_default)
            .collect());
    }

    let filter = first_of(&mut arguments)?;
    let apply = |item: &Value| {
        let value = run.nested(|run| super::apply(run, filter.as_text()?, item.clone(), arguments.clone()))?;
        run.admit(value)
    };
    items.iter().map(apply).collect()
}

fn extract(run: &mut Run<'_>, input: &Value, arguments: Arguments) -> Result<Value> {
    let [container, more] = arguments.bind(["container", "morekeys"])?;
    let more = match more.given() {
        Some(Value::List(keys)) => &keys.items[..],
        key => key.map_or_default(std::slice::from_ref),
    };
    let keys = std::iter::once(input).chain(more);
    Ok(keys.fold(container.required()?.clone(), |value, key| run.item(&value, key)))
}

/// Returns the items for which a test on the item, or on its attribute `path`, has the result `wanted`.
fn choose(
    run: &mut Run<'_>,
    input: &Value,
    path: Option<&Value>,
    mut arguments: Arguments,
    wanted: bool,
) -> Result<Value> {
    let items = items_unless_false(input)?;
    let test = first_of(&mut arguments).ok();

    let mut chosen = Vec::new();
    for (item, tested) in items.iter().zip(attributes(run, &items, path)?) {
        run.step()?;
        let holds = match &test {
            Some(test) => predicates::apply(run, test.as_text()?, &tested, arguments.clone())?,
            None => tested.is_true()?,
        };
        if holds == wanted {
            chosen.push(item.clone());
        }
    }
    Ok(Value::list(chosen))
}

fn sort(run: &mut Run<'_>, input: &Value, arguments: Arguments) -> Result<Value> {
    let [reverse, case_sensitive, attribute] = arguments.bind(["reverse", "case_sensitive", "attribute"])?;
    let paths: Vec<Option<Value>> = match attribute.given() {
        Some(Value::Text(paths)) => paths.split(',').map(|path| Some(path.into())).collect(),
        path => vec![path.cloned()],
    };

    // The sort is stable, so the first attribute decides if it is sorted by last.
    let mut items = input.items()?.into_owned();
    for path in paths.iter().rev() {
        let keys = keys(run, &items, path.as_ref(), &case_sensitive)?;
        items = methods::sorted_by_key(&items, &keys, reverse.flag_or(false)?)?;
    }
    Ok(Value::list(items))
}

fn unique(run: &mut Run<'_>, input: &Value, arguments: Arguments) -> Result<Value> {
    let [case_sensitive, attribute] = arguments.bind(["case_sensitive", "attribute"])?;
    let items = input.items()?;
    let mut keys = keys(run, &items, attribute.given(), &case_sensitive)?;
    // Among lists or mappings, Ansible falls back to comparing the items as they are.
    if attribute.given().is_none() && items.iter().any(|item| matches!(item, Value::List(_) | Value::Map(_))) {
        keys = items.to_vec();
    }

    let mut seen = IndexSet::new();
    Ok(items
        .iter()
        .zip(keys)
        .filter_map(|(item, key)| seen.insert(key).then(|| item.clone()))
        .collect())
}

fn group(run: &mut Run<'_>, input: &Value, arguments: Arguments) -> Result<Value> {
    let [attribute, default, case_sensitive] = arguments.bind(["attribute", "default", "case_sensitive"])?;
    let items = input.items()?;
    let mut names = attributes(run, &items, Some(attribute.required()?))?;
    for name in names.iter_mut().filter(|name| name.is_undefined()) {
        *name = default.given().unwrap_or(name).clone();
    }

    let mut groups = indexmap::IndexMap::<Value, (Value, Vec<Value>)>::new();
    for ((key, name), item) in keys(run, &names, None, &case_sensitive)?
        .into_iter()
        .zip(names)
        .zip(items.iter())
    {
        groups.entry(key).or_insert((name, Vec::new())).1.push(item.clone());
    }
    let pair = |(key, (name, members))| (key, Value::tuple(vec![name, Value::list(members)]));
    let (keys, pairs): (Vec<_>, Vec<_>) = groups.into_iter().map(pair).unzip();
    methods::sorted_by_key(&pairs, &keys, false).map(Value::list)
}

/// Returns the first item than which no other is further in the direction `side`.
fn extreme(run: &mut Run<'_>, input: &Value, arguments: Arguments, side: Ordering) -> Result<Value> {
    let [case_sensitive, attribute] = arguments.bind(["case_sensitive", "attribute"])?;
    let items = input.items()?;
    let keys = keys(run, &items, attribute.given(), &case_sensitive)?;

    let mut best = 0;
    for (index, key) in keys.iter().enumerate().skip(1) {
        if key.compare(&keys[best])? == side {
            best = index;
        }
    }
    Ok(or_undefined(items.get(best)))
}

fn sum(run: &mut Run<'_>, input: &Value, arguments: Arguments) -> Result<Value> {
    let [attribute, start] = arguments.bind(["attribute", "start"])?;
    let mut total = start.value.unwrap_or(Value::Integer(0));
    // Python keeps what each addition of floats has rounded off, and adds it at the end (Neumaier's summation).
    let mut lost = 0.0;
    for term in attributes(run, &input.items()?, attribute.given())? {
        let next = operators::binary(BinOpKind::Add, &total, &term).and_then(|next| run.admit(next))?;
        if let (Value::Float(a), Value::Float(b), Value::Float(sum)) = (&total, &term, &next) {
            lost += if a.abs() >= b.abs() {
                (a - sum) + b
            } else {
                (b - sum) + a
            };
        }
        total = next;
    }
    Ok(if let Value::Float(sum) = total {
        Value::Float(sum + lost)
    } else {
        total
    })
}

fn flatten(_: &mut Run<'_>, input: &Value, arguments: Arguments) -> Result<Value> {
    let [levels, skip_nulls] = arguments.bind(["levels", "skip_nulls"])?;
    let mut flat = Vec::new();
    flatten_into(
        &mut flat,
        &input.items()?,
        levels.integer_or(i64::MAX)?,
        skip_nulls.flag_or(true)?,
    )?;
    Ok(Value::list(flat))
}

pub(super) fn flatten_into(flat: &mut Vec<Value>, items: &[Value], levels: i64, skips_nulls: bool) -> Result<()> {
    for item in items {
        match item {
            Value::Fault(fault) => return Err(fault.clone()),
            Value::None if skips_nulls => {}
            Value::Text(text) if skips_nulls && matches!(&**text, "None" | "null") => {}
            Value::List(inner) if levels > 0 => flatten_into(flat, &inner.items, levels - 1, skips_nulls)?,
            _ => flat.push(item.clone()),
        }
    }
    Ok(())
}

fn batch(_: &mut Run<'_>, input: &Value, arguments: Arguments) -> Result<Value> {
    let [length, filler] = arguments.bind(["linecount", "fill_with"])?;
    let Ok(length @ 1..) = usize::try_from(length.required()?.as_integer()?) else {
        fail!("a batch must have at least one item");
    };
    check_size(length.saturating_mul(size_of::<Value>()))?;
    let filled = |batch: &[Value]| {
        batch
            .iter()
            .chain(filler.given().into_iter().cycle())
            .take(length)
            .cloned()
            .collect::<Value>()
    };
    Ok(input.items()?.chunks(length).map(filled).collect())
}

/// Returns the items of the input and of each argument.
fn all_operands(input: &Value, mut arguments: Arguments) -> Result<Vec<Vec<Value>>> {
    let others = std::mem::take(&mut arguments.positional);
    arguments.bind([])?;
    std::iter::once(input)
        .chain(&others)
        .map(|list| Ok(list.items()?.into_owned()))
        .collect()
}

fn zip(_: &mut Run<'_>, input: &Value, arguments: Arguments) -> Result<Value> {
    let lists = all_operands(input, arguments)?;
    let length = lists.iter().map(Vec::len).min().unwrap_or(0);
    Ok((0..length)
        .map(|index| Value::tuple(lists.iter().map(|list| list[index].clone()).collect()))
        .collect())
}

fn product(_: &mut Run<'_>, input: &Value, arguments: Arguments) -> Result<Value> {
    let mut rows = vec![Vec::new()];
    for (list, columns) in all_operands(input, arguments)?.iter().zip(1..) {
        check_size(
            rows.len()
                .saturating_mul(list.len())
                .saturating_mul(columns * size_of::<Value>()),
        )?;
        let extended = rows
            .iter()
            .flat_map(|row| list.iter().map(move |item| [row, std::slice::from_ref(item)].concat()));
        rows = extended.collect();
    }
    Ok(rows.into_iter().map(Value::tuple).collect())
}

/// Combines two lists as sets. The items keep their order, where Ansible's can differ from run to run.
fn of_sets(
    input: &Value,
    arguments: Arguments,
    combine: fn(&IndexSet<Value>, &IndexSet<Value>) -> IndexSet<Value>,
) -> Result<Value> {
    let set = |list: &Value| {
        list.check_defined()?
            .items()
            .map(|items| items.iter().cloned().collect())
    };
    Ok(combine(&set(input)?, &set(arguments.bind(["b"])?[0].required()?)?)
        .into_iter()
        .collect())
}
