//! Evaluates the methods that change a list or mapping, as in `{% set _ = names.append(host) %}`.
//!
//! In Python, all names of a list see such a change. Here a list can change only while it has one name, so the result
//! is the same, and no value can contain itself.

use std::rc::Rc;
use std::sync::Arc;

use minijinja::machinery::ast::{self, Expr};

use super::Run;
use super::scope::{Object, Scope};
use crate::jinja::arguments::Arguments;
use crate::jinja::fault::{Fault, Result, fail};
use crate::jinja::methods;
use crate::jinja::value::{Entries, Extent, Value};

pub(super) const MUTATING_METHODS: [&str; 9] = [
    "append",
    "extend",
    "insert",
    "pop",
    "remove",
    "reverse",
    "setdefault",
    "sort",
    "update",
];

impl<'a> Run<'a> {
    pub(super) fn mutate(
        &mut self,
        method: &'a ast::GetAttr<'a>,
        arguments: Arguments,
        scope: &Rc<Scope<'a>>,
    ) -> Result<Value> {
        let mut keys = Vec::new();
        let name = self.path_to(&method.expr, &mut keys, scope)?;
        let added = Value::list(arguments.values().cloned().collect());
        self.allocate(added.extent().size())?;
        // The changed value and all around it grow by at most the arguments. Holding those would make them shared.
        let growth = added.extent();
        drop(added);
        let change = |value: &mut Value, keys: &[Value]| change_at(value, keys, growth, method.name, arguments);

        match (
            scope.get(name).filter(|value| matches!(value, Value::Object(_))),
            keys.split_first(),
        ) {
            (Some(Value::Object(id)), Some((field, keys))) if let Object::Namespace(fields) = &mut self.objects[id] => {
                change(fields.get_mut(field).ok_or_else(missing)?, keys)
            }
            _ => scope
                .with_name(name, |value| change(value, &keys))
                .unwrap_or_else(|| Err(shared())),
        }
    }

    /// Returns the name with which an expression such as `a.b[c]` begins, and appends the keys that follow.
    fn path_to(&mut self, place: &'a Expr<'a>, keys: &mut Vec<Value>, scope: &Rc<Scope<'a>>) -> Result<&'a str> {
        let (container, key) = match place {
            Expr::Var(name) => return Ok(name.id),
            Expr::GetAttr(access) => (&access.expr, access.name.into()),
            Expr::GetItem(access) => (&access.expr, self.evaluate(&access.subscript_expr, scope)?),
            Expr::Call(call)
                if let Expr::GetAttr(method) = &call.expr
                    && method.name == "setdefault" =>
            {
                let arguments = self.arguments(&call.args, scope)?;
                let key = arguments.positional.first().cloned().unwrap_or(Value::None);
                self.nested(|run| run.mutate(method, arguments, scope))?;
                (&method.expr, key)
            }
            _ => fail!("only a list or mapping with a name can be changed: `set` it first"),
        };
        let name = self.nested(|run| run.path_to(container, keys, scope))?;
        keys.push(key);
        Ok(name)
    }
}

/// Calls a method on the part of `value` to which `keys` lead. `growth` is the extent of the list of its arguments.
fn change_at(value: &mut Value, keys: &[Value], growth: Extent, method: &str, arguments: Arguments) -> Result<Value> {
    match value {
        Value::List(list) => {
            let list = Arc::get_mut(list).ok_or_else(shared)?;
            list.extent = list.extent.grown(growth, keys.len())?;
            let Some((key, rest)) = keys.split_first() else {
                return change_list(&mut list.items, method, &arguments);
            };
            let index = position(key.as_integer()?, list.items.len())?;
            change_at(&mut list.items[index], rest, growth, method, arguments)
        }
        Value::Map(map) => {
            let map = Arc::get_mut(map).ok_or_else(shared)?;
            map.extent = map.extent.grown(growth, keys.len())?;
            let Some((key, rest)) = keys.split_first() else {
                return change_mapping(&mut map.entries, method, arguments);
            };
            change_at(
                map.entries.get_mut(key).ok_or_else(missing)?,
                rest,
                growth,
                method,
                arguments,
            )
        }
        other => Err(other.mismatch("a list or a mapping")),
    }
}

fn change_list(items: &mut Vec<Value>, method: &str, arguments: &Arguments) -> Result<Value> {
    arguments
        .values()
        .find(|value| matches!(value, Value::Fault(_)))
        .map(Value::check_defined)
        .transpose()?;
    match (method, arguments.positional.as_slice(), arguments.named.is_empty()) {
        ("append", [item], true) => items.push(item.clone()),
        ("extend", [more], true) => items.extend_from_slice(&more.items()?),
        ("insert", [index, item], true) => {
            let (index, length) = (index.as_integer()?, items.len() as i64);
            items.insert(
                if index < 0 { index + length } else { index }.clamp(0, length) as usize,
                item.clone(),
            );
        }
        ("pop", [], true) => return items.pop().ok_or_else(missing),
        ("pop", [index], true) => return Ok(items.remove(position(index.as_integer()?, items.len())?)),
        ("remove", [item], true) => _ = items.remove(items.iter().position(|own| own == item).ok_or_else(missing)?),
        ("reverse", [], true) => items.reverse(),
        ("sort", [], true) => *items = methods::sorted_by_key(items, items, false)?,
        _ => {
            return Err(Fault::unsupported(format_args!(
                "`{method}` on a list with these arguments"
            )));
        }
    }
    Ok(Value::None)
}

fn change_mapping(entries: &mut Entries, method: &str, arguments: Arguments) -> Result<Value> {
    if method == "update" {
        entries.extend(methods::entries_of(arguments)?);
        return Ok(Value::None);
    }

    let [key, default] = arguments.bind(["key", "default"])?;
    let key = key.required()?.check_defined()?;
    match method {
        "pop" => entries.shift_remove(key).or(default.value).ok_or_else(missing),
        "setdefault" => Ok(entries
            .entry(key.clone())
            .or_insert(default.value.unwrap_or(Value::None))
            .clone()),
        _ => Err(Fault::unsupported(format_args!("`{method}` on a mapping"))),
    }
}

fn position(index: i64, length: usize) -> Result<usize> {
    let from_start = usize::try_from(if index < 0 { index + length as i64 } else { index });
    from_start.ok().filter(|index| *index < length).ok_or_else(missing)
}

fn missing() -> Fault {
    Fault::invalid("there is no such item")
}

fn shared() -> Fault {
    Fault::invalid("this value has another name too, so it cannot be changed: `set` a name to its `.copy()` first")
}
