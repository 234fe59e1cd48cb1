//! Tests, step by step, how the provider moves a home's history to another region.
//!
//! All stores are SQLite files. The region `default` is the provider's own database, and `eu` and `alias` share a
//! second file. The home has the id `a.1`, and its readings are those of the point `p` of the device `d`.

use std::sync::Arc;

use clap::{Args as _, FromArgMatches as _};
use hearsay_home_core::model::DAY;
use hearsay_home_core::model::point::Value;
use hearsay_home_core::model::summary::SummaryProgress;

use super::{MoveRequest, start, take_step};
use crate::problem::Problem;
use crate::provider::context::ProviderContext;
use crate::provider::database::Home;
use crate::provider::series::{JournalCursor, RetentionPass, Shard, SqlStore};
use crate::provider::sql::{Sql, Statement};
use crate::provider::{ProviderOptions, deletion};
use crate::uplink::ReadingsBatch;

/// The number of readings, ten for each day. It is more readings, and more days, than one step of a move copies.
const READING_COUNT: i64 = 6000;

/// The history of the home in one store: its readings, its daily rows of summaries, the progress of summarising, and
/// the cursor that says how far the module's readings are stored.
type StoredHistory = (
    Vec<(i64, Value)>,
    Vec<(i64, String)>,
    Option<SummaryProgress>,
    Option<JournalCursor>,
);

/// A provider with the home `a`, whose readings and summaries start in the region `default`.
struct MoveFixture {
    context: ProviderContext,
    _folder: tempfile::TempDir,
}

impl MoveFixture {
    async fn start() -> Self {
        let folder = tempfile::tempdir().unwrap();
        let flags = ["provider", "--data", folder.path().to_str().unwrap()];
        let flags = ProviderOptions::augment_args(clap::Command::new("provider")).get_matches_from(flags);
        let mut context = ProviderOptions::from_arg_matches(&flags).unwrap().build_context().await;
        context.database.create_tables().await.unwrap();

        for region in ["eu", "alias"] {
            let sql = Sql::sqlite(&folder.path().join("eu.db"), region, context.limits.clone());
            let shard = Shard::start(Arc::new(SqlStore::new(&sql)), None, &context.database);
            context.shards.insert(region.to_owned(), shard);
        }

        // The columns are the name, id, region, password hash and settings version, the boot id and number of the last
        // message that changed the catalogue, the settings and the catalogue.
        let insert_home = "INSERT INTO home_homes VALUES ('a', 'a.1', 'default', 'hash', 0, '', 0, '{}', '{}')";
        context
            .database
            .commit(vec![Statement::Schema(insert_home)])
            .await
            .unwrap();
        let fixture = Self { context, _folder: folder };

        for (after, last) in [(0, 1), (1, READING_COUNT)] {
            fixture.save(fixture.home().await, after, last).await.unwrap();
        }

        // The periodic pass over the store summarises the readings. With cutoffs of 0, nothing expires.
        let pass = RetentionPass {
            store_address: "",
            now: READING_COUNT * DAY,
            readings_cutoff: 0,
            summaries_cutoff: 0,
        };
        fixture.context.shards["default"].keeper.run_pass(pass).await.unwrap();
        fixture
    }

    async fn home(&self) -> Home {
        self.context.database.home("a").await.unwrap().unwrap()
    }

    /// Saves the readings with the numbers `after + 1..=last` in the region that `home` names. Returns the last number
    /// that the store acknowledges.
    async fn save(&self, home: Home, after: i64, last: i64) -> Result<i64, Problem> {
        let readings = (after..last).map(|n| ("d".to_owned(), "p".to_owned(), n * DAY / 10, Value::Number(n as f64)));
        let batch = ReadingsBatch {
            journal: "1".to_owned(),
            after,
            last,
            readings: readings.collect(),
        };
        Ok(self.context.shards[&home.region].save(home, batch).await?.last)
    }

    /// Requests a move to `region`, without running any of its steps. With `without_history`, only the home's region
    /// changes. With `overwrite`, the home's earlier history in the new region is deleted.
    async fn request_move(&self, region: &str, without_history: bool, overwrite: bool) -> Result<(), Problem> {
        let request = MoveRequest {
            region: region.to_owned(),
            without_history,
            overwrite,
            // The move is refused if a former store of the present region may hold a part of the history.
            partial: false,
        };
        start(&self.context, &self.home().await, &request).await
    }

    /// Requests a move to `region`, and runs this many of its steps.
    async fn run_move(&self, region: &str, steps: usize) {
        self.request_move(region, false, false).await.unwrap();
        for _ in 0..steps {
            take_step(&self.context, &self.home().await).await.unwrap();
        }
    }

    async fn content(&self, region: &str) -> StoredHistory {
        let store = &self.context.shards[region].store;
        let name = ("d".to_owned(), "p".to_owned());
        (
            store.readings("a.1", &name, 0..i64::MAX, 99_999).await.unwrap(),
            store.summary_days("a.1", &name, 0..i64::MAX, 99_999).await.unwrap(),
            store.progress("a.1", None).await.unwrap().remove(&name),
            store.cursor("a.1").await.unwrap(),
        )
    }

    /// Asserts that the home belongs to `region`, that this region has `content`, and that the other file is empty.
    async fn assert_only_in(&self, region: &str, content: &StoredHistory) {
        assert!(self.home().await.region == region && self.content(region).await == *content);
        assert!(self.content(if region == "default" { "eu" } else { "default" }).await == StoredHistory::default());
    }
}

#[tokio::test]
async fn a_history_moves_whole_also_within_a_store_and_back() {
    let fixture = MoveFixture::start().await;
    let content = fixture.content("default").await;

    for region in ["eu", "alias", "default"] {
        let outdated = fixture.home().await;
        // A writer that still has the home's former record is refused both during the move and after it. Nine steps are
        // enough to finish a move.
        for steps in [0, 9] {
            fixture.run_move(region, steps).await;
            assert_eq!(
                fixture
                    .save(outdated.clone(), READING_COUNT, READING_COUNT + 1)
                    .await
                    .unwrap_err()
                    .title,
                "moving"
            );
        }
        fixture.assert_only_in(region, &content).await;
    }

    assert_eq!(
        fixture
            .save(fixture.home().await, READING_COUNT, READING_COUNT + 1)
            .await,
        Ok(READING_COUNT + 1)
    );
    assert_eq!(fixture.content("default").await.0.len(), content.0.len() + 1);
}

#[tokio::test]
async fn a_half_move_is_cancelled_or_starts_again_after_a_loss() {
    let fixture = MoveFixture::start().await;
    let content = fixture.content("default").await;

    fixture.run_move("eu", 2).await;
    assert_eq!(
        Vec::from_iter(
            deletion::regions_with_history(&fixture.context, &fixture.home().await)
                .await
                .unwrap()
        ),
        ["default", "eu"]
    );
    assert_eq!(
        fixture.request_move("alias", false, false).await.unwrap_err().status,
        409
    );

    // A move to the present region cancels the move under way.
    fixture.run_move("default", 1).await;
    fixture.assert_only_in("default", &content).await;

    fixture.run_move("eu", 2).await;
    fixture.context.shards["eu"].store.erase("a.1").await.unwrap();
    fixture.run_move("eu", 9).await;
    fixture.assert_only_in("eu", &content).await;
}

#[tokio::test]
async fn earlier_history_is_replaced_only_on_request() {
    let fixture = MoveFixture::start().await;
    let earlier = fixture.content("default").await;

    fixture.request_move("eu", true, false).await.unwrap();
    fixture.save(fixture.home().await, 0, 2).await.unwrap();
    assert_eq!(
        fixture.request_move("default", false, false).await.unwrap_err().title,
        "history exists"
    );
    assert!(fixture.content("default").await == earlier);

    fixture.request_move("default", false, true).await.unwrap();
    fixture.run_move("default", 9).await;
    assert_eq!(fixture.content("default").await.0.len(), 2);
}
