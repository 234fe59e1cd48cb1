//! Follows the primary that the Sentinels name. They are asked all the time, since a former primary may still respond.

use std::collections::HashMap;
use std::sync::OnceLock;
use std::time::Duration;

use tokio::sync::watch;
use tokio::task::JoinSet;
use tokio::time::sleep;

use super::link::{Dialler, Link, in_time};

const INTERVAL: Duration = Duration::from_secs(1);

type Fields = HashMap<String, String>;

#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct Primary {
    pub(super) server: String,
    /// Grows with each failover. Absent without Sentinels.
    pub(super) epoch: Option<i64>,
    /// The number of replicas that could be promoted.
    pub(super) replicas: usize,
}

struct Reports {
    /// The latest of each Sentinel.
    all: Vec<Option<Result<Primary, String>>>,
    /// It stays while no Sentinel responds.
    primary: Option<Primary>,
}

impl Reports {
    /// A Sentinel that has missed a failover has a lower epoch. So have Sentinels that were set up anew, but only they
    /// can be a majority.
    fn take(&mut self, index: usize, report: Result<Primary, String>) {
        self.all[index] = Some(report);
        let named = || self.all.iter().flatten().flatten();
        let Some(newest) = named().max_by_key(|it| (it.epoch, it.replicas)) else { return };
        if named().count() * 2 > self.all.len() || self.primary.as_ref().is_none_or(|it| it.epoch <= newest.epoch) {
            self.primary = Some(newest.clone());
        }
    }
}

pub(super) struct Sentinels {
    servers: Vec<String>,
    question: Question,
    reports: watch::Sender<Reports>,
    /// They start with the first use.
    tasks: OnceLock<JoinSet<()>>,
}

#[derive(Clone)]
pub(super) struct Question {
    pub(super) service: String,
    pub(super) dialler: Dialler,
    /// The login for a Sentinel that demands one, although the dialler has none.
    pub(super) spare_login: Option<(String, String)>,
}

impl Sentinels {
    pub(super) fn new(servers: Vec<String>, question: Question) -> Self {
        let reports = watch::Sender::new(Reports { all: vec![None; servers.len()], primary: None });
        Self { servers, question, reports, tasks: OnceLock::new() }
    }

    pub(super) async fn primary(&self) -> Result<Primary, String> {
        let poll =
            |(index, server): (usize, &String)| self.question.clone().poll(server.clone(), index, self.reports.clone());
        self.tasks.get_or_init(|| self.servers.iter().enumerate().map(poll).collect());
        let mut changes = self.reports.subscribe();
        let reports = changes.wait_for(|it| it.primary.is_some() || it.all.iter().all(Option::is_some)).await;
        let reports = reports.map_err(|error| error.to_string())?;
        reports.primary.clone().ok_or_else(|| {
            let reasons: Vec<_> = reports.all.iter().flatten().filter_map(|report| report.clone().err()).collect();
            format!("no Sentinel names a primary of {:?}: {}", self.question.service, reasons.join("; "))
        })
    }
}

impl Question {
    async fn poll(self, server: String, index: usize, reports: watch::Sender<Reports>) {
        let mut link = None;
        loop {
            let (kept, report) = match in_time(self.connect_and_ask(&server, link.take())).await {
                Ok((link, primary)) => (Some(link), Ok(primary)),
                Err(reason) => (None, Err(format!("{server}: {reason}"))),
            };
            link = kept;
            reports.send_modify(|reports| reports.take(index, report));
            sleep(INTERVAL).await;
        }
    }

    async fn connect_and_ask(&self, server: &str, link: Option<Link>) -> Result<(Link, Primary), String> {
        if let Some(link) = link {
            return self.ask(link).await;
        }
        match self.ask(self.dialler.dial(server).await?).await {
            Err(reason) if reason.contains("NOAUTH") && self.spare_login.is_some() => {
                let link = Dialler { login: self.spare_login.clone(), ..self.dialler.clone() }.dial(server).await;
                self.ask(link.map_err(|reason| format!("{reason} (?sentinel_password= sets its own)"))?).await
            }
            result => result,
        }
    }

    async fn ask(&self, mut link: Link) -> Result<(Link, Primary), String> {
        let mut commands = redis::pipe();
        // The address in the first response changes only at the end of a failover.
        for question in ["MASTER", "GET-MASTER-ADDR-BY-NAME", "REPLICAS"] {
            commands.cmd("SENTINEL").arg((question, &self.service));
        }
        let (state, (host, port), replicas): (Fields, (String, String), Vec<Fields>) = link.query(&commands).await?;
        let is_candidate = |replica: &&Fields| {
            let is = |name: &str, value: &str| replica.get(name).is_some_and(|it| it == value);
            let is_down = replica.get("flags").is_some_and(|it| it.contains("_down") || it.contains("disconnected"));
            !(is_down || is("slave-priority", "0") || (is("ip", &host) && is("port", &port)))
        };
        let (replicas, epoch) = (replicas.iter().filter(is_candidate).count(), state.get("config-epoch"));
        let server = if host.contains(':') { format!("[{host}]:{port}") } else { format!("{host}:{port}") };
        Ok((link, Primary { server, epoch: epoch.and_then(|epoch| epoch.parse().ok()), replicas }))
    }
}

#[test]
fn the_latest_failover_wins_and_outlasts_the_sentinels() {
    let mut reports = Reports { all: vec![None; 3], primary: None };
    for (index, report, expected) in [
        (0, Some(("a", 0)), "a"),
        (1, Some(("b", 1)), "b"),
        (0, Some(("a", 0)), "b"),
        (1, None, "b"),
        (0, Some(("a", 0)), "b"),
        (0, None, "b"),
        // Sentinels that were set up anew count from 0.
        (0, Some(("c", 0)), "b"),
        (2, Some(("c", 0)), "c"),
    ] {
        let report = report.map(|(server, epoch)| Primary { server: server.into(), epoch: Some(epoch), replicas: 1 });
        reports.take(index, report.ok_or_else(String::new));
        assert_eq!(reports.primary.as_ref().unwrap().server, expected);
    }
}
