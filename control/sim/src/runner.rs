//! Simulates `hearsay runner`. An order's action is either a command, whose output and duration are random here, or a
//! step of an update.

use std::cell::RefCell;
use std::path::PathBuf;
use std::rc::Rc;
use std::time::Duration;

use hearsay_control::host::{Folder, without_code};
use hearsay_control::installer::Failure;
use hearsay_control::model::action::Action;
use hearsay_control::model::options::Work;
use hearsay_control::model::step::{LATER, Step, YIELDED};
use hearsay_control::session::{Order, Outcome, TaskResult};

use super::base::SimContext;
use super::checkers::{ExclusiveChecker, output_byte};
use super::disk::File;
use super::process::{Command, Machine, Process};
use super::server::TASK_VARIABLE;

/// The longest time that the processes of a cancelled or timed-out command take to end.
const STOP_DELAY_MAX: Duration = Duration::from_secs(10);

/// A simulated runner process.
pub(super) struct Runner {
    process: Process,
    /// The order's folder on the host's disk.
    folder: PathBuf,
    /// The order's open file. Its lock shows the agent that the runner is alive.
    _file: File,
    order: Order,
    state: RunnerState,
    /// The number of bytes that the command has written.
    bytes_written: usize,
    /// True until a write to the log fails because the disk is full.
    is_logging: bool,
    /// True if the runner reboots the machine once its step has succeeded.
    reboots: bool,
}

enum RunnerState {
    /// The runner is starting up. At this time it checks for a cancellation, and then starts the command.
    Starting(Duration),
    /// The command is running. The fields are its start time and its end time.
    RunningCommand(Duration, Duration),
    /// A step of an update is running. The fields are its start time and whether a cancellation may interrupt it.
    RunningStep(Duration, bool),
    /// The command is being stopped. The fields are the time at which its processes have ended, and the outcome and
    /// reason to report.
    Stopping(Duration, Outcome, &'static str),
}

impl Runner {
    /// Creates the runner of the order in `file`. Returns `None` if the file does not contain a valid order.
    pub(super) fn start(context: &mut SimContext, process: Process, folder: PathBuf, file: &File) -> Option<Self> {
        let order = serde_json::from_slice(&file.content).ok()?;
        let state = RunnerState::Starting(
            context.now.steady + context.draw.duration_between(Duration::ZERO, Duration::from_secs(2)),
        );
        Some(Self {
            process,
            folder,
            _file: file.clone(),
            order,
            state,
            bytes_written: 0,
            is_logging: true,
            reboots: false,
        })
    }

    /// Returns the unique name by which the checkers know the order's task.
    pub(super) fn task(&self) -> &str {
        &self.order.variables[TASK_VARIABLE]
    }

    /// Advances the runner by one simulation step. Returns whether it is still alive.
    pub(super) fn step(&mut self, context: &mut SimContext, machine: &Rc<RefCell<Machine>>) -> bool {
        let now = context.now.steady;
        let is_cancelled = self.folder().is_cancelled();
        let number = self.order.number;

        match self.state {
            RunnerState::Starting(at) if at > now => true,
            RunnerState::Starting(_) if is_cancelled => self.finish(
                context,
                &without_code(number, Outcome::Canceled, "cancelled before it started", 0),
            ),

            RunnerState::Starting(_) => {
                self.start_command(context, machine);
                true
            }

            RunnerState::RunningCommand(begin, end) => {
                self.write_output(context);
                if end <= now {
                    machine.borrow_mut().commands.remove(&self.folder);
                    let exit_code = i32::from(context.draw.chance(10));
                    let outcome = if exit_code == 0 {
                        Outcome::Successful
                    } else {
                        Outcome::Failed
                    };
                    let result = TaskResult {
                        order: number,
                        outcome,
                        exit_code,
                        reason: String::new(),
                        log_bytes: self.bytes_written as u64,
                    };
                    return self.finish(context, &result);
                }

                let stopped_at = now + context.draw.duration_between(Duration::ZERO, STOP_DELAY_MAX);
                if is_cancelled {
                    self.state = RunnerState::Stopping(stopped_at, Outcome::Canceled, "cancelled");
                } else if now >= begin + Duration::from_secs(self.order.timeout_seconds.into()) {
                    self.state = RunnerState::Stopping(stopped_at, Outcome::Failed, "the command took too long");
                }
                true
            }

            RunnerState::RunningStep(begin, is_interruptible) => {
                let is_late = now >= begin + Duration::from_secs(self.order.timeout_seconds.into());
                let result = self.poll_update_step(&mut machine.borrow_mut(), is_cancelled, is_interruptible, is_late);
                match result {
                    None => true,
                    // The runner ends without a result, and the agent reports one after the boot.
                    Some(TaskResult { outcome: Outcome::Successful, .. }) if self.reboots => {
                        let mut machine = machine.borrow_mut();
                        machine.reboot_orders.insert(self.folder.clone());
                        machine.is_shutting_down = true;
                        false
                    }
                    Some(result) => self.finish(context, &result),
                }
            }

            RunnerState::Stopping(stopped_at, ..) if stopped_at > now => true,
            RunnerState::Stopping(_, outcome, reason) => {
                machine.borrow_mut().commands.remove(&self.folder);
                self.finish(
                    context,
                    &without_code(number, outcome, reason, self.bytes_written as u64),
                )
            }
        }
    }

    /// Returns the result of the update's step if it has ended, or if the runner now kills it because of a timeout
    /// (`is_late`) or a cancellation. Returns `None` while the step goes on. The step runs in `machine.update_site`,
    /// which simulates the host's installed software.
    fn poll_update_step(
        &self,
        machine: &mut Machine,
        is_cancelled: bool,
        is_interruptible: bool,
        is_late: bool,
    ) -> Option<TaskResult> {
        let step_key = self.folder.to_string_lossy();
        let number = self.order.number;
        if is_cancelled {
            machine.update_site.cancel(&step_key);
        }

        let result = match machine.update_site.take_result(&step_key) {
            Some(Ok(())) => without_code(number, Outcome::Successful, "", 0),
            Some(Err(Failure::Failed(reason))) => without_code(number, Outcome::Failed, &format!("{reason:#}"), 0),
            Some(Err(Failure::Yielded)) => TaskResult {
                exit_code: YIELDED.into(),
                ..without_code(number, Outcome::Failed, "", 0)
            },
            // The exit code `LATER` asks the server to try the step again later.
            Some(Err(_)) => TaskResult {
                exit_code: LATER.into(),
                ..without_code(number, Outcome::Failed, "", 0)
            },
            None if is_late || (is_cancelled && is_interruptible) => {
                machine.update_site.kill(&step_key);
                let outcome = if is_late { Outcome::Failed } else { Outcome::Canceled };
                without_code(number, outcome, "ended by the runner", 0)
            }
            None => return None,
        };

        machine.commands.remove(&self.folder);
        Some(result)
    }

    fn folder(&self) -> Folder<'_, Process> {
        Folder::new(&self.process, self.folder.clone())
    }

    /// Reports the start to the checkers, and starts the command or the update's step.
    fn start_command(&mut self, context: &mut SimContext, machine: &Rc<RefCell<Machine>>) {
        let now = context.now.steady;
        let task = self.task().to_owned();
        let command = Command {
            task: task.clone(),
            is_exclusive: self.order.exclusive,
        };
        let mut machine = machine.borrow_mut();

        context.log(|| format!("task {task} starts as order {}", self.order.number));
        // A task must start at most once, and not after it has ended.
        let verdict = context.checkers.once.on_start(&task);
        context.checkers.record("once", verdict);
        let verdict = context.checkers.ended.on_start(&task);
        context.checkers.record("ended", verdict);
        context.checkers.record(
            "exclusive",
            ExclusiveChecker::check_start(&command, machine.commands.values()),
        );

        machine.commands.insert(self.folder.clone(), command);
        if let Ok(Work { action: Action::Step(step), options }) = Work::from_json(&self.order.action) {
            self.reboots = matches!(step, Step::Reboot(_));
            self.state = RunnerState::RunningStep(now, !step.is_uninterruptible());
            return machine
                .update_site
                .start_step(&self.folder.to_string_lossy(), step, options.stdin);
        }

        let duration = Duration::from_secs(context.draw.below(u64::from(self.order.timeout_seconds) + 1));
        let is_stuck = context.fault_per_mille(50);
        self.state = RunnerState::RunningCommand(now, if is_stuck { Duration::MAX } else { now + duration });
    }

    /// Appends a few bytes of the command's output to the log.
    fn write_output(&mut self, context: &mut SimContext) {
        let length = context.draw.below(20) as usize;
        let bytes: Vec<u8> = (self.bytes_written..self.bytes_written + length)
            .map(|at| output_byte(self.task(), at))
            .collect();
        self.bytes_written += length;
        if self.is_logging && self.process.write_log(&self.folder, &bytes).is_err() {
            self.is_logging = false;
            context.checkers.logs.allow_loss(self.task());
        }
    }

    /// Writes the result, during which the runner may die. Always returns false, because the runner then exits.
    fn finish(&mut self, context: &mut SimContext, result: &TaskResult) -> bool {
        if context.fault_per_mille(30) {
            context.count_event("runners die while they write the result", self.task());
            let disk_operations = context.draw.between(1, 4);
            self.process.die_after(disk_operations);
        }

        // The error can be ignored: if there is no result, the agent notices that the order's lock is free.
        let _ = self.folder().write_result(result);
        false
    }
}
