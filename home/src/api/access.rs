//! The operations on a home, which REST and gRPC call. Module and provider both implement them, with their checks of
//! the caller's rights. Each trait is the work of one role of a provider.

use std::ops::Range;

use futures_util::stream::BoxStream;
use hearsay_home_core::model;
use hearsay_home_core::model::command::{Command, Order};
use hearsay_home_core::model::energy::overview::{EnergyOverview, OverviewCount};
use hearsay_home_core::model::history::{History, HistoryQuery};
use hearsay_home_core::model::rule::PointDescriptions;
use hearsay_home_core::model::settings::{DevicePatch, Key, Role, Settings};
use hearsay_home_core::model::status::{Inquiry, OfflineNotices};
use hearsay_home_core::model::summary::Sample;
use hearsay_home_core::model::summary::consumption::{Consumption, ConsumptionQuery};
use hearsay_home_core::model::view::{DeviceList, DeviceView, Session, StreamUpdate};
use serde_json::Value;

use crate::problem::Problem;

/// A stream of changes, which ends after its first error.
pub(crate) type ChangeStream<T> = BoxStream<'static, Result<T, Problem>>;

/// The protocol in which a user has made a request.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum ApiProtocol {
    Http,
    Grpc,
}

/// A server that finds a home by a caller's key.
pub(crate) trait Authenticator: Send + Sync + 'static {
    type Caller: LiveAccess + HistoryAccess;

    /// Authenticates a caller by the value of the header `authorization`.
    fn authenticate(&self, authorization: Option<&str>) -> impl Future<Output = Result<Self::Caller, Problem>> + Send;
}

/// An authenticated caller's access to the settings of a home.
pub(crate) trait HomeAccess: Clone + Send + Sync + 'static {
    fn key(&self) -> &Key;

    /// Reads the settings, if the caller's key has at least this role.
    fn read_settings<T>(&self, role: Role, read: impl FnOnce(&Settings) -> T) -> Result<T, Problem>;

    /// Commits a change of the settings, if the caller is an owner.
    fn edit_settings<T: Send + 'static>(
        self,
        change: impl Fn(&mut Settings, &dyn PointDescriptions) -> Result<T, model::Error> + Send + Sync + 'static,
    ) -> impl Future<Output = Result<T, Problem>> + Send;

    /// Changes the name, room or other overrides of a device, and returns the changed device.
    fn relabel_device(self, id: String, patch: DevicePatch)
    -> impl Future<Output = Result<DeviceView, Problem>> + Send;

    fn delete_device(self, id: String) -> impl Future<Output = Result<(), Problem>> + Send;
}

/// Access to the running home: its values, its commands and the status of its automations.
pub(crate) trait LiveAccess: HomeAccess {
    fn session(&self) -> impl Future<Output = Result<Session, Problem>> + Send;

    fn devices(&self) -> impl Future<Output = Result<DeviceList, Problem>> + Send;

    fn device(&self, id: String) -> impl Future<Output = Result<DeviceView, Problem>> + Send;

    /// Returns a stream of all devices, followed by each change of a device or a command.
    fn watch(self, protocol: ApiProtocol) -> Result<ChangeStream<StreamUpdate>, Problem>;

    /// Returns the recent commands that the key may see, each in its latest state.
    fn commands(&self) -> impl Future<Output = Result<Vec<Command>, Problem>> + Send;

    fn command(&self, id: String) -> impl Future<Output = Result<Command, Problem>> + Send;

    /// Submits a command under an id, unless that id exists already. Returns the command, and whether this call created
    /// it.
    fn submit_order(self, id: String, order: Order) -> impl Future<Output = Result<(Command, bool), Problem>> + Send;

    /// Works like `submit_order`, with the rights that a member has through a scene.
    fn submit_for_scene(
        self,
        id: String,
        order: Order,
    ) -> impl Future<Output = Result<(Command, bool), Problem>> + Send;

    /// Waits until a command has a result, and returns it.
    fn await_outcome(self, id: String) -> impl Future<Output = Result<Command, Problem>> + Send;

    /// Passes an inquiry to the running module, and returns its answer.
    fn inquire(self, inquiry: Inquiry) -> impl Future<Output = Result<Value, Problem>> + Send;

    /// Returns the status of the notices that a provider sends when the home's module goes offline.
    fn offline_notices(self) -> impl Future<Output = Result<OfflineNotices, Problem>> + Send;
}

/// Access to the history of a home. Each method needs the role `member`.
pub(crate) trait HistoryAccess: HomeAccess {
    fn history(&self, query: HistoryQuery) -> impl Future<Output = Result<History, Problem>> + Send;

    fn consumption(&self, query: ConsumptionQuery) -> impl Future<Output = Result<Consumption, Problem>> + Send;

    /// Returns all devices. Their points need not have values.
    fn all_devices(&self) -> impl Future<Output = Result<Vec<DeviceView>, Problem>> + Send;

    /// Passes the summaries of its meters to `count`, and returns the result.
    fn count_house(&self, count: OverviewCount) -> impl Future<Output = Result<EnergyOverview, Problem>> + Send;

    /// Returns a point's readings within `times`, in order of time. It may stop once it has more than
    /// `CorrectionPlan::READINGS_MAX`. Fails if the point has neither a description nor any history.
    fn meter_readings(
        &self,
        device: &str,
        point: &str,
        times: Range<i64>,
    ) -> impl Future<Output = Result<Vec<(i64, Sample)>, Problem>> + Send;
}
