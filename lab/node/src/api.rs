//! Serves the agent's HTTP API to the application that runs beside a node of an experiment.
//!
//! Two routes are added for the laboratory. `/api/notes` writes a note into the experiment's records. `/api/faults`
//! applies loss or delay to the node, or requests a sleep, a leave or a crash.

use std::path::Path;

use axum::Router;
use axum::extract::State;
use axum::http::StatusCode;
use axum::routing::post;
use gossip_node::http::{self, Listen};
use gossip_node::{Agent, Error};
use gossip_records::control::{Impairment, Outage, Report};
use hearsay_web::{Body, Problem};
use netem::spec::{Delay, Direction, Distribution, Loss, Probability, Span};
use serde::Deserialize;

use crate::application::MasterSender;
use crate::laboratory::Laboratory;
use crate::node::now;

pub(crate) use gossip_node::http::Server;

/// The maximum length of a note, in bytes.
const NOTE_BYTES_MAX: usize = 256;

/// The ids of the faults that the application starts. They count down from the top, because the ids of the plan's
/// faults count up from 0.
const LOSS_FAULT_ID: u32 = u32::MAX;
const DELAY_FAULT_ID: u32 = u32::MAX - 1;
const SLEEP_FAULT_ID: u32 = u32::MAX - 2;

/// The state that the handlers share.
type ApiState = State<(Agent, Laboratory, MasterSender)>;

/// Serves the API at `socket`.
pub(crate) async fn serve(
    agent: &Agent,
    laboratory: &Laboratory,
    master: MasterSender,
    socket: &Path,
) -> Result<Server, Error> {
    let routes = Router::new()
        .route("/api/notes", post(post_note))
        .route("/api/faults", post(post_faults).delete(delete_faults));
    http::serve(
        agent,
        Listen::new(socket),
        routes.with_state((agent.clone(), laboratory.clone(), master)),
    )
    .await
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct NoteRequest {
    text: String,
}

/// Handles `POST /api/notes`: adds the application's note to the node's records.
async fn post_note(
    State((_, laboratory, _)): ApiState,
    Body(NoteRequest { text }): Body<NoteRequest>,
) -> Result<StatusCode, Problem> {
    if text.len() > NOTE_BYTES_MAX {
        let detail = format!(
            "{} bytes are more than {NOTE_BYTES_MAX}: write the rest to the standard output",
            text.len()
        );
        return Err(Problem::new(413, "note too long", detail).at("text"));
    }

    let is_recorded = laboratory.lock().note(now(), text);
    if !is_recorded {
        return Err(Problem::new(
            429,
            "no room",
            "too many records wait for the master: note less",
        ));
    }
    Ok(StatusCode::NO_CONTENT)
}

/// The body of `POST /api/faults`. It asks either for loss or delay of the datagrams that the node sends, or for
/// exactly one outage.
#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct FaultsRequest {
    loss: Option<Probability>,
    delay: Option<Span>,
    /// The time after which the loss and the delay end. Without it, they last until they are removed.
    duration: Option<Span>,
    sleep: Option<Span>,
    #[serde(default)]
    leave: bool,
    #[serde(default)]
    crash: bool,
}

impl FaultsRequest {
    /// Returns the requested outage, or `None` if there is none. Fails if an outage is combined with anything else, or
    /// if a sleep has no length.
    fn outage(&self) -> Result<Option<Outage>, Problem> {
        let requested = [
            self.sleep.map(Outage::Sleep),
            self.leave.then_some(Outage::Leave),
            self.crash.then_some(Outage::Crash),
        ];
        let mut outages = requested.into_iter().flatten();
        let Some(outage) = outages.next() else { return Ok(None) };

        if outages.next().is_some() || self.loss.is_some() || self.delay.is_some() || self.duration.is_some() {
            let detail = r#"sleep, leave and crash each stand alone, as in {"sleep": "3s"}: send separate requests"#;
            return Err(Problem::new(400, "not valid", detail));
        }
        if self.sleep.is_some_and(|duration| duration.get().is_zero()) {
            return Err(Problem::new(400, "not valid", "a sleep of 0s does nothing").at("sleep"));
        }

        Ok(Some(outage))
    }
}

/// Asks the master for an outage, because the master must know of it in advance. A node without a master begins the
/// outage at once.
async fn request_outage(
    agent: &Agent,
    laboratory: Laboratory,
    master: MasterSender,
    outage: Outage,
) -> Result<StatusCode, Problem> {
    match master {
        Some(master) => master
            .try_send(Report::Request { outage })
            .map_err(|_| Problem::new(429, "no room", "too many requests wait for the master: try again later"))?,
        None => {
            agent
                .with(move |_| laboratory.lock().begin_outage(now(), SLEEP_FAULT_ID, outage))
                .await?;
        }
    }
    Ok(StatusCode::ACCEPTED)
}

/// Handles `POST /api/faults`: starts the requested loss and delay, or requests an outage.
async fn post_faults(
    State((agent, laboratory, master)): ApiState,
    Body(faults): Body<FaultsRequest>,
) -> Result<StatusCode, Problem> {
    if let Some(outage) = faults.outage()? {
        return request_outage(&agent, laboratory, master, outage).await;
    }

    let direction = Direction::Out;
    let mut impairments = Vec::new();
    if let Some(probability) = faults.loss {
        impairments.push((LOSS_FAULT_ID, Impairment::Loss(Loss { probability, direction })));
    }
    if let Some(mean) = faults.delay {
        let delay = Delay {
            mean,
            jitter: Span::default(),
            distribution: Distribution::Fixed,
            direction,
        };
        impairments.push((DELAY_FAULT_ID, Impairment::Delay(delay)));
    }

    if impairments.is_empty() {
        let detail =
            r#"name a loss or a delay, as in {"loss": 0.3, "delay": "20ms"}, or one of sleep, leave and crash"#;
        return Err(Problem::new(400, "not valid", detail));
    }

    let start_faults = move |_: &mut _| {
        let mut state = laboratory.lock();
        let now = now();
        for (fault, impairment) in impairments {
            state.impair(now, fault, impairment);
            if let Some(duration) = faults.duration {
                state.end_fault(now + duration.get(), fault);
            }
        }
    };
    agent.with(start_faults).await?;
    Ok(StatusCode::NO_CONTENT)
}

/// Handles `DELETE /api/faults`: ends the loss and the delay that the application has started.
async fn delete_faults(State((agent, laboratory, _)): ApiState) -> Result<StatusCode, Problem> {
    agent
        .with(move |_| {
            for fault in [LOSS_FAULT_ID, DELAY_FAULT_ID] {
                laboratory.lock().end_fault(now(), fault);
            }
        })
        .await?;
    Ok(StatusCode::NO_CONTENT)
}
