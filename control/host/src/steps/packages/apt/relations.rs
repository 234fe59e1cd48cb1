//! Finds the dependencies and conflicts between Debian packages that the rollback of an update would violate. Hearsay
//! checks them itself, because dpkg does not check the relations of other packages when it downgrades a package.

use crate::steps::packages::needs::KeptPackage;

/// The format in which dpkg prints a [`PackageRelations`].
pub(super) const RELATIONS_FORMAT: &str = "${Package}\t${Version}\t${Architecture}\t${Multi-Arch}\t${Provides}\t\
                                 ${Pre-Depends},${Depends}\t${Breaks},${Conflicts}\n";

/// A function that evaluates `[version, operator, version]`, with an operator such as `>=`.
pub(super) type CompareVersions<'a> = dyn FnMut([&str; 3]) -> bool + 'a;

/// A package with its relations.
#[derive(Debug, Clone, Copy)]
pub(super) struct PackageRelations<'a> {
    pub(super) name: &'a str,
    version: &'a str,
    pub(super) architecture: &'a str,
    multi_arch: &'a str,
    provides: &'a str,
    /// The fields `Pre-Depends` and `Depends`, joined by a comma.
    depends: &'a str,
    /// The fields `Breaks` and `Conflicts`, joined by a comma.
    breaks: &'a str,
}

/// Splits a list of relations at its commas. Each clause may have alternatives, separated by `|`.
fn clauses(list: &str) -> impl Iterator<Item = &str> {
    list.split(',').map(str::trim).filter(|clause| !clause.is_empty())
}

/// Splits a relation such as `perl:any (>= 5.36)` into the name, and the operator and version if it has them.
fn parse_relation(relation: &str) -> (&str, Option<(&str, &str)>) {
    let (name, constraint) = relation.trim().split_once(" (").unwrap_or((relation.trim(), ""));
    (
        name.split(':').next().unwrap_or(name),
        constraint.trim_end_matches(')').split_once(' '),
    )
}

impl<'a> PackageRelations<'a> {
    pub(super) fn parse(line: &'a str) -> Option<Self> {
        let [name, version, architecture, multi_arch, provides, depends, breaks] =
            line.split('\t').collect::<Vec<_>>().try_into().ok()?;
        Some(Self {
            name,
            version,
            architecture,
            multi_arch,
            provides,
            depends,
            breaks,
        })
    }

    /// Returns whether this package is, or provides, one of a clause's alternatives.
    fn matches(&self, clause: &str, compare: &mut CompareVersions<'_>) -> bool {
        clause.split('|').map(parse_relation).any(|(wanted, constraint)| {
            let provided = clauses(self.provides)
                .map(parse_relation)
                .map(|(name, exact)| (name, exact.map(|(_, version)| version)));
            let mut versions = provided
                .chain([(self.name, Some(self.version))])
                .filter(|(name, _)| *name == wanted);
            versions.any(|(_, version)| match constraint {
                Some((operator, bound)) => version.is_some_and(|version| compare([version, operator, bound])),
                None => true,
            })
        })
    }

    /// Returns whether this package satisfies a dependency clause of `dependent`, with a suitable architecture.
    fn satisfies(&self, dependent: &Self, clause: &str, compare: &mut CompareVersions<'_>) -> bool {
        let has_same_architecture =
            [dependent.architecture, "all"].contains(&self.architecture) || dependent.architecture == "all";
        (has_same_architecture || matches!(self.multi_arch, "foreign" | "allowed")) && self.matches(clause, compare)
    }

    /// Returns whether this package breaks or conflicts with another.
    fn conflicts_with(&self, other: &Self, compare: &mut CompareVersions<'_>) -> bool {
        // All installed architectures of a package must have the same version.
        if self.name == other.name {
            return self.version != other.version;
        }
        clauses(self.breaks).any(|clause| other.matches(clause, compare))
    }
}

/// Returns the packages that must be kept because something would break if the installed packages `going` were replaced
/// by the old versions `coming`. `staying` are all other installed packages.
pub(super) fn packages_to_keep(
    [staying, going, coming]: [&[PackageRelations<'_>]; 3],
    compare: &mut CompareVersions<'_>,
) -> Vec<KeptPackage> {
    let mut needs = Vec::new();
    let mut keep =
        |entry: &PackageRelations<'_>, reason| needs.push(KeptPackage { package: entry.name.to_owned(), reason });
    let after_rollback = || coming.iter().chain(staying);

    // A package that stays must not lose a dependency.
    for dependent in staying {
        for clause in clauses(dependent.depends) {
            if let Some(needed) = going
                .iter()
                .find(|package| package.satisfies(dependent, clause, compare))
                && !after_rollback().any(|package| package.satisfies(dependent, clause, compare))
            {
                keep(needed, format!("{} needs {clause}", dependent.name));
            }
        }
    }

    // An old version must find its dependencies, and must not conflict with a package that stays.
    for old in coming {
        for clause in clauses(old.depends)
            .filter(|clause| !after_rollback().any(|package| package.satisfies(old, clause, compare)))
        {
            keep(old, format!("{} {} needs {clause}", old.name, old.version));
        }
        for other in staying
            .iter()
            .filter(|package| package.conflicts_with(old, compare) || old.conflicts_with(package, compare))
        {
            keep(
                old,
                format!("{} conflicts with {} {}", other.name, old.name, old.version),
            );
        }
    }

    needs
}

#[cfg(test)]
mod tests {
    use anyhow::Result;

    use super::*;
    use crate::steps::packages::manager::{Package, PackageChange};
    use crate::steps::packages::needs::split_undoable;

    fn entry<'a>(name: &'a str, version: &'a str, depends: &'a str) -> PackageRelations<'a> {
        PackageRelations {
            name,
            version,
            architecture: "amd64",
            multi_arch: "",
            provides: "",
            depends,
            breaks: "",
        }
    }

    /// Returns the packages that a rollback of `client` undoes after the package `later` was installed.
    fn undone_packages(later: PackageRelations<'_>) -> Result<String> {
        let new = [
            entry("client", "2", "readline, perl"),
            entry("readline", "2", "common"),
            entry("common", "2", ""),
            PackageRelations {
                provides: "digest (= 6)",
                ..entry("perl", "2", "base (= 2)")
            },
            entry("base", "2", ""),
        ];
        let old = [entry("base", "1", "")];
        let changes = new.map(|package| PackageChange::adding(Package::new(package.name, "2", "all")));

        // This calls the closure repeatedly, each time without the changes whose packages it said must be kept.
        let (undone, _) = split_undoable("client", changes.iter().collect(), |undone| {
            let is_undone =
                |package: &PackageRelations<'_>| undone.iter().any(|change| change.new.name == package.name);
            let (going, staying): (Vec<_>, Vec<_>) = new.into_iter().chain([later]).partition(is_undone);
            let coming: Vec<_> = old.into_iter().filter(is_undone).collect();
            Ok(packages_to_keep([&staying, &going, &coming], &mut |[
                a,
                operator,
                b,
            ]| {
                if operator == "<<" { a < b } else { a >= b }
            }))
        })?;

        Ok(undone
            .iter()
            .map(|change| &*change.new.name)
            .collect::<Vec<_>>()
            .join(" "))
    }

    #[test]
    fn a_rollback_keeps_what_later_packages_need() {
        let needing = |depends| undone_packages(entry("later", "1", depends));
        assert_eq!(
            needing("readline | base, missing").unwrap(),
            "client readline common perl base"
        );
        assert_eq!(needing(",readline (>= 2)").unwrap(), "client perl base");
        assert_eq!(needing("perl:any").unwrap(), "client readline common");
        assert_eq!(needing("digest (>= 5)").unwrap(), "client readline common");

        let breaking = PackageRelations { breaks: "base (<< 2),", ..entry("later", "1", "") };
        assert_eq!(undone_packages(breaking).unwrap(), "client readline common perl");

        assert!(format!("{:#}", needing("client").unwrap_err()).contains("since later needs client"));
    }
}
