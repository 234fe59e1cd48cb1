//! Implements updates of the kind `container`, which replace a Docker container. The old container is stopped and kept
//! under another name, so that a restore can revive it as it was.
//!
//! The old one loses its restart policy and becomes `NAME-before-TICKET`, and the new one has the label
//! `hearsay.update=TICKET`. Later updates remove the old containers that no rollback needs, but never their volumes.

pub(super) mod docker;
mod hidden;
mod images;
mod inherit;
mod options;
mod sidecars;
mod swap;
mod trial;

use anyhow::{Context, Result, anyhow, bail, ensure};
use hearsay_control::installer::{Findings, Phase, Record, Side};
use hearsay_control::model::release::Release;
use hearsay_control::model::step::Ticket;
use serde::{Deserialize, Serialize};

use super::kind::{StepContext, UpdateKind, build_findings, changed_error, read_details};
use super::services::RestartCounters;
use super::shell::is_on_path;
use docker::{Container, docker, run_docker};
use images::UsedImage;
use inherit::{ContainerBlueprint, InheritedItem};
use sidecars::{Sidecar, TiedContainers};
use swap::{COPIED_INFIX, OldContainer, REPLACED_INFIX, TICKET_LABEL};

/// The kind of update that replaces a Docker container.
pub(super) struct ContainerKind;

/// The data that `prepare` saves in the update's record for the later steps.
#[derive(Serialize, Deserialize)]
struct ContainerDetails {
    /// The id of the new image.
    image: String,
    /// The container that is replaced, or `None` in a first installation.
    old: Option<OldContainer>,
    /// The full configuration of the new container, if it inherits any settings from the old one.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    blueprint: Option<ContainerBlueprint>,
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    sidecars: Vec<Sidecar>,
}

impl UpdateKind for ContainerKind {
    fn prepare(
        &self,
        context: &mut StepContext,
        ticket: &Ticket,
        new: &Release,
        current: Option<&Record>,
    ) -> Result<Findings> {
        ensure!(is_on_path("docker"), "this host has no docker: install it");
        let old = Container::find(&mut context.shell, &new.name)?;
        if old.as_ref().is_some_and(Container::is_auto_removed) {
            let name = &new.name;
            bail!("{name} runs with --rm, so stopping would delete it: start it again without --rm");
        }

        if let Some(project) = old.as_ref().and_then(compose_project).filter(|_| !new.force) {
            bail!(
                "{} belongs to the Compose project {project}, whose `up` would start the old container beside the new \
                 one: change the image there, or remove the service from its file and use --force",
                new.name
            );
        }

        let image = images::obtain(context, new)?;
        let used = UsedImage {
            name: images::name(new).to_owned(),
            id: image.clone(),
        };
        // Only remembered images are ever pruned.
        images::remember(context, used)?;
        let trial = trial::validate_options(context, ticket, new, &image)?;

        let has_image = |image: &str| old.as_ref().is_some_and(|old| old.image == image);
        // The record of the last update counts only if the existing container still has that update's image.
        let last_update = current
            .filter(|record| read_details::<ContainerDetails>(record).is_ok_and(|saved| has_image(&saved.image)));
        let is_same = |Record { phase, release, .. }: &Record| {
            let has_same_options = release.arguments == new.arguments || (new.inherits() && new.arguments.is_empty());
            *phase == Phase::Installed && release.version == new.version && has_same_options
        };
        let is_identical = !new.force
            && has_image(&image)
            && last_update.is_some_and(is_same)
            && old.iter().any(Container::is_started);
        let previous = old.as_ref().map(|old| {
            last_update
                .map_or(old.image_name(), |record| &record.release.version)
                .to_owned()
        });

        let mut details = ContainerDetails {
            image,
            old: old.as_ref().map(OldContainer::from_container),
            blueprint: None,
            sidecars: Vec::new(),
        };
        if let Some(old) = old.as_ref().filter(|_| !is_identical) {
            if new.inherits() {
                // A volume of the new container could hide data in a mount that it inherits.
                hidden::check_nested_mounts(context, new, old, &trial)?;
            }

            let (blueprint, lacking) = trial::compare(context, ticket, new, [old, &trial])?;
            details.blueprint = (new.inherits() && !lacking.is_empty()).then_some(blueprint);
            let tied = sidecars::find(context, old)?;
            report_side_effects(context, new, &lacking, &tied);
            details.sidecars = tied.running;
        }

        // Without this note, the server merely refuses to copy the release to a new host.
        let has_all_options = !is_identical && details.blueprint.is_none();
        let _ = context
            .notes
            .update(|report| report.notes.has_all_options = has_all_options);
        Ok(build_findings(previous, is_identical, &details))
    }

    fn confirm_unchanged(&self, context: &mut StepContext, record: &Record) -> Result<()> {
        let ContainerDetails { image, old, sidecars, .. } = read_details(record)?;
        let found = Container::find(&mut context.shell, &record.release.name)?;

        let ids = |sidecars: &[Sidecar]| Vec::from_iter(sidecars.iter().map(|sidecar| sidecar.old.id.clone()));
        let replaced = found.as_ref().filter(|_| !record.findings.is_identical);
        let tied = replaced
            .map(|container| sidecars::find(context, container))
            .transpose()?
            .unwrap_or_default();

        let is_unchanged = ids(&tied.running) == ids(&sidecars)
            && found.map(|found| found.id) == old.map(|old| old.id)
            && images::local_id(context, images::name(&record.release)).is_ok_and(|id| id == image);
        if is_unchanged {
            Ok(())
        } else {
            Err(changed_error(record))
        }
    }

    fn install(&self, context: &mut StepContext, record: &Record) -> Result<()> {
        let ContainerDetails { old, blueprint, sidecars, .. } = read_details(record)?;
        let name = &record.release.name;

        // Sidecars stop in reverse order, each before the containers that it depends on.
        for sidecar in sidecars.iter().rev() {
            sidecar
                .old
                .set_aside(context, &sidecar.name, COPIED_INFIX, &record.ticket)?;
        }
        if let Some(old) = &old {
            old.set_aside(context, name, REPLACED_INFIX, &record.ticket)?;
        }

        context.shell.log(&format!("starting the container {name}"));
        let id = match &blueprint {
            Some(blueprint) => swap::create_from_blueprint(context, blueprint, name, &record.ticket)?,
            None => swap::create(context, &record.release, name, &record.ticket)?,
        };
        run_docker(&mut context.shell, &mut docker(&["start", &id]))?;

        sidecars.iter().try_for_each(|sidecar| {
            sidecar
                .start_copy(context, &record.ticket)
                .with_context(|| sidecar.name.clone())
        })
    }

    fn confirm_restorable(&self, context: &mut StepContext, record: &Record) -> Result<()> {
        if let Some(old) = read_details::<ContainerDetails>(record)?.old {
            old.find(context)?;
        }
        Ok(())
    }

    fn confirm_restore_harmless(&self, context: &mut StepContext, record: &Record) -> Result<()> {
        let ContainerDetails { old, sidecars, .. } = read_details(record)?;
        let name = &record.release.name;
        if let Some(old) = &old {
            let container = old.find(context)?;
            sidecars::confirm_dependencies(context, &container)?;
        }

        let main = Container::find(&mut context.shell, name)?;
        let created_ids = labelled_containers(context, &record.ticket)?;
        let Some(main) = main else { return Ok(()) };

        // Apart from this update's own copies of sidecars, no running container may depend on the new container.
        let is_copy = |sidecar: &Sidecar| {
            created_ids.contains(&sidecar.old.id) && sidecars.iter().any(|known| known.name == sidecar.name)
        };
        let tied = sidecars::find(context, &main)?;
        let Some(Sidecar { name: other, .. }) = tied.running.iter().find(|sidecar| !is_copy(sidecar)) else {
            return Ok(());
        };
        let remedy = "roll back its update or remove it, and then repeat this rollback";
        Err(anyhow!("{other} has been tied to {name} since: {remedy}"))
    }

    fn restore(&self, context: &mut StepContext, record: &Record) -> Result<()> {
        let name = &record.release.name;
        let ContainerDetails { old, image, sidecars, .. } = read_details(record)?;
        // Docker lists the newest container first, so a sidecar is removed before the container that it depends on.
        for id in labelled_containers(context, &record.ticket)? {
            // The label is not proof enough, because `docker commit` passes it on to an image, and so to other people's
            // containers.
            let is_own =
                |found: &Container| found.image == image || sidecars.iter().any(|sidecar| sidecar.image == found.image);
            let Some(found) = Container::find(&mut context.shell, &id)?.filter(is_own) else {
                continue;
            };
            context.shell.log(&format!(
                "removing the new container {}, whose last output was:",
                found.name()
            ));
            let _ = context
                .shell
                .run("docker logs", &mut docker(&["logs", "--tail=20", &id]));
            let _ = run_docker(&mut context.shell, &mut docker(&["stop", &id]));
            run_docker(&mut context.shell, &mut docker(&["rm", "--force", &id]))?;
        }

        if let Some(old) = &old {
            old.revive(context, name)?;
        }
        sidecars.iter().try_for_each(|sidecar| {
            sidecar
                .old
                .revive(context, &sidecar.name)
                .with_context(|| sidecar.name.clone())
        })
    }

    fn check_health(&self, context: &mut StepContext, record: &Record, side: Side) -> Result<()> {
        let name = &record.release.name;
        let ContainerDetails { image, old, sidecars, .. } = read_details(record)?;
        let found =
            Container::find(&mut context.shell, name)?.with_context(|| format!("there is no container {name}"))?;
        let is_expected = if side == Side::New {
            found.image == image
        } else {
            old.is_some_and(|old| old.id == found.id)
        };
        ensure!(
            is_expected,
            "another container has the name {name}, with the image {}",
            found.image_name()
        );

        // This saves Docker's count of restarts under the name `/container`, and compares it with the last saved count.
        let has_restarted =
            RestartCounters::for_component(&context.component).observe_count("/container", found.restart_count);
        found.check_health()?;
        if has_restarted {
            bail!("the container ended, and Docker restarted it");
        }

        // Sidecars are checked only during an update. At other times their health is not this component's concern.
        sidecars
            .iter()
            .filter(|_| record.is_unfinished())
            .try_for_each(|sidecar| sidecar.check(context))
    }

    fn prune(&self, context: &mut StepContext, kept: &[&Record]) -> Result<()> {
        let names = run_docker(&mut context.shell, &mut docker(&["ps", "--all", "--format={{.Names}}"]))?;
        let replaced = names
            .lines()
            .filter_map(|name| swap::parse_aside_name(name, REPLACED_INFIX));
        let tickets = replaced
            .filter(|(name, _)| *name == context.component.name())
            .map(|(_, ticket)| ticket);
        let obsolete = Vec::from_iter(tickets.filter(|ticket| kept.iter().all(|record| record.ticket != *ticket)));
        let is_obsolete =
            |name, infix| swap::parse_aside_name(name, infix).is_some_and(|(_, ticket)| obsolete.contains(&ticket));

        // Sidecars are removed first, because only the name of the component's own old container shows that their
        // ticket belongs to this component.
        let obsolete_with = |infix| names.lines().filter(move |name| is_obsolete(name, infix));
        for name in obsolete_with(COPIED_INFIX).chain(obsolete_with(REPLACED_INFIX)) {
            // A container that no update has created stays, with whatever somebody has put into it.
            let is_own = |old: &Container| !old.whole["Config"]["Labels"][TICKET_LABEL].is_null();
            if let Some(old) = Container::find(&mut context.shell, name)?.filter(is_own) {
                images::remember(context, UsedImage { name: old.image_name().to_owned(), id: old.image })?;
                run_docker(&mut context.shell, &mut docker(&["rm", name]))?;
            }
        }

        match kept.first() {
            Some(Record { phase: Phase::Installed, release, .. }) if release.prune => images::prune(context),
            _ => Ok(()),
        }
    }
}

fn compose_project(container: &Container) -> Option<&str> {
    container.whole["Config"]["Labels"]["com.docker.compose.project"].as_str()
}

/// Tells the user about the side effects of replacing a container. `lacking` names the old container's settings that
/// the new one inherits, or drops with `--no-inherit`.
fn report_side_effects(context: &mut StepContext, new: &Release, lacking: &[InheritedItem], tied: &TiedContainers) {
    let name = &new.name;
    for Sidecar { name: other, .. } in &tied.running {
        context.warn(&format!(
            "{other} is tied to {name}, and is replaced by a copy with the same volumes"
        ));
    }
    if !tied.stopped.is_empty() {
        let stopped = tied.stopped.join(", ");
        context.warn(&format!(
            "stopped containers are tied to the old {name}, and must be created again: {stopped}"
        ));
    }

    let verb = if new.inherits() { "inheriting" } else { "dropping" };
    for description in describe_additions(lacking) {
        context.shell.log(&format!("{verb} {description}"));
    }
}

/// Returns the lines that describe `additions` to the user, with variables and labels last.
fn describe_additions(additions: &[InheritedItem]) -> Vec<String> {
    let mut lines = Vec::new();
    let mut variables = Vec::new();
    let mut labels = Vec::new();
    for addition in additions {
        match addition {
            InheritedItem::Variable(name) => variables.push(name.as_str()),
            InheritedItem::Label(_) => labels.push(addition.to_string()),
            InheritedItem::Other(_) => lines.push(addition.to_string()),
        }
    }

    // Variables are listed eight to a line, because a container may have dozens.
    for names in variables.chunks(8) {
        let plural = if names.len() == 1 { "" } else { "s" };
        lines.push(format!("the variable{plural} {}", names.join(", ")));
    }

    lines.extend(labels);
    lines
}

/// Returns the ids of the containers that have the label of this update, newest first.
fn labelled_containers(context: &mut StepContext, ticket: &Ticket) -> Result<Vec<String>> {
    let filter = format!("--filter=label={TICKET_LABEL}={ticket}");
    let mut command = docker(&["ps", "--all", "--quiet", "--no-trunc", &filter]);
    let ids = run_docker(&mut context.shell, &mut command)?;
    Ok(ids.lines().map(str::to_owned).collect())
}
