//! The event streams of a provider's API, and the requests that wait for a module. Both are driven by the bus's
//! [`ChangeNotice`]s. Each stream checks its caller's key every second, and so ends when that is revoked.

use std::collections::{BTreeMap, HashMap, VecDeque};
use std::mem;
use std::sync::Arc;
use std::time::Duration;

use futures_util::stream::BoxStream;
use futures_util::{StreamExt as _, stream};
use hearsay_home_core::model;
use hearsay_home_core::model::command::{Command, CommandState};
use hearsay_home_core::model::status::Inquiry;
use hearsay_home_core::model::view::{DeviceView, STREAMS_MAX, StreamUpdate};
use parking_lot::Mutex;
use tokio::sync::{OwnedSemaphorePermit, Semaphore, broadcast};
use tokio::time::{Instant, sleep_until, timeout_at};

use crate::api::access::{ApiProtocol, ChangeStream, LiveAccess as _};
use crate::folder::random_hex;
use crate::problem::Problem;
use crate::provider::bus::{BusMessage, ChangeNotice, Subject};
use crate::provider::context::{Caller, ProviderContext};
use crate::provider::drain::DrainPhase;
use crate::uplink::question::Question;
use crate::uplink::{DownMessage, decode};

const KEY_CHECK_INTERVAL: Duration = Duration::from_secs(1);

/// The maximum number of streams that check their keys at a time.
const KEY_CHECKS_MAX: usize = 2;
/// The longest time that a stream waits for its turn. After that, it checks its key anyway.
const KEY_CHECK_WAIT_MAX: Duration = Duration::from_secs(5);

/// The minimum time between two reads of a home's devices by one stream.
const COALESCE_INTERVAL: Duration = Duration::from_millis(100);

/// The time after which the devices are read without a notice, because a notice may have been lost.
const REFRESH_INTERVAL: Duration = Duration::from_secs(10);

/// The timeout for a module's answer to a question. It allows for one repeat of a lost message.
const ANSWER_TIMEOUT: Duration = Duration::from_secs(8);

type NoticeReceiver = broadcast::Receiver<Arc<ChangeNotice>>;

/// The channel of a home's notices, and the semaphore that limits the number of its streams.
type HomeChannel = (broadcast::Sender<Arc<ChangeNotice>>, Arc<Semaphore>);

/// Passes notices from the bus to the streams of this process.
pub(in crate::provider) struct NoticeHub {
    channels: Mutex<HashMap<String, HomeChannel>>,
    /// Streams check their keys in turn, so that thousands of checks do not queue up ahead of a command.
    key_check_permits: Semaphore,
}

impl Default for NoticeHub {
    fn default() -> Self {
        Self {
            channels: Mutex::default(),
            key_check_permits: Semaphore::new(KEY_CHECKS_MAX),
        }
    }
}

/// The state of one event stream.
struct UpdateStream {
    caller: Caller,
    notices: NoticeReceiver,
    /// The devices as the stream has last shown them, by id.
    shown_devices: BTreeMap<String, DeviceView>,
    /// The last shown state of each command whose result is still to be shown, by id.
    open_commands: HashMap<String, CommandState>,
    /// The updates that wait to be sent.
    queued_updates: VecDeque<StreamUpdate>,
    check_due: Instant,
    refresh_due: Instant,
    /// The earliest time of the next read of the devices, unless a command is confirmed.
    earliest_refresh: Instant,
    /// The stream's permits within the limits of its home and of the process.
    _permits: (OwnedSemaphorePermit, Option<OwnedSemaphorePermit>),
}

impl NoticeHub {
    /// Distributes `notices` to the subscribers of each home. It also erases the cached values of a deleted home.
    pub(in crate::provider) async fn run(
        self: Arc<Self>,
        context: Arc<ProviderContext>,
        mut notices: BoxStream<'static, BusMessage>,
    ) {
        while let Some(BusMessage { home, payload, .. }) = notices.next().await {
            let Ok(changed) = decode::<ChangeNotice>(&payload) else {
                continue;
            };
            if changed.deleted {
                let _ = context.cache.erase(&home).await;
            }

            let mut channels = self.channels.lock();
            // Sending fails when the home has no subscribers left.
            if channels
                .get(&home)
                .is_some_and(|(sender, _)| sender.send(Arc::new(changed)).is_err())
            {
                channels.remove(&home);
            }
        }
    }

    fn subscribe(&self, home: &str) -> (NoticeReceiver, Arc<Semaphore>) {
        let mut channels = self.channels.lock();
        let new_channel = || (broadcast::Sender::new(256), Arc::new(Semaphore::new(STREAMS_MAX)));
        let (sender, stream_permits) = channels.entry(home.to_owned()).or_insert_with(new_channel);
        (sender.subscribe(), Arc::clone(stream_permits))
    }

    /// Returns a stream of all devices, followed by each change of a device or a command. An error ends the stream.
    pub(super) fn watch(&self, caller: Caller, protocol: ApiProtocol) -> Result<ChangeStream<StreamUpdate>, Problem> {
        let (notices, stream_permits) = self.subscribe(&caller.home.name);
        let now = Instant::now();
        let permit = stream_permits
            .try_acquire_owned()
            .map_err(|_| model::Error::TooManyStreams);
        let permit = permit.inspect_err(|error| caller.context.limits.count_exceeded_limit("streams", error))?;
        let ProviderContext { stream_limit: streams, limits, drain, .. } = &*caller.context;
        let permits = (permit, streams.admit(protocol, limits)?);
        // The stream ends when this process, while shutting down, stops accepting connections.
        let closing = drain.reached(DrainPhase::Closing);

        let watcher = UpdateStream {
            caller,
            notices,
            shown_devices: BTreeMap::new(),
            open_commands: HashMap::new(),
            queued_updates: VecDeque::new(),
            check_due: now + KEY_CHECK_INTERVAL,
            refresh_due: now,
            earliest_refresh: now,
            _permits: permits,
        };
        let updates = stream::try_unfold(watcher, async |mut watcher| {
            Ok(Some((watcher.next_update().await?, watcher)))
        });
        let end = stream::iter([Err(stream_interrupted())]);
        Ok(updates.take_until(closing).chain(end).boxed())
    }

    /// Forwards an inquiry to the home's module, and returns its answer.
    pub(super) async fn forward_inquiry(
        &self,
        caller: &Caller,
        inquiry: Inquiry,
    ) -> Result<serde_json::Value, Problem> {
        // This fails at once if the provider knows that the module cannot be reached.
        caller.require_presence().await?;

        let (mut notices, _) = self.subscribe(&caller.home.name);
        let id = random_hex()?;
        let deadline = Instant::now() + ANSWER_TIMEOUT;
        let down = DownMessage {
            question: Some(Question { id: id.clone(), inquiry }),
            ..DownMessage::default()
        };
        caller
            .context
            .bus
            .publish(Subject::Down, &caller.home.name, &down)
            .await;

        while let Ok(Ok(changed)) = timeout_at(deadline, notices.recv()).await {
            if let Some(answer) = changed.answers.iter().find(|answer| answer.id == id) {
                return answer.result();
            }
        }
        Err(Problem::new(
            503,
            "module not connected",
            "the module does not respond: check its internet connection",
        ))
    }

    /// Returns the command with `id` as soon as it has a result, or in its open state after a second.
    pub(super) async fn poll_outcome(&self, caller: &Caller, id: &str) -> Result<Command, Problem> {
        let (mut notices, _) = self.subscribe(&caller.home.name);
        let command = caller.command(id.to_owned()).await?;
        let deadline = Instant::now() + KEY_CHECK_INTERVAL;

        while command.state.is_open()
            && let Ok(Ok(changed)) = timeout_at(deadline, notices.recv()).await
        {
            if let Some(result) = changed.commands.iter().find(|it| it.id == id && !it.state.is_open()) {
                return Ok(result.clone());
            }
        }
        Ok(command)
    }
}

/// Returns the error that ends a stream whose caller may go on with a new one.
pub(in crate::provider) fn stream_interrupted() -> Problem {
    Problem::new(503, "stream ended", "the stream was interrupted: open it again")
}

impl UpdateStream {
    async fn next_update(&mut self) -> Result<StreamUpdate, Problem> {
        loop {
            if Instant::now() >= self.check_due {
                self.recheck_key_and_commands().await?;
            }
            if let Some(update) = self.queued_updates.pop_front() {
                return Ok(update);
            }

            tokio::select! {
                biased;
                () = sleep_until(self.refresh_due.max(self.earliest_refresh)) => self.refresh_devices().await?,
                changed = self.notices.recv() => {
                    let changed = changed.map_err(|_| model::Error::StreamTooSlow)?;
                    self.refresh_due = Instant::now();
                    // Read the devices first, so that the value that confirms a command comes before the confirmation.
                    if changed.commands.iter().any(|command| command.state == CommandState::Confirmed) {
                        self.refresh_devices().await?;
                    }
                    changed.commands.iter().for_each(|command| self.queue_command(command));
                }
                () = sleep_until(self.check_due) => {}
            }
        }
    }

    /// Queues the state of a command, if the key may see it.
    fn queue_command(&mut self, command: &Command) {
        if !self.caller.key.can_see_command(command) {
            return;
        }

        if command.state.is_open() {
            self.open_commands.insert(command.id.clone(), command.state);
        } else {
            self.open_commands.remove(&command.id);
        }
        self.queued_updates.push_back(StreamUpdate::Command(
            self.caller.settings.complete_command(command.clone()),
        ));
    }

    /// Checks the key again, and shows the open commands whose state has changed without a notice. A command becomes
    /// `Unknown` by the passing of time, so that state never has a notice.
    async fn recheck_key_and_commands(&mut self) -> Result<(), Problem> {
        let hub = Arc::clone(&self.caller.context.hub);
        let _turn = timeout_at(Instant::now() + KEY_CHECK_WAIT_MAX, hub.key_check_permits.acquire()).await;
        self.caller.reload().await?;
        self.check_due = Instant::now() + KEY_CHECK_INTERVAL;

        for (id, shown) in self.open_commands.clone() {
            let command = self.caller.command(id).await?;
            if command.state != shown && (command.state == CommandState::Unknown || self.notices.is_empty()) {
                self.queue_command(&command);
            }
        }
        Ok(())
    }

    /// Reads all devices, and queues those that have changed or been removed.
    async fn refresh_devices(&mut self) -> Result<(), Problem> {
        let start = Instant::now();
        self.caller.reload().await?;

        let mut removed = mem::take(&mut self.shown_devices);
        for device in self.caller.cached_devices().await? {
            if removed.remove(&device.id).as_ref() != Some(&device) {
                self.queued_updates.push_back(StreamUpdate::Device(device.clone()));
            }
            self.shown_devices.insert(device.id.clone(), device);
        }
        // A removed device is shown as a view without points, and without the name that it gave itself.
        self.queued_updates.extend(
            removed
                .keys()
                .map(|id| StreamUpdate::Device(DeviceView::new(id, None, &self.caller.settings))),
        );

        // The pause grows with the time that the read took, so a large home is read less often.
        self.earliest_refresh = start + COALESCE_INTERVAL.max(5 * start.elapsed());
        self.refresh_due = start + REFRESH_INTERVAL;
        Ok(())
    }
}
