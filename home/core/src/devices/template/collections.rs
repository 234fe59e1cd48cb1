//! Supports the namespaces and key-value pairs with which device templates build collections in loops.
//!
//! Names that start with an underscore are internal: the `guard` module inserts them when it rewrites a template.

use std::collections::BTreeMap;

use minijinja::value::ValueKind;
use minijinja::{Environment, Error, Value};

use super::filters::FilterResult;

/// The functions for collections that a template may call.
pub(super) const FUNCTIONS: &[&str] = &["namespace", "zip"];

pub(super) fn register(environment: &mut Environment<'static>) {
    environment.add_filter("_copied", deep_copy);
    environment.add_function("zip", |left: &Value, right: &Value| -> FilterResult {
        let pairs = left
            .try_iter()?
            .zip(right.try_iter()?)
            .map(|(left, right)| Value::from(vec![left, right]));
        Ok(Value::from(pairs.collect::<Vec<_>>()))
    });
    environment.add_function("_pairs", |pairs: &Value| {
        collect_map(
            pairs
                .try_iter()?
                .map(|pair| Ok((pair.get_item_by_index(0)?, pair.get_item_by_index(1)?))),
        )
    });
}

/// Collects key-value pairs into a map.
fn collect_map(pairs: impl Iterator<Item = Result<(Value, Value), Error>>) -> FilterResult {
    pairs.collect::<Result<BTreeMap<_, _>, _>>().map(Value::from)
}

/// Makes a deep copy of a value whose size has already been charged as fuel.
///
/// Values are copied before they are stored in a namespace, because a namespace that held itself would never be freed.
fn deep_copy(value: &Value) -> FilterResult {
    match value.kind() {
        ValueKind::Map => collect_map(
            value
                .try_iter()?
                .map(|key| Ok((deep_copy(&key)?, deep_copy(&value.get_item(&key)?)?))),
        ),
        ValueKind::Seq | ValueKind::Iterable => {
            let items = value
                .try_iter()?
                .map(|item| deep_copy(&item))
                .collect::<Result<Vec<_>, _>>()?;
            Ok(if value.is_tuple() {
                Value::from(minijinja::value::Tuple::from(items))
            } else {
                Value::from(items)
            })
        }
        _ => Ok(value.clone()),
    }
}
