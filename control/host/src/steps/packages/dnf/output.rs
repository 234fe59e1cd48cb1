//! Parses the output of dnf, yum and rpm for updates and patches: packages, available upgrades, dependency problems and
//! failed scriptlets.

use crate::steps::packages::manager::Package;

/// The option that makes rpm print each package as a line that [`parse_package`] reads.
pub(super) const PACKAGE_FORMAT: &str =
    "--queryformat=%{NAME}\t%|EPOCH?{%{EPOCH}:}:{}|%{VERSION}-%{RELEASE}\t%{ARCH}\n";

/// Returns the warning about a failed `%post` or `%posttrans`, after which rpm may still exit with 0.
pub(super) fn failed_scriptlet(output: &str) -> Option<&str> {
    let is_post = |line: &str| line.contains("%post(") || line.contains("%posttrans(");
    let line = output
        .lines()
        .find(|line| is_post(line) && line.contains("scriptlet failed"))?;
    Some(line.trim_start_matches("warning: "))
}

/// Returns the name of a package that the transaction would replace by a package with another name. `new` has the
/// packages that the transaction installs.
pub(super) fn obsoleted_package<'a>(output: &'a str, new: &[Package]) -> Option<&'a str> {
    let replaced = output
        .lines()
        .filter_map(|line| line.trim_start().strip_prefix("replacing ")?.split_whitespace().next());
    // dnf 5 also lists the old version of each upgraded package as replaced, and does so without its architecture.
    let is_new = |name: &str| {
        new.iter()
            .any(|package| package.name == name || name.rsplit_once('.').is_some_and(|(stem, _)| stem == package.name))
    };
    replaced.into_iter().find(|name| !is_new(name))
}

/// Parses a dependency problem such as `lib >= 2 is needed by (installed) web-1.0-1.noarch`. Returns the capability
/// (`lib >= 2`), the package's name (`web`), whether that package is installed, and the whole line.
pub(super) fn parse_problem(line: &str) -> Option<(&str, &str, bool, &str)> {
    let line = line.trim();
    let verbs = [" is needed by ", " conflicts with ", " is obsoleted by "];
    let (capability, dependent) = verbs.into_iter().find_map(|verb| line.split_once(verb))?;

    let installed = dependent.strip_prefix("(installed) ");
    let label = Some(installed.unwrap_or(dependent)).filter(|label| !label.contains(' '))?;
    // The label is `NAME-VERSION-RELEASE.ARCH`, and the name may contain hyphens.
    let name = label.rsplitn(3, '-').nth(2)?;
    Some((capability, name, installed.is_some(), line))
}

/// Parses a line with a package's name, version and architecture, separated by tabs.
pub(super) fn parse_package(line: &str) -> Option<Package> {
    let [name, version, architecture] = line
        .split('\t')
        .map(str::to_owned)
        .collect::<Vec<_>>()
        .try_into()
        .ok()?;
    Some(Package { name, version, architecture })
}

/// Parses the rows of `check-update`. It looks at pairs of words instead of lines, because a long name pushes the rest
/// of its row onto the next line.
pub(super) fn parse_upgrades(output: &str) -> Vec<Package> {
    let rows = output.lines().take_while(|line| !line.starts_with("Obsoleting"));
    let words: Vec<&str> = rows
        .filter(|line| !line.starts_with("Security:"))
        .flat_map(str::split_whitespace)
        .collect();

    let package = |pair: &[&str]| {
        let (name, architecture) = pair[0].rsplit_once('.')?;
        let is_word = architecture.starts_with(char::is_alphabetic) && !architecture.contains('-');
        let is_version = pair[1].contains('-') && pair[1].starts_with(|first: char| first.is_ascii_digit());
        (is_word && is_version).then(|| Package::new(name, pair[1].trim_start_matches("0:"), architecture))
    };
    words.windows(2).filter_map(package).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn upgrades_are_read_across_lines() {
        let output = "\nUpgrades\nweb.noarch   1:2.0-1.el9   base\npython3.11-long-name.x86_64\n   3.11-2   updates\n\
                      Obsoleting Packages\nsite.noarch  1.0-1  base\n";
        let expected = [
            Package::new("web", "1:2.0-1.el9", "noarch"),
            Package::new("python3.11-long-name", "3.11-2", "x86_64"),
        ];
        assert_eq!(parse_upgrades(output), expected);
        assert_eq!(parse_package("package web is not installed"), None);
    }

    #[test]
    fn failed_scripts_and_obsoleted_packages_are_found() {
        let post = "%post(web-2.0-1.noarch) scriptlet failed, exit status 1";
        assert_eq!(
            failed_scriptlet(&format!("web-2.0-1.noarch\nwarning: {post}\n")),
            Some(post)
        );
        assert_eq!(
            failed_scriptlet("warning: %postun(web-1.0-1.noarch) scriptlet failed, exit status 1\n"),
            None
        );

        let new = [parse_package("web\t2.0-1\tnoarch").unwrap()];
        assert_eq!(
            obsoleted_package(" web noarch 2.0-1\n   replacing web noarch 1.0-1\n", &new),
            None
        );
        assert_eq!(
            obsoleted_package(" web noarch 2.0-1\n     replacing  site.noarch 1.0-1\n", &new),
            Some("site.noarch")
        );
    }
}
