//! Works out which variables of a host `hearsay host import` adds, changes and removes.

use hearsay_control::model::inventory::Variables;
use serde::Serialize;

/// The names of the variables that change. Their values are never printed, since they can be secret.
#[derive(Debug, Default, Serialize)]
pub(super) struct VariableChange {
    pub(super) added: Vec<String>,
    pub(super) changed: Vec<String>,
    pub(super) removed: Vec<String>,
    /// All variables after the change, if there is one.
    #[serde(skip)]
    pub(super) result: Option<Variables>,
}

impl VariableChange {
    /// Plans to replace the `stored` variables, which are `None` if the server cannot decrypt them.
    ///
    /// `is_listing` is true if `wanted` comes from the JSON of a dynamic inventory, in which every key is a text. A
    /// stored value that differs in nothing else then stays.
    pub(super) fn new(stored: Option<&Variables>, mut wanted: Variables, is_listing: bool) -> Self {
        let mut change = Self::default();
        for (name, value) in &mut wanted {
            match stored.and_then(|stored| stored.get(name)) {
                None => change.added.push(name.clone()),
                Some(old) if old == value => {}
                Some(old) if is_listing && old.with_text_keys() == *value => *value = old.clone(),
                Some(_) => change.changed.push(name.clone()),
            }
        }
        let old_names = stored.into_iter().flat_map(Variables::keys);
        change.removed = old_names.filter(|name| !wanted.contains_key(*name)).cloned().collect();

        if stored != Some(&wanted) {
            change.result = Some(wanted);
        }
        change
    }
}
