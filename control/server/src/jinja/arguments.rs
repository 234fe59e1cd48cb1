//! The arguments of a call, and their assignment to parameters.

use super::fault::{Fault, Result, fail};
use super::value::Value;

#[derive(Clone, Default)]
pub(super) struct Arguments {
    pub(super) positional: Vec<Value>,
    pub(super) named: Vec<(String, Value)>,
}

/// A parameter, with its argument if it got one.
pub(super) struct Parameter {
    name: &'static str,
    pub(super) value: Option<Value>,
}

impl Arguments {
    /// Assigns the arguments to parameters by position and by name. Any argument that is left over is an error.
    pub(super) fn bind<const N: usize>(mut self, names: [&'static str; N]) -> Result<[Parameter; N]> {
        let mut positional = std::mem::take(&mut self.positional).into_iter();
        let parameters = names.map(|name| match positional.next() {
            None => self.take(name),
            value => Parameter { name, value },
        });

        match (positional.next(), self.named.is_empty(), N) {
            (None, true, _) => Ok(parameters),
            (_, _, 0) => fail!("no arguments are supported here"),
            _ => fail!("only these arguments are supported here: {}", names.join(", ")),
        }
    }

    /// Removes the argument of this name.
    pub(super) fn take(&mut self, name: &'static str) -> Parameter {
        let index = self.named.iter().position(|(given, _)| given == name);
        Parameter {
            name,
            value: index.map(|index| self.named.remove(index).1),
        }
    }

    pub(super) fn values(&self) -> impl Iterator<Item = &Value> {
        self.positional.iter().chain(self.named.iter().map(|(_, value)| value))
    }

    /// Returns the first of `input` and the arguments that is a fault.
    pub(super) fn first_fault<'a>(&'a self, input: &'a Value) -> Option<&'a Value> {
        std::iter::once(input)
            .chain(self.values())
            .find(|value| matches!(value, Value::Fault(_)))
    }
}

impl Parameter {
    pub(super) fn required(&self) -> Result<&Value> {
        let missing = || Fault::invalid(format!("the argument `{}` is missing", self.name));
        self.value.as_ref().ok_or_else(missing)
    }

    /// Returns the argument, unless it is missing or `None`.
    pub(super) fn given(&self) -> Option<&Value> {
        self.value.as_ref().filter(|value| !matches!(value, Value::None))
    }

    pub(super) fn text(&self) -> Result<&str> {
        self.required()?.as_text()
    }

    pub(super) fn text_or<'a>(&'a self, default: &'a str) -> Result<&'a str> {
        self.given().map_or(Ok(default), Value::as_text)
    }

    pub(super) fn integer_or(&self, default: i64) -> Result<i64> {
        self.given().map_or(Ok(default), Value::as_integer)
    }

    pub(super) fn flag_or(&self, default: bool) -> Result<bool> {
        self.value.as_ref().map_or(Ok(default), Value::is_true)
    }

    /// Returns a number of repetitions, of which a missing or negative one means no limit.
    pub(super) fn limit(&self) -> Result<usize> {
        Ok(usize::try_from(self.integer_or(-1)?).unwrap_or(usize::MAX))
    }
}
