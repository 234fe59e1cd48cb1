//! Describes the routes for webhooks.

use hearsay_web::openapi::Api;

use super::COMMON_FAILURES;
use crate::api::webhooks::{Delivery, SetAsideQuery, SetAsideView};
use crate::service::webhooks::WebhookView;
use crate::webhooks::WebhookEdit;

form!(NewWebhook, WebhookEdit, ["name", "url"], |name| !matches!(
    name,
    "new_secret" | "keep_old_secret"
));

pub(super) fn describe(api: &mut Api) {
    api.route(
        "GET /api/webhooks",
        "The webhooks. All their routes need the role admin in all clusters",
    )
    .returns::<Vec<WebhookView>>(200, "The webhooks, by name")
    .fails(&["NoToken", "NotAllowed", "NotNow"]);

    api.route("POST /api/webhooks", "Add a webhook, which gets the events from now on")
        .with(
            "description",
            "409 if the name is taken, or the server has 32 webhooks.",
        )
        .body::<NewWebhook>()
        .returns::<WebhookView>(201, "The webhook, with its secret")
        .fails(COMMON_FAILURES)
        .fails(&["Conflict", "TooLong"]);

    api.route("GET /api/webhooks/{name}", "A webhook")
        .segment::<String>("name", "Name of the webhook")
        .returns::<WebhookView>(200, "The webhook")
        .fails(COMMON_FAILURES)
        .fails(&["NotFound", "Conflict"]);

    api.route(
        "PATCH /api/webhooks/{name}",
        "Change the named settings of a webhook. It keeps the events that it has not delivered",
    )
    .segment::<String>("name", "Name of the webhook")
    .body::<WebhookEdit>()
    .returns::<WebhookView>(200, "The webhook")
    .fails(COMMON_FAILURES)
    .fails(&["NotFound", "Conflict", "TooLong"]);

    api.route("DELETE /api/webhooks/{name}", "Remove a webhook")
        .segment::<String>("name", "Name of the webhook")
        .returns_nothing(204, "It is removed")
        .fails(COMMON_FAILURES)
        .fails(&["NotFound"]);

    api.route(
        "POST /api/webhooks/{name}/test",
        "Send one message of the type `webhook.test` now",
    )
    .segment::<String>("name", "Name of the webhook")
    .returns::<Delivery>(200, "The outcome")
    .fails(COMMON_FAILURES)
    .fails(&["NotFound", "Conflict"]);

    api.route(
        "POST /api/webhooks/{name}/resume",
        "Enable a disabled webhook, and make its next attempt now",
    )
    .segment::<String>("name", "Name of the webhook")
    .returns::<WebhookView>(200, "The webhook")
    .fails(COMMON_FAILURES)
    .fails(&["NotFound", "Conflict"]);

    api.route(
        "GET /api/webhooks/{name}/set-aside",
        "The messages that the receiver has refused and the webhook has set aside, the oldest first",
    )
    .segment::<String>("name", "Name of the webhook")
    .query::<SetAsideQuery>()
    .returns::<Vec<SetAsideView>>(200, "The messages")
    .fails(COMMON_FAILURES)
    .fails(&["NotFound", "Conflict"]);

    api.route(
        "DELETE /api/webhooks/{name}/set-aside/{event}",
        "Discard a message that was set aside",
    )
    .segment::<String>("name", "Name of the webhook")
    .segment::<u64>("event", "Number of the event")
    .returns_nothing(204, "It is discarded")
    .fails(COMMON_FAILURES)
    .fails(&["NotFound", "Conflict"]);

    api.route(
        "POST /api/webhooks/{name}/set-aside/{event}/send",
        "Send a message that was set aside once more. If it is delivered, it leaves the list",
    )
    .segment::<String>("name", "Name of the webhook")
    .segment::<u64>("event", "Number of the event")
    .returns::<Delivery>(200, "The outcome")
    .fails(COMMON_FAILURES)
    .fails(&["NotFound", "Conflict"]);
}
