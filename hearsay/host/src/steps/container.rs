//! The kind `container`. The old container is kept, stopped and under another name, so a restore revives it as it was.

use std::process::Command;

use control::installer::{Findings, Phase, Record, Side};
use control::model::release::Release;
use control::model::step::Ticket;
use serde::{Deserialize, Serialize};

use super::docker::{Container, ask, docker};
use super::kind::{Bench, Kind, changed, details, findings};
use super::services::Restarts;
use super::shell::has;

/// The label whose value is the ticket of the update that created a container.
const LABEL: &str = "hearsay.update";

pub(super) struct Containers;

#[derive(Serialize, Deserialize)]
struct Details {
    /// Id of the new image.
    image: String,
    old: Option<Old>,
}

#[derive(Serialize, Deserialize)]
struct Old {
    id: String,
    policy: String,
    was_started: bool,
}

impl Kind for Containers {
    fn prepare(
        &self,
        at: &mut Bench,
        ticket: &Ticket,
        new: &Release,
        current: Option<&Record>,
    ) -> Result<Findings, String> {
        if !has("docker") {
            return Err("this host has no docker: install it".to_owned());
        }
        let old = Container::find(&mut at.shell, &new.name)?;
        if old.as_ref().is_some_and(Container::is_temporary) {
            let name = &new.name;
            return Err(format!("{name} runs with --rm, so stopping would delete it: start it again without --rm"));
        }
        let image = obtain(at, new, old.as_ref())?;
        rehearse(at, ticket, new, &image)?;
        let has_image = |image: &str| old.as_ref().is_some_and(|old| old.image == image);
        let ours = current.filter(|record| details::<Details>(record).is_ok_and(|it| has_image(&it.image)));
        let is_same = |Record { phase, release, .. }: &Record| {
            *phase == Phase::Installed && (&release.version, &release.arguments) == (&new.version, &new.arguments)
        };
        let is_identical =
            !new.force && has_image(&image) && ours.is_some_and(is_same) && old.iter().any(Container::is_started);
        let previous = old.as_ref().map(|old| ours.map_or(old.image_name(), |it| &it.release.version).to_owned());
        let old = old.map(|old| Old { policy: old.policy(), was_started: old.is_started(), id: old.id });
        Ok(findings(previous, is_identical, &Details { image, old }))
    }

    fn confirm(&self, at: &mut Bench, record: &Record) -> Result<(), String> {
        let Details { image, old } = details(record)?;
        let found = Container::find(&mut at.shell, &record.release.name)?;
        let is_unchanged = found.map(|found| found.id) == old.map(|old| old.id)
            && inspect_image(at, image_name(&record.release), "{{.Id}}").is_ok_and(|id| id == image);
        if is_unchanged { Ok(()) } else { Err(changed(record)) }
    }

    fn install(&self, at: &mut Bench, record: &Record) -> Result<(), String> {
        let name = &record.release.name;
        if let Some(Old { id, .. }) = details::<Details>(record)?.old {
            at.shell.say(&format!("stopping the container {name}"));
            // The next start of the engine would otherwise run it beside the new one.
            ask(&mut at.shell, &mut docker(&["update", "--restart=no", &id]))?;
            ask(&mut at.shell, &mut docker(&["stop", &id]))?;
            ask(&mut at.shell, &mut docker(&["rename", &id, &format!("{name}-before-{}", record.ticket)]))?;
        }
        at.shell.say(&format!("starting the container {name}"));
        let id = ask(&mut at.shell, &mut create(&record.release, name, &record.ticket))?;
        ask(&mut at.shell, &mut docker(&["start", &id])).map(drop)
    }

    fn confirm_way_back(&self, at: &mut Bench, record: &Record) -> Result<(), String> {
        details::<Details>(record)?.old.iter().try_for_each(|old| find_old(at, &old.id).map(drop))
    }

    fn restore(&self, at: &mut Bench, record: &Record) -> Result<(), String> {
        let (name, Details { old, image }) = (&record.release.name, details(record)?);
        for id in labelled(at, &record.ticket)? {
            // `docker commit` passes the label on to an image, and so to other people's containers.
            if Container::find(&mut at.shell, &id)?.is_none_or(|found| found.image != image) {
                continue;
            }
            at.shell.say("removing the new container, whose last output was:");
            let _ = at.shell.run("docker logs", &mut docker(&["logs", "--tail=20", &id]));
            let _ = ask(&mut at.shell, &mut docker(&["stop", &id]));
            ask(&mut at.shell, &mut docker(&["rm", "--force", &id]))?;
        }
        let Some(Old { id, policy, was_started }) = old else { return Ok(()) };
        let found = find_old(at, &id)?;
        if found.name() != name {
            ask(&mut at.shell, &mut docker(&["rename", &id, name]))?;
        } else if found.policy() != policy {
            // The engine may still be carrying out the stop of a killed step.
            ask(&mut at.shell, &mut docker(&["stop", &id]))?;
        }
        ask(&mut at.shell, &mut docker(&["update", "--restart", &policy, &id]))?;
        if was_started {
            at.shell.say("starting the old container");
            ask(&mut at.shell, &mut docker(&["start", &id]))?;
        }
        Ok(())
    }

    fn check(&self, at: &mut Bench, record: &Record, side: Side) -> Result<(), String> {
        let (name, Details { image, old }) = (&record.release.name, details(record)?);
        let found = Container::find(&mut at.shell, name)?.ok_or_else(|| format!("there is no container {name}"))?;
        let is_right = if side == Side::New { found.image == image } else { old.is_some_and(|old| old.id == found.id) };
        if !is_right {
            return Err(format!("another container has the name {name}, with the image {}", found.image_name()));
        }
        let has_restarted = Restarts::of(&at.component).note("/container", found.restart_count);
        found.judge()?;
        if has_restarted { Err("the container ended, and Docker restarted it".to_owned()) } else { Ok(()) }
    }

    fn prune(&self, at: &mut Bench, kept: &[&Record]) -> Result<(), String> {
        let start = format!("{}-before-", at.component.name());
        let names = ask(&mut at.shell, &mut docker(&["ps", "--all", "--format={{.Names}}"]))?;
        for name in names.lines() {
            let ticket = name.strip_prefix(&start).and_then(|ticket| Ticket::try_from(ticket.to_owned()).ok());
            if ticket.is_some_and(|ticket| kept.iter().all(|record| record.ticket != ticket)) {
                ask(&mut at.shell, &mut docker(&["rm", name]))?;
            }
        }
        Ok(())
    }
}

fn find_old(at: &mut Bench, id: &str) -> Result<Container, String> {
    let found = Container::find(&mut at.shell, id)?;
    found.ok_or_else(|| "somebody has removed the old container: update to its version".to_owned())
}

fn image_name(release: &Release) -> &str {
    release.image.as_deref().unwrap_or_default()
}

fn inspect_image(at: &mut Bench, image: &str, format: &str) -> Result<String, String> {
    ask(&mut at.shell, &mut docker(&["image", "inspect", "--format", format, image]))
}

fn labelled(at: &mut Bench, ticket: &Ticket) -> Result<Vec<String>, String> {
    let ids = ask(
        &mut at.shell,
        &mut docker(&["ps", "--all", "--quiet", "--no-trunc", &format!("--filter=label={LABEL}={ticket}")]),
    )?;
    Ok(ids.lines().map(str::to_owned).collect())
}

/// Loads or pulls the image. Returns its id.
fn obtain(at: &mut Bench, new: &Release, old: Option<&Container>) -> Result<String, String> {
    let name = image_name(new);
    if let Some(artifact) = &new.artifact {
        let file = at.download(artifact)?;
        at.shell.say("loading the image");
        let output = ask(&mut at.shell, docker(&["load", "--quiet", "--input"]).arg(file))?;
        let loaded: Vec<&str> =
            output.lines().filter_map(|line| line.strip_prefix("Loaded ")?.rsplit(' ').next()).collect();
        // The host may have an older image of this name.
        let id = inspect_image(at, name, "{{.Id}}").ok();
        if id.is_none() || !loaded.iter().any(|image| inspect_image(at, image, "{{.Id}}").ok() == id) {
            return Err(format!("the file has {}, not {name}: change --image", loaded.join(", ")));
        }
    } else {
        at.shell.say(&format!("pulling {name}"));
        if let Err(error) = ask(&mut at.shell, &mut docker(&["pull", "--quiet", name])) {
            let failure = format!("cannot pull {name}: {error}");
            let id = inspect_image(at, name, "{{.Id}}").map_err(|_| &failure)?;
            // With a tag such as `latest` the update would succeed and change nothing.
            let is_running = old.is_some_and(|old| old.image == id);
            if is_running && !new.force && inspect_image(at, name, "{{len .RepoDigests}}")? != "0" {
                return Err(format!("{failure}. Use --force to keep the image that runs now"));
            }
            at.shell.say(&format!("warning: using this host's {name}, since {error}"));
        }
    }
    let built_for = inspect_image(at, name, "{{.Architecture}}")?;
    let engine = ask(&mut at.shell, &mut docker(&["version", "--format={{.Server.Arch}}"]))?;
    if built_for != engine && !new.arguments.iter().any(|argument| argument.starts_with("--platform")) {
        return Err(format!("{name} is for {built_for}, and this host is {engine}: use another image, or --platform"));
    }
    inspect_image(at, name, "{{.Id}}")
}

/// Creates and removes a container, so that Docker judges the options before anything stops.
fn rehearse(at: &mut Bench, ticket: &Ticket, new: &Release, image: &str) -> Result<(), String> {
    let name = format!("{}-trial-{ticket}", new.name);
    let id = ask(&mut at.shell, &mut create(new, &name, ticket))?;
    let trial = Container::find(&mut at.shell, &id);
    ask(&mut at.shell, &mut docker(&["rm", "--volumes", &id]))?;
    let problem = match trial? {
        Some(trial) if trial.is_temporary() => "--rm would delete the container when the next update stops it",
        Some(trial) if trial.name() != name => "--name is not possible: the container has the component's name",
        Some(trial) if trial.image == image => return Ok(()),
        _ => "a word among the options is taken for the image: write the container's command after a second --",
    };
    Err(problem.to_owned())
}

fn create(release: &Release, name: &str, ticket: &Ticket) -> Command {
    let mut parts = release.arguments.splitn(2, |argument| argument == "--");
    let (options, command) = (parts.next().unwrap_or_default(), parts.next().unwrap_or_default());
    let mut create = docker(&["create", "--name", name, "--label", &format!("{LABEL}={ticket}")]);
    create.args(options.iter().filter_map(|option| without_detach(option))).arg(image_name(release)).args(command);
    create
}

/// `docker create` has all options of `docker run` but this one.
fn without_detach(option: &str) -> Option<String> {
    let is_flags = option.strip_prefix('-').is_some_and(|flags| flags.chars().all(|flag| "dit".contains(flag)));
    match option {
        "-d" | "--detach" | "--detach=true" => None,
        _ if is_flags => Some(option.replace('d', "")),
        _ => Some(option.to_owned()),
    }
}

#[cfg(test)]
mod tests {
    use control::model::release;

    use super::*;

    #[test]
    fn options_come_before_the_image_and_the_command_after_it() {
        let mut release = Release::new("api", "3", release::Kind::Container);
        release.image = Some("api:3".to_owned());
        release.arguments = ["-d", "-itd", "-e", "A=b c", "--", "serve", "-d", "--"].map(str::to_owned).into();
        let command = create(&release, "api", &Ticket::from(1));
        let words: Vec<_> = command.get_args().skip(5).collect();
        assert_eq!(words, ["-it", "-e", "A=b c", "api:3", "serve", "-d", "--"]);
    }
}
