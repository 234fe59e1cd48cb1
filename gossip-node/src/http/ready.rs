//! `GET /readyz`: whether the agent has joined.

use axum::extract::State;

use super::{App, Problem};

pub(super) async fn ready(State(app): State<App>) -> Result<&'static str, Problem> {
    app.agent.check_joined().await.map(|()| "ok\n").map_err(|error| Problem::new(503, "not ready", error))
}
