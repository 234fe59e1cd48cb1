//! Drives the machine of one set of shards: it sends and serves requests, runs calls, and follows the members.

use std::net::SocketAddr;
use std::pin::pin;
use std::sync::Arc;
use std::time::Duration;

use tokio::sync::{mpsc, watch};
use tokio::task::JoinSet;
use tokio::time::{Instant, sleep_until};
use tracing::warn;

use super::job::{respond, respond_to_call, run_job};
use super::machine::{Handover, Machine, Output, Response, Sighting, Sizes, Ticket};
use super::placement::Host;
use super::service::{AnyService, Outcome};
use super::startup::become_known;
use super::store::{Call, CallStep, Job};
use super::wire::{Message, ProcessId, VERSION};
use crate::{Agent, CallError, DRAINING_TAG, Error, Request, Requests, State};

/// The requests of a set have its name behind this prefix.
const REQUEST_PREFIX: &str = "hearsay/shards/";

/// The time for one question, and for one part of a parcel. The machine repeats both.
const ASK_TIMEOUT: Duration = Duration::from_secs(5);
const PART_TIMEOUT: Duration = Duration::from_secs(60);
/// The maximum number of hosts that callers have found absent, and that wait for the machine.
const DOUBTS_MAX: usize = 16;

/// What the application wants of a set.
#[derive(Clone, Default)]
pub(super) struct Orders {
    pub(super) service: Option<Arc<dyn AnyService>>,
    pub(super) is_leaving: bool,
}

/// What a set tells the application.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct Progress {
    /// The two reasons for a handover, as far as the machine has heard of them.
    pub(super) is_draining: bool,
    pub(super) is_leaving: bool,
    pub(super) handover: Handover,
    pub(super) key_count: usize,
    /// The keys that are here, or on their way to another member.
    pub(super) keys_left: usize,
    pub(super) counters: [(&'static str, u64); 6],
}

/// The connection to the task of a set.
#[derive(Clone)]
pub(super) struct SetLink {
    pub(super) request_name: Arc<str>,
    pub(super) hosts: watch::Receiver<Arc<[Host]>>,
    pub(super) progress: watch::Receiver<Progress>,
    /// Takes the hosts at which a call has found no such set.
    pub(super) doubts: mpsc::Sender<SocketAddr>,
}

impl SetLink {
    pub(super) fn name(&self) -> &str {
        &self.request_name[REQUEST_PREFIX.len()..]
    }
}

struct Task {
    agent: Agent,
    request_name: Arc<str>,
    machine: Machine<Request>,
    /// The zero of the machine's time.
    origin: Instant,
    /// The orders that the machine has got.
    orders: Orders,
    is_draining: bool,
    /// The version of the member list that the machine has got.
    members_version: Option<u64>,
    sent: JoinSet<(Ticket, Response)>,
    jobs: JoinSet<(Job<Request>, Outcome)>,
    hosts: watch::Sender<Arc<[Host]>>,
}

/// Starts the task of a set. It ends with the agent, or after a handover once the sender of orders is dropped.
pub(super) fn spawn(agent: Agent, name: &str, process: ProcessId) -> (watch::Sender<Orders>, SetLink) {
    let request_name: Arc<str> = format!("{REQUEST_PREFIX}{name}").into();
    let requests = agent.requests().named(&request_name);

    let address = agent.address();
    let me = agent.members_now().into_iter().find(|member| member.address == address);
    let own_name = me.map_or_else(|| address.to_string(), |me| me.name);
    let start = gossip_core::Instant::from_nanos(0);
    let task = Task {
        agent,
        request_name: Arc::clone(&request_name),
        machine: Machine::new(start, address, own_name, process, Sizes::default()),
        origin: Instant::now(),
        orders: Orders::default(),
        is_draining: false,
        members_version: None,
        sent: JoinSet::new(),
        jobs: JoinSet::new(),
        hosts: watch::Sender::new(Arc::default()),
    };

    let hosts = task.hosts.subscribe();
    let (orders_sender, orders) = watch::channel(Orders::default());
    let (progress_sender, progress) = watch::channel(task.progress());
    let (doubts, doubted) = mpsc::channel(DOUBTS_MAX);
    tokio::spawn(task.run(requests, orders, doubted, progress_sender));
    (orders_sender, SetLink { request_name, hosts, progress, doubts })
}

impl Task {
    async fn run(
        mut self,
        mut requests: Requests,
        mut orders: watch::Receiver<Orders>,
        mut doubted: mpsc::Receiver<SocketAddr>,
        progress: watch::Sender<Progress>,
    ) {
        let mut members = self.agent.watch_members();
        let mut syncing = pin!(become_known(self.agent.clone()));
        let mut timer = pin!(sleep_until(self.origin));
        let mut is_synced = false;
        let mut is_abandoned = false;
        self.follow_members();

        loop {
            self.carry_out();
            let present = self.progress();
            self.warn_of_loss(&progress.borrow(), &present);
            if is_abandoned && present.handover != Handover::UnderWay {
                return;
            }
            progress.send_if_modified(|former| std::mem::replace(former, present.clone()) != present);

            let due = self
                .machine
                .poll_timeout()
                .map(|due| self.origin + Duration::from_nanos(due.as_nanos()));
            if let Some(due) = due.filter(|&due| due != timer.deadline()) {
                timer.as_mut().reset(due);
            }

            tokio::select! {
                // New requests come last, so that a flood of calls cannot hold up a move.
                biased;
                result = orders.changed(), if !is_abandoned => {
                    is_abandoned = result.is_err();
                    let Orders { service, is_leaving } = orders.borrow().clone();
                    self.obey(Orders { service, is_leaving: is_leaving || is_abandoned });
                }
                change = members.next() => match change {
                    Some(_) => self.follow_members(),
                    None => return,
                },
                () = &mut syncing, if !is_synced && self.orders.service.is_some() => {
                    is_synced = true;
                    self.follow_members();
                    self.machine.handle_synced(self.now());
                }
                Some(Ok((ticket, response))) = self.sent.join_next() => {
                    self.machine.handle_response(self.now(), ticket, response);
                }
                () = &mut timer, if due.is_some() => self.machine.handle_timeout(self.now()),
                Some(Ok((job, outcome))) = self.jobs.join_next() => {
                    respond_to_call(self.machine.handle_finished(self.now(), job), outcome);
                }
                Some(address) = doubted.recv() => self.machine.handle_doubt(self.now(), address),
                request = requests.next() => match request {
                    Some(request) => self.serve(request),
                    None => return,
                },
            }
        }
    }

    fn now(&self) -> gossip_core::Instant {
        gossip_core::Instant::from_nanos(self.origin.elapsed().as_nanos() as u64)
    }

    fn progress(&self) -> Progress {
        Progress {
            is_draining: self.is_draining,
            is_leaving: self.orders.is_leaving,
            handover: self.machine.handover(),
            key_count: self.machine.key_count(),
            keys_left: self.machine.keys_left(),
            counters: self.machine.counters(),
        }
    }

    fn warn_of_loss(&self, former: &Progress, present: &Progress) {
        let is_news = present.is_leaving && (!former.is_leaving || former.handover != present.handover);
        if is_news && let Handover::LastHost(keys) | Handover::Failed(keys) = present.handover {
            let name = &self.request_name[REQUEST_PREFIX.len()..];
            warn!("leaving with {keys} keys of the shards {name:?}, which no other member has taken");
        }
    }

    fn obey(&mut self, orders: Orders) {
        if let Some(service) = orders.service.clone().filter(|_| self.orders.service.is_none()) {
            self.machine.handle_service(self.now(), service);
        }
        if orders.is_leaving {
            self.machine.handle_leave(self.now());
        }
        self.orders = orders;
    }

    fn follow_members(&mut self) {
        let version = self.agent.reader.members_version();
        if self.members_version.replace(version) == Some(version) {
            return;
        }

        let (mut records, _) = self.agent.reader.members();
        let address = self.agent.address();
        let me = records.remove(&address).map(|record| record.member(address));
        self.is_draining = me.is_some_and(|me| me.tags.contains_key(DRAINING_TAG));
        self.machine.handle_draining(self.now(), self.is_draining);

        let sightings = records.into_iter().filter_map(|(address, record)| match record.state {
            State::Alive => Some((address, Sighting::Alive { generation: record.life })),
            State::Dead => Some((address, Sighting::Dead)),
            State::Left => None,
        });
        self.machine.handle_members(self.now(), &sightings.collect());
    }

    fn serve(&mut self, request: Request) {
        let response = match Message::read(request.payload.clone()) {
            Some(Message::Call { key, payload }) => {
                return self.machine.handle_call(Call { key, payload, caller: request });
            }
            Some(message) => self.machine.handle_request(self.now(), request.sender.address, message),
            None => None,
        };

        let refusal = || Message::NotRun(format!("it reads only version {VERSION} of the messages about shards"));
        respond(request, &response.unwrap_or_else(refusal));
    }

    fn carry_out(&mut self) {
        while let Some(output) = self.machine.poll_output() {
            match output {
                Output::Send(ticket, message) => self.send(ticket, &message),
                Output::Hosts(hosts) => drop(self.hosts.send_replace(hosts.into())),
                Output::Call(CallStep::Elsewhere(request)) => respond(request, &Message::Elsewhere),
                Output::Call(CallStep::NotRun(request, reason)) => {
                    respond(request, &Message::NotRun(reason.to_owned()));
                }
                Output::Call(CallStep::Run(job)) => {
                    let service = self.orders.service.clone().expect("only a host runs calls");
                    self.jobs.spawn(run_job(service, job));
                }
            }
        }
    }

    fn send(&mut self, ticket: Ticket, message: &Message) {
        let timeout = if matches!(message, Message::Give(..)) {
            PART_TIMEOUT
        } else {
            ASK_TIMEOUT
        };
        let call = self
            .agent
            .call_bytes(ticket.to.into(), &self.request_name, message.write(), timeout);
        let (agent, is_familiar) = (self.agent.handle.downgrade(), self.machine.is_familiar(ticket.to));

        self.sent.spawn(async move {
            // An agent of release 0.1.4 takes no requests, and a member on `gossip-core` alone would get a query.
            let obstacle = if is_familiar {
                Ok(None)
            } else {
                agent.obstacle_to_requests(ticket.to).await
            };
            let response = match obstacle {
                Ok(None) => match call.await {
                    Ok(bytes) => Message::read(bytes).map_or(Response::Failed, Response::Message),
                    Err(CallError::NotRun(error)) if is_absence(&error) => Response::Absent,
                    Err(_) => Response::Failed,
                },
                Ok(Some(_)) => Response::Absent,
                Err(_) => Response::Failed,
            };
            (ticket, response)
        });
    }
}

/// Returns true if a request has not run because the agent there has not started the set.
pub(super) fn is_absence(error: &Error) -> bool {
    matches!(error, Error::NotDelivered { reason, .. } if reason == crate::requests::ABSENT_REASON)
}
