//! Describes the routes for guards, alarms, notification channels and the heartbeat.

use std::collections::BTreeMap;

use hearsay_home_core::model::Named;
use hearsay_home_core::model::channel::Channel;
use hearsay_home_core::model::guard::Guard;
use hearsay_home_core::model::heartbeat::Heartbeat;
use hearsay_home_core::model::schema::{Id, Name};
use hearsay_home_core::model::status::{
    AlarmStatus, ChannelStatus, GuardStatus, HeartbeatStatus, OfflineNotices, SafetyFinding,
};
use hearsay_web::openapi::Api;

use super::route;
use crate::api::guards::LiftRequest;
use crate::api::safety::{AlarmIds, OptionalHeartbeat};

pub(super) fn describe(api: &mut Api) {
    describe_guards(api);
    describe_alarms(api);
    describe_channels(api);
}

fn describe_guards(api: &mut Api) {
    route(api, "GET /api/guards", "All guards")
        .with("operationId", "listGuards")
        .returns::<Vec<Named<Guard>>>(200, "Their definitions.");

    route(api, "PUT /api/guards/{name}", "Create or replace a guard")
        .with("operationId", "putGuard")
        .with(
            "description",
            "409 if another guard or a thermostat could ask for another value of the point at the same time, or the \
             home would have more than 200 guards.",
        )
        .segment::<Id>("name", "The guard's name.")
        .body::<Guard>()
        .returns::<Named<Guard>>(200, "Replaced.")
        .returns::<Named<Guard>>(201, "Created.")
        .fails(&["Invalid", "Managed", "TooLarge", "NoResponse"]);

    route(api, "DELETE /api/guards/{name}", "Delete a guard")
        .with("operationId", "deleteGuard")
        .segment::<Id>("name", "The guard's name.")
        .returns_nothing(204, "Deleted.")
        .fails(&["Invalid", "NotFound", "Managed", "NoResponse"]);

    route(api, "GET /api/status/guards", "The status of each guard")
        .with("operationId", "listGuardStatuses")
        .returns::<BTreeMap<String, GuardStatus>>(200, "The statuses, by name.")
        .fails(&["NoAnswerFromModule"]);

    route(api, "POST /api/status/guards/{name}/lift", "Lift a guard for a time")
        .with("operationId", "liftGuard")
        .with(
            "description",
            "503 while the database cannot write: no lift begins, and an end takes effect, but a restart may undo it.",
        )
        .segment::<Id>("name", "The guard's name.")
        .body::<LiftRequest>()
        .returns::<GuardStatus>(200, "The status.")
        .fails(&["Invalid", "NotFound", "NoAnswerFromModule", "TooLarge", "NoResponse"]);

    route(api, "GET /api/status/safety", "The gaps in the protection of the home")
        .with("operationId", "listSafetyFindings")
        .returns::<Vec<SafetyFinding>>(200, "The findings, the most urgent first.")
        .fails(&["NoAnswerFromModule"]);
}

fn describe_alarms(api: &mut Api) {
    route(api, "GET /api/status/alarms", "The alarms that are on")
        .with("operationId", "listAlarms")
        .returns::<Vec<AlarmStatus>>(200, "The alarms.")
        .fails(&["NoAnswerFromModule"]);

    route(
        api,
        "POST /api/status/alarms/acknowledge",
        "End the reminders of an alarm; 409 if the point has no alarm now",
    )
    .with("operationId", "acknowledgeAlarm")
    .body::<AlarmIds>()
    .returns::<AlarmStatus>(200, "The alarm, with its first acknowledgement.")
    .fails(&["Invalid", "NotFound", "Conflict", "TooLarge", "NoResponse"]);

    route(api, "GET /api/status/heartbeat", "The outcome of the heartbeat's calls")
        .with("operationId", "getHeartbeatStatus")
        .returns::<HeartbeatStatus>(200, "The status.")
        .fails(&["NoAnswerFromModule"]);

    route(
        api,
        "GET /api/status/offline",
        "The provider's notices about a module that is offline; 409 at a module",
    )
    .with("operationId", "getOfflineNotices")
    .returns::<OfflineNotices>(200, "The status.")
    .fails(&["Conflict"]);

    route(
        api,
        "GET /api/heartbeat",
        "The URL that the module calls while it works",
    )
    .with("operationId", "getHeartbeat")
    .returns::<OptionalHeartbeat>(200, "The heartbeat, or an empty object.");

    route(api, "PUT /api/heartbeat", "Set it; url is required")
        .with("operationId", "putHeartbeat")
        .body::<Heartbeat>()
        .returns::<Heartbeat>(200, "The heartbeat.")
        .fails(&["Invalid", "Managed", "TooLarge", "NoResponse"]);

    route(api, "DELETE /api/heartbeat", "Stop the calls")
        .with("operationId", "deleteHeartbeat")
        .returns_nothing(204, "Deleted.")
        .fails(&["Managed", "NoResponse"]);
}

fn describe_channels(api: &mut Api) {
    route(api, "GET /api/channels", "All channels")
        .with("operationId", "listChannels")
        .returns::<Vec<Named<Channel>>>(200, "The channels.");

    route(api, "PUT /api/channels/{name}", "Create or replace a channel")
        .with("operationId", "putChannel")
        .with("description", "409 if the home would have more than 10 channels.")
        .segment::<Name>("name", "The channel's name.")
        .body::<Channel>()
        .returns::<Named<Channel>>(200, "Replaced.")
        .returns::<Named<Channel>>(201, "Created.")
        .fails(&["Invalid", "Managed", "TooLarge", "NoResponse"]);

    route(api, "DELETE /api/channels/{name}", "Delete a channel")
        .with("operationId", "deleteChannel")
        .with("description", "409 while a rule needs the channel.")
        .segment::<Name>("name", "The channel's name.")
        .returns_nothing(204, "Deleted.")
        .fails(&["Invalid", "NotFound", "Managed", "NoResponse"]);

    route(api, "GET /api/status/channels", "The queue of each channel")
        .with("operationId", "listChannelStatuses")
        .returns::<BTreeMap<String, ChannelStatus>>(200, "The statuses, by name.")
        .fails(&["NoAnswerFromModule"]);

    route(
        api,
        "POST /api/status/channels/{name}/test",
        "Queue a test notification; 409 if alarms fill the queue",
    )
    .with("operationId", "testChannel")
    .segment::<Name>("name", "The channel's name.")
    .returns::<ChannelStatus>(202, "Queued, not yet delivered.")
    .fails(&["Invalid", "NotFound", "NoAnswerFromModule", "NoResponse"]);
}
