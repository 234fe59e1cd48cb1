//! Obtains the Docker image for an update of a container, and remembers the images that the component has used, so that
//! `--prune` can remove them later.

use anyhow::{Context, Result, anyhow, bail};
use hearsay_control::model::release::Release;
use serde::{Deserialize, Serialize};

use super::docker::{docker, run_docker};
use crate::steps::kind::StepContext;
use crate::steps::{cannot, reserved};

/// The most images that are remembered for a later `prune`.
const USED_IMAGES_MAX: usize = 1000;

/// An image that the component has used.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
pub(super) struct UsedImage {
    pub(super) name: String,
    pub(super) id: String,
}

pub(super) fn name(release: &Release) -> &str {
    release.image.as_deref().unwrap_or_default()
}

/// Returns the id of a local image. Fails if the host has no such image.
pub(super) fn local_id(context: &mut StepContext, image: &str) -> Result<String> {
    inspect(context, image, "{{.Id}}")
}

fn inspect(context: &mut StepContext, image: &str, format: &str) -> Result<String> {
    run_docker(
        &mut context.shell,
        &mut docker(&["image", "inspect", "--format", format, image]),
    )
}

/// Loads the image from the release's file, or else pulls it, and checks its architecture. Returns the image's id.
pub(super) fn obtain(context: &mut StepContext, new: &Release) -> Result<String> {
    let name = name(new);
    if let Some(artifact) = &new.artifact {
        let file = context.download(artifact)?;
        context.shell.log("loading the image");
        let output = run_docker(&mut context.shell, docker(&["load", "--quiet", "--input"]).arg(file))?;
        let loaded: Vec<&str> = output
            .lines()
            .filter_map(|line| line.strip_prefix("Loaded ")?.rsplit(' ').next())
            .collect();

        // Check that the file really had this image, because the host may have an older image of the same name.
        let named_id = local_id(context, name).ok();
        if named_id.is_none() || !loaded.iter().any(|image| local_id(context, image).ok() == named_id) {
            bail!("the file has {}, not {name}: change --image", loaded.join(", "));
        }
    } else if new.no_pull {
        local_id(context, name).map_err(|_| anyhow!("this host has no image {name}: leave out --no-pull"))?;
    } else {
        pull(context, name)?;
    }

    let image_architecture = inspect(context, name, "{{.Architecture}}")?;
    let host_architecture = run_docker(
        &mut context.shell,
        &mut docker(&["version", "--format={{.Server.Arch}}"]),
    )?;
    if image_architecture != host_architecture
        && !new.arguments.iter().any(|argument| argument.starts_with("--platform"))
    {
        bail!(
            "{name} is for {image_architecture}, and this host is {host_architecture}: use another image, or --platform"
        );
    }

    local_id(context, name)
}

fn pull(context: &mut StepContext, name: &str) -> Result<()> {
    context.shell.log(&format!("pulling {name}"));
    let Err(error) = run_docker(&mut context.shell, &mut docker(&["pull", "--quiet", name])) else {
        return Ok(());
    };

    // A digest names one content. Under a tag, this host may have an older image, or one that somebody has built here.
    match local_id(context, name) {
        Ok(_) if name.contains("sha256:") => Ok(()),
        Ok(_) => Err(anyhow!(
            "cannot pull {name}: {error:#}. With --no-pull, this host uses its own image of that name"
        )),
        Err(_) => Err(anyhow!("cannot pull {name}: {error:#}")),
    }
}

/// Returns the remembered images, oldest first.
fn used_images(context: &StepContext) -> Vec<UsedImage> {
    reserved::read(&context.component.state_file("images"))
        .ok()
        .flatten()
        .unwrap_or_default()
}

fn save_used_images(context: &StepContext, images: &[UsedImage]) -> Result<()> {
    let path = context.component.state_file("images");
    let newest = &images[images.len().saturating_sub(USED_IMAGES_MAX)..];
    reserved::write(&path, &newest).with_context(cannot("write", &path))
}

/// Adds an image to the remembered ones, unless it is there already.
pub(super) fn remember(context: &StepContext, image: UsedImage) -> Result<()> {
    let known = used_images(context);
    if known.contains(&image) {
        Ok(())
    } else {
        save_used_images(context, &[known, vec![image]].concat())
    }
}

/// Removes the remembered images that no container uses. Stopped containers count too, so the images that a rollback
/// needs stay.
pub(super) fn prune(context: &mut StepContext) -> Result<()> {
    let mut staying = Vec::new();
    for image in used_images(context) {
        let filter = format!("--filter=ancestor={}", image.id);
        let users = run_docker(&mut context.shell, &mut docker(&["ps", "--all", "--quiet", &filter]));
        let Ok(tag_count) = inspect(context, &image.id, "{{len .RepoTags}}") else {
            continue;
        };

        // The remembered name may refer to another image by now. This image is then removed by its id, but only if it
        // has no tags, which would be somebody else's.
        let has_name = local_id(context, &image.name).is_ok_and(|id| id == image.id);
        let reference = if has_name { &image.name } else { &image.id };

        let is_in_use = !users?.is_empty();
        let has_foreign_tags = !has_name && tag_count != "0";
        if is_in_use || has_foreign_tags || run_docker(&mut context.shell, &mut docker(&["rmi", reference])).is_err() {
            staying.push(image);
        } else {
            context.shell.log(&format!("removed the image {reference}"));
        }
    }

    save_used_images(context, &staying)
}
