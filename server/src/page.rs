//! Serves the files of the control server's web UI, which are embedded in the program. The UI uses the API like any
//! other client.

use axum::Router;
use gossip_node::http::{PageFile, page_routes};

const JAVASCRIPT: &str = "text/javascript";

/// The URL path, the media type and the content of each file.
const FILES: [PageFile; 63] = [
    ("/", "text/html", include_str!("page/index.html")),
    ("/server.css", "text/css", include_str!("page/server.css")),
    ("/updates.css", "text/css", include_str!("page/updates.css")),
    ("/services.css", "text/css", include_str!("page/services.css")),
    ("/overview.css", "text/css", include_str!("page/overview.css")),
    ("/app.js", JAVASCRIPT, include_str!("page/app.js")),
    ("/api.js", JAVASCRIPT, include_str!("page/api.js")),
    ("/texts.js", JAVASCRIPT, include_str!("page/texts.js")),
    ("/hosts.js", JAVASCRIPT, include_str!("page/hosts.js")),
    ("/run.js", JAVASCRIPT, include_str!("page/run.js")),
    ("/jobs.js", JAVASCRIPT, include_str!("page/jobs.js")),
    ("/job.js", JAVASCRIPT, include_str!("page/job.js")),
    ("/progress.js", JAVASCRIPT, include_str!("page/progress.js")),
    ("/stage.js", JAVASCRIPT, include_str!("page/stage.js")),
    ("/groups.js", JAVASCRIPT, include_str!("page/groups.js")),
    ("/result.js", JAVASCRIPT, include_str!("page/result.js")),
    ("/output.js", JAVASCRIPT, include_str!("page/output.js")),
    ("/terminal.js", JAVASCRIPT, include_str!("page/terminal.js")),
    ("/log.js", JAVASCRIPT, include_str!("page/log.js")),
    ("/accounts.js", JAVASCRIPT, include_str!("page/accounts.js")),
    ("/history.js", JAVASCRIPT, include_str!("page/history.js")),
    ("/roles.js", JAVASCRIPT, include_str!("page/roles.js")),
    ("/health.js", JAVASCRIPT, include_str!("page/health.js")),
    ("/updates.js", JAVASCRIPT, include_str!("page/updates.js")),
    ("/update.js", JAVASCRIPT, include_str!("page/update.js")),
    ("/update-hosts.js", JAVASCRIPT, include_str!("page/update-hosts.js")),
    ("/patches.js", JAVASCRIPT, include_str!("page/patches.js")),
    ("/packages.js", JAVASCRIPT, include_str!("page/packages.js")),
    ("/new-patch.js", JAVASCRIPT, include_str!("page/new-patch.js")),
    ("/rollout.js", JAVASCRIPT, include_str!("page/rollout.js")),
    ("/new-update.js", JAVASCRIPT, include_str!("page/new-update.js")),
    ("/release.js", JAVASCRIPT, include_str!("page/release.js")),
    ("/preview.js", JAVASCRIPT, include_str!("page/preview.js")),
    ("/upload.js", JAVASCRIPT, include_str!("page/upload.js")),
    ("/sha256.js", JAVASCRIPT, include_str!("page/sha256.js")),
    ("/services.js", JAVASCRIPT, include_str!("page/services.js")),
    ("/service.js", JAVASCRIPT, include_str!("page/service.js")),
    ("/service-parts.js", JAVASCRIPT, include_str!("page/service-parts.js")),
    (
        "/service-members.js",
        JAVASCRIPT,
        include_str!("page/service-members.js"),
    ),
    (
        "/service-request.js",
        JAVASCRIPT,
        include_str!("page/service-request.js"),
    ),
    ("/new-service.js", JAVASCRIPT, include_str!("page/new-service.js")),
    ("/overview.js", JAVASCRIPT, include_str!("page/overview.js")),
    ("/attention.js", JAVASCRIPT, include_str!("page/attention.js")),
    ("/batches.js", JAVASCRIPT, include_str!("page/batches.js")),
    ("/schedules.js", JAVASCRIPT, include_str!("page/schedules.js")),
    ("/ask.js", JAVASCRIPT, include_str!("page/ask.js")),
    ("/menu.css", "text/css", include_str!("page/menu.css")),
    ("/menu.js", JAVASCRIPT, include_str!("page/menu.js")),
    ("/places.js", JAVASCRIPT, include_str!("page/places.js")),
    (
        "/schedule-access.js",
        JAVASCRIPT,
        include_str!("page/schedule-access.js"),
    ),
    ("/schedule-chart.js", JAVASCRIPT, include_str!("page/schedule-chart.js")),
    ("/schedule-draft.js", JAVASCRIPT, include_str!("page/schedule-draft.js")),
    (
        "/schedule-fields.js",
        JAVASCRIPT,
        include_str!("page/schedule-fields.js"),
    ),
    ("/schedule-form.js", JAVASCRIPT, include_str!("page/schedule-form.js")),
    ("/schedule-parts.js", JAVASCRIPT, include_str!("page/schedule-parts.js")),
    ("/schedule-run.js", JAVASCRIPT, include_str!("page/schedule-run.js")),
    ("/schedule-times.js", JAVASCRIPT, include_str!("page/schedule-times.js")),
    ("/schedule.js", JAVASCRIPT, include_str!("page/schedule.js")),
    ("/schedules.css", "text/css", include_str!("page/schedules.css")),
    ("/secrets.js", JAVASCRIPT, include_str!("page/secrets.js")),
    ("/webhook-form.js", JAVASCRIPT, include_str!("page/webhook-form.js")),
    ("/webhooks.js", JAVASCRIPT, include_str!("page/webhooks.js")),
    ("/words.js", JAVASCRIPT, include_str!("page/words.js")),
];

pub(crate) fn router<S: Clone + Send + Sync + 'static>() -> Router<S> {
    page_routes(&FILES).fold(Router::new(), |router, (path, file)| router.route(path, file))
}
