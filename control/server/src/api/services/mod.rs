//! The API routes for stacks and services.

pub(super) mod change;
pub(super) mod client;
pub(super) mod logs;
pub(super) mod stacks;
pub(super) mod view;

use std::sync::Arc;

use axum::extract::rejection::PathRejection;
use axum::extract::{FromRequestParts, Path};
use axum::http::request::Parts;
use axum::routing::{get, post};
use hearsay_control::model::account::Role;
use hearsay_control::model::host::Host;
use hearsay_control::services::{Kind, Service};
use hearsay_web::Problem;

use super::Routes;
use crate::service::App;
use crate::service::access::Account;
use crate::store::readers::ReadKind;
pub(super) use view::add_metrics;

pub(super) fn routes() -> Routes {
    vec![
        ("/api/service-operations/{id}", get(view::show_operation)),
        ("/api/services", get(view::list).post(change::add)),
        ("/api/services/{cluster}/{name}", get(view::show)),
        ("/api/services/{cluster}/{name}/client", get(client::files)),
        ("/api/services/{cluster}/{name}/grow", change::route(Kind::Grow)),
        ("/api/services/{cluster}/{name}/history", get(view::history)),
        ("/api/services/{cluster}/{name}/logs", post(logs::fetch)),
        ("/api/services/{cluster}/{name}/password", get(client::password)),
        // This exchanges the roles of a primary and its successor.
        ("/api/services/{cluster}/{name}/promote", change::route(Kind::Promote)),
        ("/api/services/{cluster}/{name}/remove", change::route(Kind::Remove)),
        ("/api/services/{cluster}/{name}/replace", change::route(Kind::Replace)),
        ("/api/services/{cluster}/{name}/restart", change::route(Kind::Restart)),
        // This returns to an earlier version of the settings.
        ("/api/services/{cluster}/{name}/revert", change::route(Kind::Revert)),
        (
            "/api/services/{cluster}/{name}/settings",
            change::route(Kind::Set).get(view::settings),
        ),
        ("/api/services/{cluster}/{name}/shrink", change::route(Kind::Shrink)),
        ("/api/services/{cluster}/{name}/start", change::route(Kind::Start)),
        ("/api/services/{cluster}/{name}/stop", change::route(Kind::Stop)),
        ("/api/stacks", get(stacks::list).post(stacks::add)),
        ("/api/stacks/{stack}/archive", get(stacks::download_archive)),
    ]
}

/// The cluster and the name of a service, extracted from the path of a request.
struct ServicePath(String, String);

impl<S: Send + Sync> FromRequestParts<S> for ServicePath {
    type Rejection = Problem;

    async fn from_request_parts(parts: &mut Parts, state: &S) -> Result<Self, Problem> {
        let path = Path::from_request_parts(parts, state).await;
        let invalid = |error: PathRejection| Problem::new(400, "not valid", error.body_text());
        path.map(|Path((cluster, name))| Self(cluster, name)).map_err(invalid)
    }
}

/// The services and hosts that an account may see.
struct VisibleRows {
    services: Vec<Service>,
    hosts: Vec<Host>,
}

impl VisibleRows {
    async fn read(app: &Arc<App>, account: &Account) -> Result<Self, Problem> {
        // The kind of read selects the share of the database connections that it may use.
        let (mut services, mut hosts) = app
            .read_in(ReadKind::List, |store| Ok((store.services()?, store.hosts()?)))
            .await?;
        services.retain(|service| account.require_role(Role::Viewer, &service.cluster).is_ok());
        hosts.retain(|host| account.can_view(host));
        Ok(Self { services, hosts })
    }

    /// Returns the service with this cluster and name, or a 404 error.
    fn find_service(&self, ServicePath(cluster, name): &ServicePath) -> Result<&Service, Problem> {
        self.services
            .iter()
            .find(|service| service.cluster == *cluster && service.name == *name)
            .ok_or_else(|| {
                let detail = format!("{cluster} has no service {name}: `hearsay service ls` lists the services");
                Problem::new(404, "not found", detail)
            })
    }
}
