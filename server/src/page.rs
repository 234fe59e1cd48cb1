//! Serves the files of the control server's web UI, which are embedded in the program. The UI uses the API like any
//! other client.

use axum::Router;
use gossip_node::http::{PageFile, page_routes};

const SCRIPT: &str = "text/javascript";

/// The URL path, the media type and the content of each file.
const FILES: [PageFile; 46] = [
    ("/", "text/html", include_str!("page/index.html")),
    ("/server.css", "text/css", include_str!("page/server.css")),
    ("/updates.css", "text/css", include_str!("page/updates.css")),
    ("/services.css", "text/css", include_str!("page/services.css")),
    ("/overview.css", "text/css", include_str!("page/overview.css")),
    ("/app.js", SCRIPT, include_str!("page/app.js")),
    ("/api.js", SCRIPT, include_str!("page/api.js")),
    ("/texts.js", SCRIPT, include_str!("page/texts.js")),
    ("/hosts.js", SCRIPT, include_str!("page/hosts.js")),
    ("/run.js", SCRIPT, include_str!("page/run.js")),
    ("/jobs.js", SCRIPT, include_str!("page/jobs.js")),
    ("/job.js", SCRIPT, include_str!("page/job.js")),
    ("/progress.js", SCRIPT, include_str!("page/progress.js")),
    ("/stage.js", SCRIPT, include_str!("page/stage.js")),
    ("/groups.js", SCRIPT, include_str!("page/groups.js")),
    ("/result.js", SCRIPT, include_str!("page/result.js")),
    ("/output.js", SCRIPT, include_str!("page/output.js")),
    ("/terminal.js", SCRIPT, include_str!("page/terminal.js")),
    ("/log.js", SCRIPT, include_str!("page/log.js")),
    ("/accounts.js", SCRIPT, include_str!("page/accounts.js")),
    ("/history.js", SCRIPT, include_str!("page/history.js")),
    ("/roles.js", SCRIPT, include_str!("page/roles.js")),
    ("/health.js", SCRIPT, include_str!("page/health.js")),
    ("/updates.js", SCRIPT, include_str!("page/updates.js")),
    ("/update.js", SCRIPT, include_str!("page/update.js")),
    ("/update-hosts.js", SCRIPT, include_str!("page/update-hosts.js")),
    ("/patches.js", SCRIPT, include_str!("page/patches.js")),
    ("/packages.js", SCRIPT, include_str!("page/packages.js")),
    ("/new-patch.js", SCRIPT, include_str!("page/new-patch.js")),
    ("/rollout.js", SCRIPT, include_str!("page/rollout.js")),
    ("/new-update.js", SCRIPT, include_str!("page/new-update.js")),
    ("/release.js", SCRIPT, include_str!("page/release.js")),
    ("/preview.js", SCRIPT, include_str!("page/preview.js")),
    ("/upload.js", SCRIPT, include_str!("page/upload.js")),
    ("/sha256.js", SCRIPT, include_str!("page/sha256.js")),
    ("/services.js", SCRIPT, include_str!("page/services.js")),
    ("/service.js", SCRIPT, include_str!("page/service.js")),
    ("/service-parts.js", SCRIPT, include_str!("page/service-parts.js")),
    ("/service-members.js", SCRIPT, include_str!("page/service-members.js")),
    ("/service-request.js", SCRIPT, include_str!("page/service-request.js")),
    ("/new-service.js", SCRIPT, include_str!("page/new-service.js")),
    ("/overview.js", SCRIPT, include_str!("page/overview.js")),
    ("/attention.js", SCRIPT, include_str!("page/attention.js")),
    ("/batches.js", SCRIPT, include_str!("page/batches.js")),
    ("/schedules.js", SCRIPT, include_str!("page/schedules.js")),
    ("/ask.js", SCRIPT, include_str!("page/ask.js")),
];

pub(crate) fn router<S: Clone + Send + Sync + 'static>() -> Router<S> {
    page_routes(&FILES).fold(Router::new(), |router, (path, file)| router.route(path, file))
}
