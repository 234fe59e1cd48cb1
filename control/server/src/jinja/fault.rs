//! The errors of templates.

use std::fmt;
use std::sync::Arc;

use anyhow::anyhow;

/// The longest expression that an error quotes, in bytes.
const EXPRESSION_BYTES_MAX: usize = 100;

pub(super) type Result<T> = std::result::Result<T, Fault>;

/// Why an expression has no value. Its message quotes only the template, because a value might derive from a secret.
#[derive(Debug, Clone)]
pub(super) struct Fault(Arc<FaultContent>);

#[derive(Debug, Clone)]
struct FaultContent {
    kind: FaultKind,
    message: String,
    /// Whether the message already says where the fault is.
    is_located: bool,
    /// Whether the fault comes from the template in a variable.
    is_passed_on: bool,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum FaultKind {
    /// The filter `default` and the test `defined` accept it.
    Undefined,
    /// The result of `a if b` when `b` is false. It is undefined, but may be printed, as nothing.
    Blank,
    Invalid,
}

impl Fault {
    pub(super) fn new(kind: FaultKind, message: impl Into<String>) -> Self {
        Self(Arc::new(FaultContent {
            kind,
            message: message.into(),
            is_located: false,
            is_passed_on: false,
        }))
    }

    pub(super) fn invalid(message: impl Into<String>) -> Self {
        Self::new(FaultKind::Invalid, message)
    }

    /// The fault of something that Ansible can do, but this module cannot.
    pub(super) fn unsupported(what: impl fmt::Display) -> Self {
        Self::invalid(format!("{what} is not supported"))
    }

    pub(super) fn syntax(error: &minijinja::Error, place: &str, expression: &str) -> Self {
        Self::invalid(describe(error)).at(|| (place.to_owned(), expression))
    }

    pub(super) fn kind(&self) -> FaultKind {
        self.0.kind
    }

    pub(super) fn is_undefined(&self) -> bool {
        self.0.kind != FaultKind::Invalid
    }

    pub(super) fn is_located(&self) -> bool {
        self.0.is_located
    }

    /// Adds the place and the expression that `locate` returns, unless the fault has them from an inner expression.
    pub(super) fn at<'a>(mut self, locate: impl FnOnce() -> (String, &'a str)) -> Self {
        if !self.0.is_located {
            let (place, expression) = locate();
            let content = Arc::make_mut(&mut self.0);
            let link = if content.is_passed_on { "by way of" } else { "at" };
            content.message = locate_message(&place, &content.message, link, expression);
            content.is_located = true;
        }
        self
    }

    /// Makes the fault of a variable's own template one that gets a second place, where the variable is used.
    pub(super) fn passed_on(mut self) -> Self {
        let content = Arc::make_mut(&mut self.0);
        (content.is_located, content.is_passed_on) = (false, true);
        self
    }
}

impl fmt::Display for Fault {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter.write_str(&self.0.message)
    }
}

/// Returns an error from the enclosing function, as `anyhow::bail!` does.
macro_rules! fail {
    ($($message:tt)*) => {
        return Err($crate::jinja::fault::Fault::invalid(format!($($message)*)))
    };
}
pub(super) use fail;

/// Formats an error of MiniJinja with its file, its line and the offending expression.
pub(crate) fn template_error(error: &minijinja::Error) -> anyhow::Error {
    let place = format!("{}:{}", error.name().unwrap_or("template"), error.line().unwrap_or(1));
    let source = error.template_source().zip(error.range());
    let expression = source.and_then(|(source, range)| source.get(range));
    anyhow!(locate_message(
        &place,
        &describe(error),
        "at",
        expression.unwrap_or_default()
    ))
}

fn describe(error: &minijinja::Error) -> String {
    let detail = error.detail().map_or_default(|detail| format!(": {detail}"));
    format!("{}{detail}", error.kind())
}

fn locate_message(place: &str, message: &str, link: &str, expression: &str) -> String {
    let colon = if place.is_empty() { "" } else { ": " };
    if expression.len() < EXPRESSION_BYTES_MAX && !expression.trim().is_empty() {
        format!("{place}{colon}{message}, {link} `{expression}`")
    } else {
        format!("{place}{colon}{message}")
    }
}
