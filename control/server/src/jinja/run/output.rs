//! Collects what a template, a macro or a block prints.

use crate::jinja::fault::{Result, fail};
use crate::jinja::python;
use crate::jinja::value::Value;

/// The largest size of a rendered text, in bytes.
const TEXT_BYTES_MAX: usize = 4 << 20;

/// As in Ansible, a single printed value keeps its type, and `None` prints nothing.
#[derive(Default)]
pub(super) enum Output {
    #[default]
    Empty,
    Single(Value),
    Text(String),
}

impl Output {
    pub(super) fn push(&mut self, value: Value) -> Result<()> {
        match (&self, value) {
            (_, Value::None) => Ok(()),
            (
                Self::Empty,
                value @ (Value::Bool(_) | Value::Integer(_) | Value::Float(_) | Value::List(_) | Value::Map(_)),
            ) => {
                *self = Self::Single(value);
                Ok(())
            }
            (_, value) => self.push_text(&python::printed(&value)?),
        }
    }

    pub(super) fn push_text(&mut self, text: &str) -> Result<()> {
        let mut whole = match std::mem::take(self) {
            Self::Empty => String::new(),
            Self::Single(value) => python::printed(&value)?.into_owned(),
            Self::Text(before) => before,
        };
        if whole.len() + text.len() > TEXT_BYTES_MAX {
            fail!(
                "the template renders more than {} MiB: shorten it",
                TEXT_BYTES_MAX >> 20
            );
        }
        whole += text;
        *self = Self::Text(whole);
        Ok(())
    }

    pub(super) fn finish(self) -> Value {
        match self {
            Self::Empty => Value::None,
            Self::Single(value) => value,
            Self::Text(text) => text.into(),
        }
    }
}
