//! Runs the reflector.
//!
//! A thread with real-time priority reads each frame from a packet socket, asks the `Switch` what to do with the frame,
//! and sends it back at the right time.

use std::io;
use std::net::IpAddr;
use std::num::NonZero;
use std::os::fd::OwnedFd;
use std::process::{Command, Stdio};
use std::sync::{Arc, mpsc};
use std::time::Duration;

use anyhow::anyhow;
use gossip_records::clock;
use netem::Shaper;
use rustix::event::{EventfdFlags, PollFd, PollFlags, Timespec, eventfd, poll};
use tokio::sync::oneshot;

use super::lateness::LatenessHistogram;
use super::protocol::{Instruction, ReflectorResponse, ReflectorTally};
use super::socket::{FRAME_BUFFER_BYTES, PREFIX_BYTES, PacketSocket};
use super::switch::{Switch, Verdict};
use crate::backend::BackendError;
use crate::backend::ip::ip;

/// The maximum number of frames that are being delayed. With frames of 1,500 bytes they need about 400 MB.
const DELAYED_FRAMES_MAX: usize = 1 << 18;

/// The maximum number of frames that are read before delayed frames and instructions get their turn.
const READ_BATCH_MAX: usize = 16;

/// The thread's priority under `SCHED_FIFO`.
const REALTIME_PRIORITY: &str = "50";

/// An instruction for the reflector's thread, with the channel for its response.
type PendingCall = (Instruction, oneshot::Sender<ReflectorResponse>);

/// The handle of a running reflector. The reflector stops when the handle is dropped or its interface is removed.
#[derive(Debug)]
pub(crate) struct Reflector {
    /// The channel to the thread. It is `None` only while the handle is being dropped.
    calls: Option<mpsc::Sender<PendingCall>>,
    /// An eventfd that wakes the thread from its `poll`.
    wake_fd: Arc<OwnedFd>,
    /// A warning for the user, if the thread did not get real-time priority.
    pub(crate) warning: Option<String>,
}

impl Reflector {
    /// Starts to reflect the frames that leave through `parent` and arrive at `interface`, the other end of the veth
    /// pair.
    pub(crate) async fn start_behind(parent: &str, interface: &str, seed: u64) -> Result<Self, BackendError> {
        // A sender can pass many datagrams to the kernel as one (UDP_SEGMENT). They must be split before they reach the
        // reflector, so that each is judged separately.
        ip(&["link", "set", parent, "gso_max_segs", "1"]).await?;

        let fail = |error: io::Error| {
            let hint = if error.kind() == io::ErrorKind::PermissionDenied {
                " (this needs root)"
            } else {
                ""
            };
            BackendError::new(format!("start the reflector at {interface}"), format!("{error}{hint}"))
        };
        let socket = PacketSocket::open(interface).map_err(fail)?;
        let wake = eventfd(0, EventfdFlags::CLOEXEC | EventfdFlags::NONBLOCK).map_err(|error| fail(error.into()))?;
        let wake = Arc::new(wake);

        let (calls, call_receiver) = mpsc::channel();
        let (priority_sender, priority_receiver) = mpsc::channel();
        let mut driver = ReflectorDriver::new(socket, seed);
        let thread = std::thread::Builder::new().name("reflector".to_owned());
        let thread_wake = Arc::clone(&wake);

        let run = move || {
            let _ = priority_sender.send(raise_priority());
            if let Err(error) = driver.run(&call_receiver, &thread_wake) {
                tracing::info!(%error, "the reflector has ended");
            }
        };
        thread.spawn(run).map_err(fail)?;

        let warning = priority_receiver.recv().ok().and_then(Result::err).map(|reason| {
            format!("the reflector has no real-time priority ({reason:#}), so a busy machine will delay its frames")
        });
        Ok(Self { calls: Some(calls), wake_fd: wake, warning })
    }

    /// Passes an instruction to the thread, and waits for the response.
    pub(crate) async fn call(&self, instruction: Instruction) -> ReflectorResponse {
        let (respond, response) = oneshot::channel();
        if let Some(calls) = &self.calls {
            let _ = calls.send((instruction, respond));
        }
        self.wake_thread();

        response
            .await
            .unwrap_or_else(|_| Err("it has ended: was its network interface removed or shut down?".to_owned()))
    }

    fn wake_thread(&self) {
        let _ = rustix::io::write(&self.wake_fd, &1_u64.to_ne_bytes());
    }
}

impl Drop for Reflector {
    fn drop(&mut self) {
        // The thread exits when it wakes and finds the channel closed.
        self.calls = None;
        self.wake_thread();
    }
}

/// Gives the calling thread priority over all ordinary processes, and reduces its timer slack to one nanosecond.
/// Returns the reason if the priority is refused.
fn raise_priority() -> anyhow::Result<()> {
    let _ = rustix::thread::set_current_timer_slack(NonZero::new(1));
    let thread = rustix::thread::gettid().as_raw_nonzero().to_string();
    let output = Command::new("chrt")
        .args(["--fifo", "--pid", REALTIME_PRIORITY, &thread])
        .stdin(Stdio::null())
        .output();
    match output {
        Ok(output) if output.status.success() => Ok(()),
        Ok(output) => Err(anyhow!("{}", String::from_utf8_lossy(&output.stderr).trim())),
        Err(error) => Err(anyhow!("chrt: {error}")),
    }
}

/// A frame that is being delayed. The fields are the frame with its prefix, the host whose fault delays it, and the
/// verdict that has delayed it.
type DelayedFrame = (Vec<u8>, Option<IpAddr>, Verdict);

/// The state of the reflector's thread.
struct ReflectorDriver {
    socket: PacketSocket,
    switch: Switch,
    /// The delayed frames, ordered by the time at which they are due.
    delayed: Shaper<DelayedFrame>,
    /// The times by which datagrams were sent later than they were due.
    lateness: LatenessHistogram,
    /// The number of frames that were read since the last reset.
    frames_read: u64,
    /// The number of frames since the last reset that could not be sent, or for which `delayed` had no room.
    frames_unsent: u64,
    /// The socket's count of receive buffer overflows at the last reset.
    overflows_at_reset: u32,
}

impl ReflectorDriver {
    fn new(socket: PacketSocket, seed: u64) -> Self {
        let switch = Switch::new(socket.mac, seed);
        Self {
            socket,
            switch,
            delayed: Shaper::new(DELAYED_FRAMES_MAX),
            lateness: LatenessHistogram::default(),
            frames_read: 0,
            frames_unsent: 0,
            overflows_at_reset: 0,
        }
    }

    /// Handles frames, timers and instructions, until the channel of instructions is closed or the socket fails.
    fn run(&mut self, calls: &mpsc::Receiver<PendingCall>, wake: &OwnedFd) -> io::Result<()> {
        let mut buffer = vec![0; FRAME_BUFFER_BYTES];
        loop {
            let due = [self.delayed.next_due(), self.switch.next_advance_at()]
                .into_iter()
                .flatten()
                .min();
            let timeout = due.and_then(|due| Timespec::try_from(due.saturating_sub(now())).ok());
            let mut sources = [
                PollFd::new(&self.socket, PollFlags::IN),
                PollFd::new(wake, PollFlags::IN),
            ];
            match poll(&mut sources, timeout.as_ref()) {
                Ok(_) | Err(rustix::io::Errno::INTR) => {}
                Err(error) => return Err(error.into()),
            }
            let [has_frames, has_calls] = sources.map(|source| !source.revents().is_empty());

            self.send_due_frames();
            if has_frames {
                self.read_frames(&mut buffer)?;
            }
            self.switch.advance(now());

            if has_calls {
                let _ = rustix::io::read(wake, &mut [0; 8]);
                loop {
                    match calls.try_recv() {
                        Ok((instruction, respond)) => {
                            let _ = respond.send(self.handle_instruction(instruction));
                        }
                        Err(mpsc::TryRecvError::Empty) => break,
                        Err(mpsc::TryRecvError::Disconnected) => return Ok(()),
                    }
                }
            }
        }
    }

    /// Reads and handles up to `READ_BATCH_MAX` frames.
    fn read_frames(&mut self, buffer: &mut [u8]) -> io::Result<()> {
        for _ in 0..READ_BATCH_MAX {
            let Some(received) = self.socket.receive(buffer)? else {
                break;
            };
            let now = now();
            let frame = &buffer[..received.len];
            let arrival = now.saturating_sub(received.age);
            self.frames_read += 1;

            let judgement = self.switch.judge(now, frame.get(PREFIX_BYTES..).unwrap_or_default());
            self.apply_verdict(now, arrival, frame, judgement);
        }
        Ok(())
    }

    /// Drops, sends or delays a frame, as the verdict says. `Pass` means that faults do not apply to the frame, and
    /// `Deliver` that it has passed them all. A delay counts from `start`, and `cause` is the host whose fault causes
    /// the delay.
    fn apply_verdict(
        &mut self,
        now: Duration,
        start: Duration,
        frame: &[u8],
        (verdict, cause): (Verdict, Option<IpAddr>),
    ) {
        match verdict {
            Verdict::Drop => {}
            Verdict::Pass => self.frames_unsent += u64::from(self.socket.send(frame).is_err()),
            Verdict::Deliver(delay) if start + delay <= now => self.send_datagram(frame, start + delay, cause),
            Verdict::Deliver(delay) | Verdict::Forward(delay) | Verdict::Queue(delay, _) => {
                let delayed = (frame.to_vec(), cause, verdict);
                if self.delayed.push(now, start + delay, delayed).is_err() {
                    self.frames_unsent += 1;
                    if let Some(host) = cause {
                        // The frame has no lateness, because it is never sent.
                        self.switch.record_delayed(host, None);
                    }
                }
            }
        }
    }

    /// Sends the delayed frames that are due. A frame that has not passed all faults yet is judged again.
    fn send_due_frames(&mut self) {
        while let Some((due, (frame, cause, verdict))) = self.delayed.pop_due(now()) {
            let unprefixed = frame.get(PREFIX_BYTES..).unwrap_or_default();
            let (verdict, further_cause) = match verdict {
                Verdict::Forward(_) => self.switch.judge_arrival(now(), unprefixed),
                Verdict::Queue(_, passage) => self.switch.judge_release(now(), unprefixed, passage),
                Verdict::Deliver(_) | Verdict::Pass | Verdict::Drop => (Verdict::Deliver(Duration::ZERO), None),
            };
            self.apply_verdict(now(), due, &frame, (verdict, further_cause.or(cause)));
        }
    }

    /// Sends a datagram that was due at `due`, and records how late it is.
    fn send_datagram(&mut self, frame: &[u8], due: Duration, cause: Option<IpAddr>) {
        let late = now().saturating_sub(due);
        self.frames_unsent += u64::from(self.socket.send(frame).is_err());
        self.lateness.add(late);
        if let Some(host) = cause {
            self.switch.record_delayed(host, Some(late));
        }
    }

    /// Carries out an instruction.
    fn handle_instruction(&mut self, instruction: Instruction) -> ReflectorResponse {
        let now = now();
        match instruction {
            Instruction::Reset { seed, judge, nodes } => {
                self.switch.reset(seed, judge, nodes);
                self.lateness = LatenessHistogram::default();
                self.frames_read = 0;
                self.frames_unsent = 0;
                self.overflows_at_reset = self.socket.overflows;
            }
            Instruction::Impair { hosts, fault } => {
                for host in hosts {
                    self.switch.impair(now, host, &fault);
                }
            }
            Instruction::InterruptLinks { hosts, outage } => {
                for host in hosts {
                    self.switch.interrupt_links(now, host, &outage);
                }
            }
            Instruction::EndProcess(host) => self.switch.end_process(now, host),
            Instruction::ImpairAll(fault) => self.switch.impair_all(now, fault),
            Instruction::Heal => self.switch.heal(now),
            Instruction::Inject { from, to, payload } => {
                let mut frame = vec![0; PREFIX_BYTES];
                frame.extend(self.switch.build_frame(from, to, &payload)?);
                self.socket.send(&frame).map_err(|error| error.to_string())?;
            }
            Instruction::Collect => return Ok(Some(self.tally())),
        }
        Ok(None)
    }

    /// Returns the counts since the last reset.
    fn tally(&self) -> ReflectorTally {
        ReflectorTally {
            changes: self.switch.changes(),
            counts: self.switch.counts(),
            bandwidth: self.switch.bandwidth_counts(),
            unjudged: self.switch.unjudged,
            frames: self.frames_read,
            frames_dropped: self.frames_unsent + u64::from(self.socket.overflows.wrapping_sub(self.overflows_at_reset)),
            lateness_median_ns: self.lateness.quantile_ns(50),
            lateness_p99_ns: self.lateness.quantile_ns(99),
        }
    }
}

fn now() -> Duration {
    Duration::from_nanos(clock::now_ns())
}
