//! Chooses the changes of an update that can be undone without breaking a package that was installed since.

use super::manager::Change;

/// A package that must stay as it is, for the sake of another.
#[derive(Debug, PartialEq)]
pub(super) struct Need {
    pub(super) package: String,
    pub(super) reason: String,
}

/// Returns the changes to undo, and the needs that keep the others. `find` returns what undoing some would break.
pub(super) fn choose<'a>(
    name: &str,
    mut undone: Vec<&'a Change>,
    mut find: impl FnMut(&[&Change]) -> Result<Vec<Need>, String>,
) -> Result<(Vec<&'a Change>, Vec<Need>), String> {
    let mut kept: Vec<Need> = Vec::new();
    loop {
        let count = kept.len();
        for need in find(&undone)? {
            if need.package == name {
                let reasons: Vec<&str> = kept.iter().take(2).chain([&need]).map(|need| &*need.reason).collect();
                let remedy = "remove or change the other packages, and roll back again";
                return Err(format!("{name} cannot be rolled back, since {}: {remedy}", reasons.join(", and ")));
            }
            if undone.extract_if(.., |change| change.new.name == need.package).count() > 0 {
                kept.push(need);
            }
        }
        if kept.len() == count {
            return Ok((undone, kept));
        }
    }
}
