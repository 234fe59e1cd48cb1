//! Chooses the package changes of an update that a rollback can undo without breaking a package that was installed
//! since.

use anyhow::{Result, bail};

use super::manager::PackageChange;

/// A package that a rollback must leave as it is, with the dependency or conflict that is the reason.
#[derive(Debug, PartialEq)]
pub(super) struct KeptPackage {
    pub(super) package: String,
    pub(super) reason: String,
}

/// Splits the changes of an update into those to undo and the packages that are kept, each with its reason.
///
/// `undone` starts with all candidates, and `find` returns what would break if a set of changes were undone. Keeping
/// one package may require keeping others, so the search repeats until it finds no more. Fails if the update's own
/// package, `name`, would have to be kept.
pub(super) fn split_undoable<'a>(
    name: &str,
    mut undone: Vec<&'a PackageChange>,
    mut find: impl FnMut(&[&PackageChange]) -> Result<Vec<KeptPackage>>,
) -> Result<(Vec<&'a PackageChange>, Vec<KeptPackage>)> {
    let mut kept: Vec<KeptPackage> = Vec::new();
    loop {
        let kept_before = kept.len();
        for need in find(&undone)? {
            if need.package == name {
                let reasons: Vec<&str> = kept.iter().take(2).chain([&need]).map(|need| &*need.reason).collect();
                let remedy = "remove or change the other packages, and roll back again";
                bail!(
                    "{name} cannot be rolled back, since {}: {remedy}",
                    reasons.join(", and ")
                );
            }

            let removed = undone.extract_if(.., |change| change.new.name == need.package).count();
            if removed > 0 {
                kept.push(need);
            }
        }

        if kept.len() == kept_before {
            return Ok((undone, kept));
        }
    }
}
