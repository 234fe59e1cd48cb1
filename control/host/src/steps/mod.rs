//! Runs the steps of software updates on a managed host: prepare, install, verify and restore. Each step is a process
//! `hearsay step VERB JSON`, and `hearsay_control::installer` decides what it does in which order.

mod archive;
pub(super) mod boot;
mod component;
pub(super) mod configuration;
mod container;
mod driver;
mod health;
mod kind;
mod lock;
pub(super) mod members;
mod module;
mod neighbours;
mod notes;
mod output;
mod own;
mod packages;
pub(super) mod report;
mod reserved;
mod restarts;
mod services;
mod shell;
mod site;
mod stale;
pub(super) mod tracker;
pub(super) mod transaction;
mod usage;

use std::ffi::OsString;
use std::io::{self, Write as _};
use std::path::{Path, PathBuf};
use std::pin::pin;
use std::process::ExitCode;
use std::task::{Context, Poll, Waker};

use anyhow::{Context as _, anyhow};
use hearsay_base::log_lines::message_line;
use hearsay_control::installer::{self, Failure};
use hearsay_control::model::step::{LATER, Step, Target, Ticket, YIELDED};
use hearsay_control::model::text;

use super::processes::TASK_MARK;
use crate::Error;
use component::ComponentFolder;
use site::ComponentSite;

/// The longest reason for a failure, in bytes.
const REASON_BYTES_MAX: usize = 2048;

/// This and the next two verbs start processes that belong to no task from the server. Their argument is not JSON, but
/// a component's folder or, for `DRAIN_VERB`, its log file.
const CHECK_VERB: &str = "check-health";
const RECOVER_VERB: &str = "recover";
const DRAIN_VERB: &str = "keep-output";

/// Runs `hearsay step VERB JSON`, or returns `None` for any other command line. It needs neither the argument parser
/// nor an async runtime.
///
/// The runner, the process that starts a step for a task, takes the reason for a failure from the last line of the
/// output.
pub fn run_if_requested() -> Option<Result<ExitCode, Error>> {
    let mut arguments = std::env::args_os().skip(1);
    arguments.next().filter(|command| command == "step")?;

    let usage = |problem: &str| Error::Usage(anyhow!("{problem}. Only an agent starts a step"));
    let Ok([verb, argument]) = <[OsString; 2]>::try_from(arguments.collect::<Vec<_>>()) else {
        return Some(Err(usage("a step has two arguments")));
    };

    let outcome = match &*verb.to_string_lossy() {
        CHECK_VERB => tracker::check_health(&ComponentFolder::from_path(argument.into())),
        RECOVER_VERB => tracker::recover(&ComponentFolder::from_path(argument.into())),
        // These three take the folder of a member. systemd runs the guard before it starts a member, and the supervisor
        // runs a member where there is no systemd.
        members::CHECK_VERB => members::check_health(Path::new(&argument)),
        members::GUARD_VERB => members::guard_start(Path::new(&argument)),
        members::SUPERVISE_VERB => members::supervise(Path::new(&argument)),
        DRAIN_VERB => {
            output::drain(io::stdin(), Path::new(&argument));
            Ok(())
        }
        verb => match (
            Step::parse(verb, &argument.to_string_lossy()),
            std::env::var_os(TASK_MARK),
        ) {
            (Ok(step), Some(order)) => run(&step, &PathBuf::from(order)),
            (Ok(_), None) => return Some(Err(usage(&format!("{TASK_MARK} is not set")))),
            (Err(error), _) => return Some(Err(usage(&format!("this version cannot read the step: {error:#}")))),
        },
    };

    Some(match outcome {
        Ok(()) => Ok(ExitCode::SUCCESS),
        Err(Failure::Failed(error)) => {
            let line = output::one_line(&format!("{error:#}"));
            Err(anyhow!(text::clean(&line, REASON_BYTES_MAX)).into())
        }
        Err(Failure::Yielded) => Ok(YIELDED.into()),
        Err(_) => {
            let line = message_line("this step cannot run now, and has to be repeated\n");
            let _ = io::stderr().write_all(line.as_bytes());

            // This exit code asks for the step to be repeated later.
            Ok(LATER.into())
        }
    })
}

/// Runs a step for a task. `order` is the task's folder, `orders/N` in the agent's data folder.
fn run(step: &Step, order: &Path) -> Result<(), Failure> {
    let data = order
        .ancestors()
        .nth(2)
        .with_context(|| format!("{TASK_MARK} is not the folder of an order"))?;
    let site =
        |name: &str, ticket: &Ticket| ComponentSite::new(ComponentFolder::new(data, name), Some((order, ticket)));
    let site_for = |target: &Target| site(&target.name, &target.ticket).map(|site| site.with_target(target));

    match step {
        Step::Prepare(ticket, release) => {
            let cgroups = std::fs::read_to_string("/proc/self/cgroup").unwrap_or_default();
            // An update of Hearsay itself adds the agent's systemd unit to the release's services.
            let mut release = own::with_agent_unit(release, &cgroups);
            // A patch upgrades installed packages. Its package manager is chosen now and saved in the update's record,
            // so that installing another one later changes nothing.
            if let Some(choice) = release.patch.as_mut().filter(|choice| choice.manager.is_none()) {
                choice.manager = Some(packages::system_manager()?);
            }
            run_to_completion(installer::prepare(&mut site(&release.name, ticket)?, ticket, &release))
        }
        Step::Install(target) => run_to_completion(installer::install(&mut site_for(target)?, &target.ticket)),
        Step::Verify(target) => run_to_completion(installer::verify(&mut site_for(target)?, &target.ticket)),
        Step::Restore(target) => run_to_completion(installer::restore(&mut site_for(target)?, &target.ticket)),
        Step::CheckRestore(target) => {
            run_to_completion(installer::check_restore(&mut site_for(target)?, &target.ticket))
        }
        // The runner, the parent of this process, reboots once this step has succeeded.
        Step::Reboot(target) => run_to_completion(installer::prepare_reboot(&mut site_for(target)?, &target.ticket)),
        Step::Resume(target) => run_to_completion(installer::resume(&mut site_for(target)?, &target.ticket)),
        Step::BeforeReboot(wait) => boot::await_sparing(data, order, wait),
        Step::AfterReboot(wait) => boot::await_members(data, order, wait),
        // A scan searches for upgrades of packages, and saves the result.
        Step::Scan(scan) => Ok(packages::scan(data, scan)?),
        Step::Compare(name) => Ok(configuration::compare(data, name)?),
        Step::CheckDrift {} => Ok(configuration::drift::search_all(data)?),
        Step::Service(step) => members::run(step, data, order),
        Step::Put(_) | Step::Get(_) => Err(anyhow!("only the runner of a task can {step}").into()),
    }
}

/// Runs a future of the installer to its end. One poll is enough, because a [`ComponentSite`] blocks and never yields.
fn run_to_completion<T>(work: impl Future<Output = T>) -> T {
    match pin!(work).poll(&mut Context::from_waker(Waker::noop())) {
        Poll::Ready(output) => output,
        Poll::Pending => unreachable!("a site never yields"),
    }
}

/// Returns the context "cannot VERB PATH" for an error.
fn cannot(verb: &str, path: &Path) -> impl Fn() -> String {
    move || format!("cannot {verb} {}", path.display())
}
