//! Follows the primary of the provider's Valkey cache by asking its Sentinels.
//!
//! The Sentinels are polled continuously instead of only after a failure, because a former primary may still respond.

use std::collections::HashMap;
use std::sync::OnceLock;
use std::time::Duration;

use anyhow::{Context as _, Result, anyhow};
use tokio::sync::watch;
use tokio::task::JoinSet;
use tokio::time::sleep;

use super::link::{ValkeyDialler, ValkeyLink, is_login_missing, with_timeout};

/// The pause between two polls of a Sentinel.
const POLL_INTERVAL: Duration = Duration::from_secs(1);

/// The names and values in a Sentinel's description of a server.
type ServerFields = HashMap<String, String>;

#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct Primary {
    pub(super) server: String,
    /// A number that grows with each failover, or `None` without Sentinels.
    pub(super) epoch: Option<i64>,
    /// The number of replicas that could be promoted.
    pub(super) replicas: usize,
}

/// The Sentinels' reports, and the primary that has been chosen from them.
struct SentinelReports {
    /// The latest report of each Sentinel, or `None` before its first.
    latest: Vec<Option<Result<Primary>>>,
    /// The chosen primary. It is kept while no Sentinel responds.
    primary: Option<Primary>,
}

impl SentinelReports {
    /// Records the report of the Sentinel at `index`, and chooses the reported primary with the highest epoch.
    ///
    /// An epoch lower than the present primary's comes from a Sentinel that has missed a failover, or from Sentinels
    /// that were set up anew. Only the latter can be a majority, so a lower epoch is accepted only if most Sentinels
    /// respond. A process that starts while only an outdated Sentinel responds follows that one at first. While none
    /// responds, the present primary stays.
    fn record(&mut self, index: usize, report: Result<Primary>) {
        self.latest[index] = Some(report);

        let named = || self.latest.iter().flatten().flatten();
        let Some(newest) = named().max_by_key(|primary| (primary.epoch, primary.replicas)) else {
            return;
        };
        let has_majority = named().count() * 2 > self.latest.len();
        if has_majority
            || self
                .primary
                .as_ref()
                .is_none_or(|primary| primary.epoch <= newest.epoch)
        {
            self.primary = Some(newest.clone());
        }
    }
}

pub(super) struct Sentinels {
    servers: Vec<String>,
    query: PrimaryQuery,
    reports: watch::Sender<SentinelReports>,
    /// The tasks that poll the Sentinels. They start with the first call of `primary`.
    tasks: OnceLock<JoinSet<()>>,
}

/// The service whose primary the Sentinels are asked for, and the settings for connecting to them.
#[derive(Clone)]
pub(super) struct PrimaryQuery {
    pub(super) service: String,
    pub(super) dialler: ValkeyDialler,
    /// The login to try if a Sentinel demands one and `dialler` has none.
    pub(super) fallback_login: Option<(String, String)>,
}

impl Sentinels {
    pub(super) fn new(servers: Vec<String>, query: PrimaryQuery) -> Self {
        let reports = watch::Sender::new(SentinelReports {
            latest: servers.iter().map(|_| None).collect(),
            primary: None,
        });
        Self { servers, query, reports, tasks: OnceLock::new() }
    }

    /// Returns the current primary. The first call waits until a Sentinel has named one, or all have failed.
    pub(super) async fn primary(&self) -> Result<Primary> {
        let poll =
            |(index, server): (usize, &String)| self.query.clone().poll(server.clone(), index, self.reports.clone());
        self.tasks
            .get_or_init(|| self.servers.iter().enumerate().map(poll).collect());

        let mut changes = self.reports.subscribe();
        let reports = changes
            .wait_for(|reports| reports.primary.is_some() || reports.latest.iter().all(Option::is_some))
            .await;
        let reports = reports?;
        reports.primary.clone().with_context(|| {
            let reasons: Vec<_> = reports
                .latest
                .iter()
                .flatten()
                .filter_map(|report| Some(format!("{:#}", report.as_ref().err()?)))
                .collect();
            format!(
                "no Sentinel names a primary of {:?}: {}",
                self.query.service,
                reasons.join("; ")
            )
        })
    }
}

impl PrimaryQuery {
    /// Polls one Sentinel forever, and records its reports under `index`.
    async fn poll(self, server: String, index: usize, reports: watch::Sender<SentinelReports>) {
        let mut link = None;
        loop {
            let report = match with_timeout(self.connect_and_query(&server, link.take())).await {
                Ok((working_link, primary)) => {
                    link = Some(working_link);
                    Ok(primary)
                }
                Err(reason) => Err(reason.context(server.clone())),
            };
            reports.send_modify(|reports| reports.record(index, report));
            sleep(POLL_INTERVAL).await;
        }
    }

    async fn connect_and_query(&self, server: &str, link: Option<ValkeyLink>) -> Result<(ValkeyLink, Primary)> {
        if let Some(link) = link {
            return self.query_primary(link).await;
        }

        match self.query_primary(self.dialler.dial(server).await?).await {
            Err(reason) if is_login_missing(&reason) && self.fallback_login.is_some() => {
                let dialler = ValkeyDialler {
                    login: self.fallback_login.clone(),
                    ..self.dialler.clone()
                };
                let link = dialler
                    .dial(server)
                    .await
                    .map_err(|reason| anyhow!("{reason:#} (?sentinel_password= sets its own)"))?;
                self.query_primary(link).await
            }
            result => result,
        }
    }

    async fn query_primary(&self, mut link: ValkeyLink) -> Result<(ValkeyLink, Primary)> {
        let mut commands = redis::pipe();
        // The address in the response to `MASTER` changes only at the end of a failover, so the address is asked for
        // separately.
        for subcommand in ["MASTER", "GET-MASTER-ADDR-BY-NAME", "REPLICAS"] {
            commands.cmd("SENTINEL").arg((subcommand, &self.service));
        }
        let (state, (host, port), replicas): (ServerFields, (String, String), Vec<ServerFields>) =
            link.query(&commands).await?;

        // A replica can be promoted unless it is down, has the priority 0, or has just become the primary.
        let is_candidate = |replica: &&ServerFields| {
            let has_field = |name: &str, value: &str| replica.get(name).is_some_and(|found| found == value);
            let is_down = replica
                .get("flags")
                .is_some_and(|found| found.contains("_down") || found.contains("disconnected"));
            !(is_down || has_field("slave-priority", "0") || (has_field("ip", &host) && has_field("port", &port)))
        };
        let replicas = replicas.iter().filter(is_candidate).count();
        let epoch = state.get("config-epoch").and_then(|epoch| epoch.parse().ok());

        let server = if host.contains(':') {
            format!("[{host}]:{port}")
        } else {
            format!("{host}:{port}")
        };
        Ok((link, Primary { server, epoch, replicas }))
    }
}

#[test]
fn the_latest_failover_wins_and_outlasts_the_sentinels() {
    let mut reports = SentinelReports { latest: vec![None, None, None], primary: None };
    for (index, report, expected) in [
        (0, Some(("a", 0)), "a"),
        (1, Some(("b", 1)), "b"),
        (0, Some(("a", 0)), "b"),
        (1, None, "b"),
        (0, Some(("a", 0)), "b"),
        (0, None, "b"),
        // Sentinels that were set up anew count their epochs from 0.
        (0, Some(("c", 0)), "b"),
        (2, Some(("c", 0)), "c"),
    ] {
        let report = report.map(|(server, epoch)| Primary {
            server: server.into(),
            epoch: Some(epoch),
            replicas: 1,
        });
        reports.record(index, report.context("no response"));
        assert_eq!(reports.primary.as_ref().unwrap().server, expected);
    }
}
