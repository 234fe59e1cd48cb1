//! Finds the volumes of a new container that would hide data in the mounts that it inherits from the old container.
//!
//! Such a volume gets a warning. If it comes from the image's `VOLUME` and the old container has that path, preparing
//! fails unless the update is forced.

use std::path::Path;

use anyhow::{Result, bail};
use hearsay_control::model::release::Release;
use serde_json::Value;

use super::docker::{Container, has_path};
use super::inherit::{is_anonymous, items, text};
use crate::steps::kind::StepContext;

/// A mount that only the new container has, and that lies within an inherited mount.
struct NestedMount<'a> {
    path: &'a str,
    inherited_path: &'a str,
    /// True for an anonymous volume, such as a `VOLUME` of the image. Such a volume starts without the old files.
    is_anonymous: bool,
}

/// Warns of each nested mount. Fails if an anonymous volume would hide an existing path, unless the update is forced.
/// `trial` is a container that was created with the new options, but never started.
pub(super) fn check_nested_mounts(
    context: &mut StepContext,
    new: &Release,
    old: &Container,
    trial: &Container,
) -> Result<()> {
    let old_json = &old.whole;
    let trial_json = &trial.whole;
    for NestedMount { path, inherited_path, is_anonymous } in nested_mounts(old_json, trial_json) {
        let place = format!("the new volume at {path} lies within the inherited {inherited_path}");

        if is_anonymous && !new.force && has_path(context, &old.id, path)? {
            bail!(
                "{place}, and would hide the data there: mount a volume with that data at {path}, or accept this with \
                 --force"
            );
        }
        context.warn(&format!("{place}, and hides what that has there"));
    }
    Ok(())
}

/// Returns the nested mounts of the new container. Both arguments are output of `docker inspect`.
fn nested_mounts<'a>(old: &'a Value, new: &'a Value) -> Vec<NestedMount<'a>> {
    let destination = |mount: &'a Value| text(&mount["Destination"]);
    let old_paths: Vec<&str> = items(&old["Mounts"]).map(destination).collect();

    // An old mount is inherited unless the options explicitly mount something else at its path.
    let is_inherited =
        |path: &str| !items(&new["Mounts"]).any(|mount| destination(mount) == path && !is_anonymous(new, mount));

    let nested = |mount: &'a Value| {
        let path = destination(mount);
        let enclosing = old_paths
            .iter()
            .copied()
            .filter(|outer| Path::new(path).starts_with(outer));
        let innermost = enclosing.max_by_key(|outer| outer.len())?;

        let found = NestedMount {
            path,
            inherited_path: innermost,
            is_anonymous: is_anonymous(new, mount),
        };
        (innermost != path && is_inherited(innermost)).then_some(found)
    };
    items(&new["Mounts"]).filter_map(nested).collect()
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    /// Returns the JSON of a container with these volumes. An anonymous volume is written `PATH`, and a named one
    /// `NAME:PATH`.
    fn container(volumes: &[&str]) -> Value {
        let anonymous = "a".repeat(64);
        let mount = |volume: &&str| {
            let (name, path) = volume.split_once(':').unwrap_or((&anonymous, volume));
            json!({ "Type": "volume", "Name": name, "Destination": path })
        };
        json!({ "Mounts": Vec::from_iter(volumes.iter().map(mount)) })
    }

    fn nested(old: &[&str], new: &[&str]) -> Vec<String> {
        let describe =
            |mount: &NestedMount<'_>| format!("{} in {} {}", mount.path, mount.inherited_path, mount.is_anonymous);
        nested_mounts(&container(old), &container(new))
            .iter()
            .map(describe)
            .collect()
    }

    #[test]
    fn only_a_new_volume_below_an_inherited_one_hides_anything() {
        assert_eq!(
            nested(&["/data"], &["/data/db", "/database"]),
            ["/data/db in /data true"]
        );
        assert_eq!(
            nested(&["/data"], &["/data", "own:/data/db"]),
            ["/data/db in /data false"]
        );
        assert_eq!(
            nested(&["/data", "/data/db"], &["/data/db", "/data/db/log"]),
            ["/data/db/log in /data/db true"]
        );

        assert!(nested(&["/data/db"], &["/data"]).is_empty());
        assert!(nested(&["/data"], &["other:/data", "/data/db"]).is_empty());
    }
}
