//! Asks a function of the program for seeds, again and again, and passes its answers to the agent.
//!
//! Such a *source* may query a cloud's API or run a command, so it can be slow, fail, or know only a part of the
//! cluster. `found` keeps its answers, and decides when it is asked.

use std::fmt::Display;
use std::pin::Pin;
use std::sync::Arc;
use std::time::Duration;

use tokio::task::JoinSet;
use tokio::time::{sleep, timeout};

use crate::Driver;
use crate::handle::WeakHandle;

/// The time that a source has for one answer.
const ANSWER_TIMEOUT: Duration = Duration::from_secs(20);

/// The interval at which the agent checks whether the source should be asked.
const DUE_CHECK_INTERVAL: Duration = Duration::from_secs(1);

/// The seeds that a source has named, or the reason why it has failed.
pub(crate) type SourceAnswer = Result<Vec<String>, String>;

type AnswerFuture = Pin<Box<dyn Future<Output = SourceAnswer> + Send>>;

/// The program's function that returns seeds.
pub(crate) struct SeedSource(Arc<dyn Fn() -> AnswerFuture + Send + Sync>);

impl SeedSource {
    pub(crate) fn new<Found, Seeds, Failure>(find: impl Fn() -> Found + Send + Sync + 'static) -> Self
    where
        Found: Future<Output = Result<Seeds, Failure>> + Send + 'static,
        Seeds: IntoIterator<Item: Display>,
        Failure: Display,
    {
        Self(Arc::new(move || {
            let found = find();
            Box::pin(async move {
                let seeds = found.await.map_err(|failure| failure.to_string())?;
                Ok(seeds.into_iter().map(|seed| seed.to_string()).collect())
            })
        }))
    }

    /// Asks the source once, within the time limit.
    pub(crate) async fn ask(&self) -> SourceAnswer {
        // A task of its own keeps a panic of the function from ending the search. Dropping the set cancels the task.
        let find = Arc::clone(&self.0);
        let mut task = JoinSet::new();
        task.spawn(async move { find().await });

        match timeout(ANSWER_TIMEOUT, task.join_next()).await {
            Ok(Some(Ok(answer))) => answer,
            Ok(_) => Err("the function has panicked".to_owned()),
            Err(_) => Err(format!("no result within {} s", ANSWER_TIMEOUT.as_secs())),
        }
    }

    /// Asks the source whenever that is due, for as long as the agent runs. `first` is an answer from before the start.
    pub(crate) async fn keep_asking(self, agent: WeakHandle, mut first: Option<SourceAnswer>) {
        loop {
            let answer = match first.take() {
                Some(answer) => answer,
                None => self.ask().await,
            };
            if agent.with(|driver| driver.on_source_answer(answer)).await.is_err() {
                return;
            }

            loop {
                match agent.with(Driver::is_source_due).await {
                    Ok(true) => break,
                    Ok(false) => sleep(DUE_CHECK_INTERVAL).await,
                    Err(_) => return,
                }
            }
        }
    }
}

impl Driver {
    fn on_source_answer(&mut self, answer: SourceAnswer) {
        let now = self.now();
        let book = &mut self.network.seed_book;
        book.dropped += book.found.on_source_answer(now, answer) as u64;
        self.on_seed_tick();
    }

    fn is_source_due(&mut self) -> bool {
        let now = self.now();
        let is_alone = self.node.live_members() < 2;
        self.network.seed_book.found.is_source_due(now, is_alone)
    }
}
