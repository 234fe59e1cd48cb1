//! Compares the versions of software that updates install, so that the server and the hosts can avoid downgrades.

use std::cmp::Ordering;

use super::release::Kind;

/// Returns whether a version is certainly newer than another. Names such as `stable` and commit hashes have no order.
///
/// Versions are ordered as Debian orders its packages. For kinds other than apt and dnf, a suffix such as `-rc1` marks
/// a pre-release. For RPMs, the epoch and the release count only if both versions have them.
#[must_use]
pub fn is_newer(kind: Kind, version: &str, than: &str) -> bool {
    let (Some(a), Some(b)) = (split_version(kind, version), split_version(kind, than)) else {
        return false;
    };
    let is_comparable = |(a, b): &(&String, &String)| kind != Kind::Dnf || (!a.is_empty() && !b.is_empty());
    let mut orders = a.iter().zip(&b).filter(is_comparable).map(|(a, b)| compare_parts(a, b));
    orders.find(|order| order.is_ne()) == Some(Ordering::Greater)
}

/// Returns the epoch, the upstream version and the revision, or `None` if the version has no order.
fn split_version(kind: Kind, version: &str) -> Option<[String; 3]> {
    if matches!(kind, Kind::Apt | Kind::Dnf) {
        let (epoch, rest) = version.split_once(':').unwrap_or(("", version));
        let (upstream, revision) = rest.rsplit_once('-').unwrap_or((rest, ""));
        return Some([epoch, upstream, revision].map(str::to_owned));
    }

    let version = version.strip_prefix(['v', 'V']).unwrap_or(version);
    let is_hash = version.len() >= 7
        && version.bytes().all(|byte| byte.is_ascii_hexdigit())
        && version.bytes().any(|byte| byte.is_ascii_alphabetic());

    // A tilde before each pre-release word makes the version sort before the final release.
    let mut upstream = version.to_lowercase();
    for word in ["alpha", "beta", "dev", "pre", "rc", "snapshot"] {
        upstream = upstream
            .replace(&format!("-{word}"), word)
            .replace(&format!(".{word}"), word)
            .replace(word, &format!("~{word}"));
    }

    let has_order = version.starts_with(|first: char| first.is_ascii_digit()) && !is_hash;
    has_order.then(|| [String::new(), upstream, String::new()])
}

/// Compares two parts of versions as Debian does: it alternates between runs of non-digits and runs of digits.
fn compare_parts(a: &str, b: &str) -> Ordering {
    let mut a = a.as_bytes();
    let mut b = b.as_bytes();
    while !a.is_empty() || !b.is_empty() {
        let [text_a, text_b] = [&mut a, &mut b].map(|rest| take_prefix(rest, |byte| !byte.is_ascii_digit()));
        let [number_a, number_b] = [&mut a, &mut b].map(|rest| {
            // Without leading zeros, the longer number is the greater one, so no number has to be parsed.
            take_prefix(rest, |byte| byte == b'0');
            let digits = take_prefix(rest, |byte| byte.is_ascii_digit());
            (digits.len(), digits)
        });

        let order = sort_keys(text_a).cmp(sort_keys(text_b)).then(number_a.cmp(&number_b));
        if order.is_ne() {
            return order;
        }
    }
    Ordering::Equal
}

/// Removes and returns the leading bytes of `rest` for which `belongs` returns true.
fn take_prefix<'a>(rest: &mut &'a [u8], belongs: impl Fn(u8) -> bool) -> &'a [u8] {
    let length = rest.iter().take_while(|&&byte| belongs(byte)).count();
    let (prefix, remainder) = rest.split_at(length);
    *rest = remainder;
    prefix
}

/// Returns the sort keys of a run of non-digits. A tilde sorts before the end of the run, and letters sort before other
/// characters.
fn sort_keys(text: &[u8]) -> impl Iterator<Item = i32> {
    let weight = |&byte: &u8| match byte {
        b'~' => -1,
        _ => i32::from(byte) + if byte.is_ascii_alphabetic() { 0 } else { 256 },
    };
    text.iter().map(weight).chain([0])
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn versions_are_ordered_as_their_kind_orders_them() {
        for (kind, ascending) in [
            (
                Kind::Apt,
                &[
                    "1.0~rc1-1",
                    "1.0-1",
                    "1.0-1+deb12u9",
                    "1.0-1+deb12u12",
                    "1.0a-1",
                    "1.0.1-1",
                    "1:0.9-1",
                ][..],
            ),
            (Kind::Dnf, &["2.4.9-3.el9", "2.4.62-1.el9", "2.4.62-1.el9_5.2", "1:2.5"]),
            (
                Kind::Archive,
                &[
                    "1.9",
                    "v1.10",
                    "2.0.0-beta.2",
                    "2.0.0-RC1",
                    "2.0.0",
                    "2.0.0-2",
                    "20260101",
                ],
            ),
        ] {
            for (i, a) in ascending.iter().enumerate() {
                for (j, b) in ascending.iter().enumerate() {
                    assert_eq!(is_newer(kind, a, b), i > j, "{a} and {b}");
                }
            }
        }

        for (kind, a, b) in [
            (Kind::Dnf, "1:2.0-3", "2.0"),
            (Kind::Archive, "9f3a1bc", "1"),
            (Kind::Archive, "new", "1"),
        ] {
            assert!(!is_newer(kind, a, b) && !is_newer(kind, b, a), "{a} and {b}");
        }
    }
}
