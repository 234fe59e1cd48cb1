//! Finds the field of a request that an error message blames.
//!
//! The published functions that check requests return only a text, and [`Refusal`](crate::engine::Refusal) has no place
//! for a field either. So the backticks in these texts are a format, which only this module reads:
//!
//! - In an error of the check of a release or a batch, the first name in backticks is the field that is wrong.
//! - A refusal of a service's draft blames a field only if it begins with it, because it may also quote commands.

/// Returns the field that an error of the check of a release or a batch blames.
#[must_use]
pub fn of_check_error(error: &str) -> Option<&str> {
    error.split('`').nth(1)
}

/// The refusal of a service's draft that blames a field.
#[derive(Debug)]
pub struct FieldRefusal {
    /// The field that is wrong.
    pub field: String,
    /// The message. It still names the field if that is part of its sentence, as in "`on` is missing".
    pub detail: String,
}

impl FieldRefusal {
    /// Parses the text of a refusal. Returns `None` if it blames no field.
    #[must_use]
    pub fn parse(text: &str) -> Option<Self> {
        let (field, _) = text.strip_prefix('`')?.split_once('`')?;
        let detail = text.trim_start_matches(&format!("`{field}`: "));
        Some(Self { field: field.to_owned(), detail: detail.to_owned() })
    }
}
