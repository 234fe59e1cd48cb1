//! The filters that take mappings apart, build them and merge them.

use super::{PureFilter, lists};
use crate::jinja::arguments::Arguments;
use crate::jinja::fault::{Fault, Result, fail};
use crate::jinja::methods;
use crate::jinja::value::{Entries, Value};

pub(super) fn find(name: &str) -> Option<PureFilter> {
    Some(match name {
        "items" => |input, arguments| arguments.bind([]).and(input.as_entries()).map(methods::pairs),
        "dictsort" => sort,
        "dict2items" => to_items,
        "items2dict" => from_items,
        "combine" => combine,
        _ => return None,
    })
}

fn sort(input: &Value, arguments: Arguments) -> Result<Value> {
    let [case_sensitive, by, reverse] = arguments.bind(["case_sensitive", "by", "reverse"])?;
    let entries = input.as_entries()?;
    let mut keys: Vec<Value> = match by.text_or("key")? {
        "key" => entries.keys().cloned().collect(),
        "value" => entries.values().cloned().collect(),
        _ => fail!("`by` must be key or value"),
    };
    if !case_sensitive.flag_or(false)? {
        keys = keys.into_iter().map(lists::ignore_case).collect();
    }
    methods::sorted_by_key(&methods::pairs(entries).items()?, &keys, reverse.flag_or(false)?).map(Value::list)
}

fn field_names(arguments: Arguments) -> Result<[Value; 2]> {
    let [key, value] = arguments.bind(["key_name", "value_name"])?;
    Ok([key.text_or("key")?.into(), value.text_or("value")?.into()])
}

fn to_items(input: &Value, arguments: Arguments) -> Result<Value> {
    let [key_name, value_name] = field_names(arguments)?;
    let item = |(key, value): (&Value, &Value)| {
        Value::map([(key_name.clone(), key.clone()), (value_name.clone(), value.clone())].into())
    };
    Ok(input.as_entries()?.iter().map(item).collect())
}

fn from_items(input: &Value, arguments: Arguments) -> Result<Value> {
    let [key_name, value_name] = field_names(arguments)?;
    let entry = |item: &Value| {
        let fields = item.as_entries()?;
        let entry = fields.get(&key_name).zip(fields.get(&value_name));
        let (key, value) = entry.ok_or_else(|| Fault::invalid("an item lacks the field of the key or of the value"))?;
        Ok((key.check_defined()?.clone(), value.clone()))
    };
    input.items()?.iter().map(entry).collect::<Result<_>>().map(Value::map)
}

fn combine(input: &Value, mut arguments: Arguments) -> Result<Value> {
    let operands = [vec![input.clone()], std::mem::take(&mut arguments.positional)].concat();
    let [recursive, list_merge] = arguments.bind(["recursive", "list_merge"])?;
    let (is_recursive, list_merge) = (recursive.flag_or(false)?, list_merge.text_or("replace")?);
    if !["replace", "keep", "append", "prepend", "append_rp", "prepend_rp"].contains(&list_merge) {
        fail!("`list_merge` must be replace, keep, append, prepend, append_rp or prepend_rp");
    }

    let mut mappings = Vec::new();
    let skips_nulls = true;
    lists::flatten_into(&mut mappings, &operands, 1, skips_nulls)?;
    // Ansible merges from the right, which matters where one operand has a mapping and the next has none.
    let merged = mappings.iter().try_rfold(Entries::new(), |later, earlier| {
        merge(earlier.as_entries()?, &later, is_recursive, list_merge)
    });
    merged.map(Value::map)
}

fn merge(earlier: &Entries, later: &Entries, is_recursive: bool, list_merge: &str) -> Result<Entries> {
    if earlier == later {
        return Ok(later.clone());
    }

    let mut merged = earlier.clone();
    for (key, value) in later {
        let value = match (earlier.get(key), value) {
            (Some(old @ Value::Map(_)), Value::Map(_)) if is_recursive => {
                Value::map(merge(old.as_entries()?, value.as_entries()?, is_recursive, list_merge)?)
            }
            (Some(Value::List(old)), Value::List(new)) => {
                let repeated: indexmap::IndexSet<&Value> =
                    new.items.iter().filter(|_| list_merge.ends_with("_rp")).collect();
                let old = old.items.iter().filter(|item| !repeated.contains(item));
                match list_merge {
                    "keep" => old.cloned().collect(),
                    "append" | "append_rp" => old.chain(&new.items).cloned().collect(),
                    "prepend" | "prepend_rp" => new.items.iter().chain(old).cloned().collect(),
                    _ => value.clone(),
                }
            }
            _ => value.clone(),
        };
        merged.insert(key.clone(), value);
    }
    Ok(merged)
}
