//! Implements updates of the kind `container`, which replace a Docker container. The old container is stopped and kept
//! under another name, so that a restore can revive it as it was.
//!
//! *Sidecars* are other containers that are tied to the replaced one, for example by sharing its network, and are
//! replaced along with it. A *ticket* is an update's random identifier.

pub(super) mod docker;
mod hidden;
mod images;
mod inherit;
mod options;
mod sidecars;
mod swap;
mod trial;

use control::installer::{Findings, Phase, Record, Side};
use control::model::release::Release;
use control::model::step::Ticket;
use serde::{Deserialize, Serialize};

use super::kind::{Bench, Kind, changed, details, findings};
use super::services::Restarts;
use super::shell::has;
use docker::{Container, ask, docker};
use images::Used;
use inherit::{Addition, Blueprint};
use sidecars::{Sidecar, Tied};
use swap::{COPIED, LABEL, Old, REPLACED};

/// The kind of update that replaces a Docker container.
pub(super) struct Containers;

/// The data that `prepare` saves in the update's record for the later steps.
#[derive(Serialize, Deserialize)]
struct Details {
    /// The id of the new image.
    image: String,
    /// The container that is replaced, or `None` in a first installation.
    old: Option<Old>,
    /// The full configuration of the new container, if it inherits any settings from the old one.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    blueprint: Option<Blueprint>,
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    sidecars: Vec<Sidecar>,
}

impl Kind for Containers {
    fn prepare(
        &self,
        context: &mut Bench,
        ticket: &Ticket,
        new: &Release,
        current: Option<&Record>,
    ) -> Result<Findings, String> {
        if !has("docker") {
            return Err("this host has no docker: install it".to_owned());
        }
        let old = Container::find(&mut context.shell, &new.name)?;
        if old.as_ref().is_some_and(Container::is_temporary) {
            let name = &new.name;
            return Err(format!(
                "{name} runs with --rm, so stopping would delete it: start it again without --rm"
            ));
        }

        let image = images::obtain(context, new, old.as_ref())?;
        let used = Used {
            name: images::name(new).to_owned(),
            id: image.clone(),
        };
        images::note(context, used)?;
        let trial = trial::rehearse(context, ticket, new, &image)?;

        let has_image = |image: &str| old.as_ref().is_some_and(|old| old.image == image);
        // The record of the last update counts only if the existing container still has that update's image.
        let last_update =
            current.filter(|record| details::<Details>(record).is_ok_and(|saved| has_image(&saved.image)));
        let is_same = |Record { phase, release, .. }: &Record| {
            let has_options = release.arguments == new.arguments || new.inherit && new.arguments.is_empty();
            *phase == Phase::Installed && release.version == new.version && has_options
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

        let mut details = Details {
            image,
            old: old.as_ref().map(Old::of),
            blueprint: None,
            sidecars: Vec::new(),
        };
        if let Some(old) = old.as_ref().filter(|_| !is_identical) {
            if new.inherit {
                hidden::check(context, new, old, &trial)?;
            }

            let (blueprint, lacking) = trial::compare(context, ticket, new, [old, &trial])?;
            details.blueprint = (new.inherit && !lacking.is_empty()).then_some(blueprint);
            let tied = sidecars::find(context, old)?;
            explain(context, ticket, new, old, &lacking, &tied);
            details.sidecars = tied.running;
        }
        Ok(findings(previous, is_identical, &details))
    }

    fn confirm(&self, context: &mut Bench, record: &Record) -> Result<(), String> {
        let Details { image, old, sidecars, .. } = details(record)?;
        let found = Container::find(&mut context.shell, &record.release.name)?;

        let ids = |sidecars: &[Sidecar]| Vec::from_iter(sidecars.iter().map(|sidecar| sidecar.old.id.clone()));
        let replaced = found.as_ref().filter(|_| !record.findings.is_identical);
        let tied = replaced
            .map(|container| sidecars::find(context, container))
            .transpose()?
            .unwrap_or_default();

        let is_unchanged = ids(&tied.running) == ids(&sidecars)
            && found.map(|found| found.id) == old.map(|old| old.id)
            && images::id(context, images::name(&record.release)).is_ok_and(|id| id == image);
        if is_unchanged { Ok(()) } else { Err(changed(record)) }
    }

    fn install(&self, context: &mut Bench, record: &Record) -> Result<(), String> {
        let Details { old, blueprint, sidecars, .. } = details(record)?;
        let name = &record.release.name;

        // Sidecars stop in reverse order, each before the containers that it depends on.
        for sidecar in sidecars.iter().rev() {
            sidecar.old.set_aside(context, &sidecar.name, COPIED, &record.ticket)?;
        }
        if let Some(old) = &old {
            old.set_aside(context, name, REPLACED, &record.ticket)?;
        }

        context.shell.say(&format!("starting the container {name}"));
        let id = match &blueprint {
            Some(blueprint) => swap::build(context, blueprint, name, &record.ticket)?,
            None => swap::create(context, &record.release, name, &record.ticket).map_err(|error| error.to_string())?,
        };
        ask(&mut context.shell, &mut docker(&["start", &id]))?;

        sidecars.iter().try_for_each(|sidecar| {
            sidecar
                .start_copy(context, &record.ticket)
                .map_err(|error| format!("{}: {error}", sidecar.name))
        })
    }

    fn keep(&self, context: &mut Bench, record: &Record) -> Result<(), String> {
        self.commit(context, record)
    }

    fn commit(&self, context: &mut Bench, record: &Record) -> Result<(), String> {
        if record.release.prune
            && let Err(error) = images::prune(context)
        {
            context.warn(&format!("cannot remove old images: {error}"));
        }
        Ok(())
    }

    fn confirm_way_back(&self, context: &mut Bench, record: &Record) -> Result<(), String> {
        if let Some(old) = details::<Details>(record)?.old {
            old.find(context)?;
        }
        Ok(())
    }

    fn confirm_harmless(&self, context: &mut Bench, record: &Record) -> Result<(), String> {
        let Details { old, sidecars, .. } = details(record)?;
        let name = &record.release.name;
        if let Some(old) = &old {
            let container = old.find(context)?;
            sidecars::confirm_free(context, &container)?;
        }

        let main = Container::find(&mut context.shell, name)?;
        let created_ids = labelled(context, &record.ticket)?;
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
        Err(format!("{other} has been tied to {name} since: {remedy}"))
    }

    fn restore(&self, context: &mut Bench, record: &Record) -> Result<(), String> {
        let name = &record.release.name;
        let Details { old, image, sidecars, .. } = details(record)?;
        // Docker lists the newest container first, so a sidecar is removed before the container that it depends on.
        for id in labelled(context, &record.ticket)? {
            // The label is not proof enough, because `docker commit` passes it on to an image, and so to other people's
            // containers.
            let is_own =
                |found: &Container| found.image == image || sidecars.iter().any(|sidecar| sidecar.image == found.image);
            let Some(found) = Container::find(&mut context.shell, &id)?.filter(is_own) else {
                continue;
            };
            context.shell.say(&format!(
                "removing the new container {}, whose last output was:",
                found.name()
            ));
            let _ = context
                .shell
                .run("docker logs", &mut docker(&["logs", "--tail=20", &id]));
            let _ = ask(&mut context.shell, &mut docker(&["stop", &id]));
            ask(&mut context.shell, &mut docker(&["rm", "--force", &id]))?;
        }

        if let Some(old) = &old {
            old.revive(context, name)?;
        }
        sidecars.iter().try_for_each(|sidecar| {
            sidecar
                .old
                .revive(context, &sidecar.name)
                .map_err(|error| format!("{}: {error}", sidecar.name))
        })
    }

    fn check(&self, context: &mut Bench, record: &Record, side: Side) -> Result<(), String> {
        let name = &record.release.name;
        let Details { image, old, sidecars, .. } = details(record)?;
        let found =
            Container::find(&mut context.shell, name)?.ok_or_else(|| format!("there is no container {name}"))?;
        let is_expected = if side == Side::New {
            found.image == image
        } else {
            old.is_some_and(|old| old.id == found.id)
        };
        if !is_expected {
            return Err(format!(
                "another container has the name {name}, with the image {}",
                found.image_name()
            ));
        }

        let has_restarted = Restarts::of(&context.component).count("/container", found.restart_count);
        found.judge()?;
        if has_restarted {
            return Err("the container ended, and Docker restarted it".to_owned());
        }

        // Sidecars are checked only during an update. At other times their health is not this component's concern.
        sidecars
            .iter()
            .filter(|_| record.is_unfinished())
            .try_for_each(|sidecar| sidecar.check(context))
    }

    fn prune(&self, context: &mut Bench, kept: &[&Record]) -> Result<(), String> {
        let names = ask(&mut context.shell, &mut docker(&["ps", "--all", "--format={{.Names}}"]))?;
        let replaced = names.lines().filter_map(|name| swap::aside(name, REPLACED));
        let tickets = replaced
            .filter(|(name, _)| *name == context.component.name())
            .map(|(_, ticket)| ticket);
        let obsolete = Vec::from_iter(tickets.filter(|ticket| kept.iter().all(|record| record.ticket != *ticket)));
        let is_obsolete = |name, infix| swap::aside(name, infix).is_some_and(|(_, ticket)| obsolete.contains(&ticket));

        // Sidecars are removed first, because only the name of the component's own old container shows that their
        // ticket belongs to this component.
        let obsolete_with = |infix| names.lines().filter(move |name| is_obsolete(name, infix));
        for name in obsolete_with(COPIED).chain(obsolete_with(REPLACED)) {
            if let Some(old) = Container::find(&mut context.shell, name)? {
                images::note(context, Used { name: old.image_name().to_owned(), id: old.image })?;
            }
            ask(&mut context.shell, &mut docker(&["rm", name]))?;
        }
        Ok(())
    }
}

/// Tells the user about the side effects of replacing a container. `lacking` names the old container's settings that
/// the new one lacks, or inherits with `--inherit`.
fn explain(context: &mut Bench, ticket: &Ticket, new: &Release, old: &Container, lacking: &[Addition], tied: &Tied) {
    let name = &new.name;

    if let Some(project) = old.whole["Config"]["Labels"]["com.docker.compose.project"].as_str() {
        context.warn(&format!(
            "{name} belongs to the Compose project {project}, whose `up` would start {name}-before-{ticket} beside \
             the new container: remove the service from its file, or change the image there instead"
        ));
    }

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

    for description in describe(lacking) {
        if new.inherit {
            context.shell.say(&format!("inheriting {description}"));
        } else {
            context.warn(&format!("the new container lacks {description}: see --inherit"));
        }
    }
}

/// Returns the lines that describe `additions` to the user, with variables and labels last.
fn describe(additions: &[Addition]) -> Vec<String> {
    let mut lines = Vec::new();
    let mut variables = Vec::new();
    let mut labels = Vec::new();
    for addition in additions {
        match addition {
            Addition::Variable(name) => variables.push(name.as_str()),
            Addition::Label(_) => labels.push(addition.to_string()),
            Addition::Other(_) => lines.push(addition.to_string()),
        }
    }

    // Variables are listed eight to a line, because a container may have dozens, and the update's report has few lines.
    for names in variables.chunks(8) {
        let plural = if names.len() == 1 { "" } else { "s" };
        lines.push(format!("the variable{plural} {}", names.join(", ")));
    }

    lines.extend(labels);
    lines
}

/// Returns the ids of the containers that have the label of this update, newest first.
fn labelled(context: &mut Bench, ticket: &Ticket) -> Result<Vec<String>, String> {
    let filter = format!("--filter=label={LABEL}={ticket}");
    let mut command = docker(&["ps", "--all", "--quiet", "--no-trunc", &filter]);
    let ids = ask(&mut context.shell, &mut command)?;
    Ok(ids.lines().map(str::to_owned).collect())
}
