//! Finds jobs by parts of their names.
//!
//! Neither database has an index for that without an extension, and reading every row takes too long. So the server
//! keeps the names in memory, as long texts that a search scans from the newest to the oldest. The index is filled by
//! the first search and extended by later ones, so submitting a job costs nothing extra.

use std::collections::VecDeque;
use std::sync::{Mutex, PoisonError};

use control::model::job::JobId;
use control::model::text;
use gossip_node::http::Problem;

use crate::store::{self, Store};

/// The maximum length of a search text, in bytes.
const SEARCH_BYTES_MAX: usize = 256;

/// The number of jobs whose names form one text.
const JOBS_PER_BLOCK: usize = 512;

/// The number of names that one query adds to the index.
const NAMES_PER_QUERY: u64 = 10_000;

/// The words of a search, in lower case. A name matches if it contains all of them.
pub(super) struct SearchWords(Vec<String>);

impl SearchWords {
    /// Splits the query parameter `search` into words.
    pub(super) fn parse(search: &str) -> Result<Self, Problem> {
        if search.len() > SEARCH_BYTES_MAX {
            let start = text::clean(search, 20);
            let detail = format!("the search for `{start}` has more than {SEARCH_BYTES_MAX} bytes: use fewer words");
            return Err(Problem::new(400, "not valid", detail).at("search"));
        }
        Ok(Self(search.split_whitespace().map(str::to_lowercase).collect()))
    }

    pub(super) fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    pub(super) fn match_name(&self, name: &str) -> bool {
        self.occur_in(&name.to_lowercase())
    }

    fn occur_in(&self, lower_case_text: &str) -> bool {
        self.0.iter().all(|word| lower_case_text.contains(word.as_str()))
    }
}

/// The names of all jobs that belong to no batch, the oldest first. It may still have jobs that have been deleted.
#[derive(Default)]
pub(crate) struct JobNameIndex(Mutex<VecDeque<NameBlock>>);

/// The names of consecutive jobs. A block is never empty.
#[derive(Default)]
struct NameBlock {
    jobs: Vec<JobId>,
    /// One line in lower case for each of `jobs`.
    names: String,
}

impl JobNameIndex {
    /// Returns at most `count` jobs with a number below `below` whose names match, the newest first.
    pub(super) fn find(
        &self,
        store: &Store,
        words: &SearchWords,
        below: JobId,
        count: u64,
    ) -> store::Result<Vec<JobId>> {
        let mut blocks = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        update(&mut blocks, store)?;

        let found = blocks
            .iter()
            .rev()
            .filter(|block| block.jobs[0] < below && words.occur_in(&block.names))
            .flat_map(|block| block.jobs.iter().rev().zip(block.names.split_terminator('\n').rev()))
            .filter(|&(&job, name)| job < below && words.occur_in(name))
            .map(|(&job, _)| job);
        Ok(found.take(count as usize).collect())
    }
}

/// Drops the blocks whose jobs have all expired, and adds the jobs that are new. The name of a job never changes.
fn update(blocks: &mut VecDeque<NameBlock>, store: &Store) -> store::Result<()> {
    let oldest = store.job_names_after(0, 1)?.first().map_or(JobId::MAX, |&(job, _)| job);
    while blocks.front().is_some_and(|block| block.jobs.last() < Some(&oldest)) {
        blocks.pop_front();
    }

    loop {
        let newest = blocks.back().and_then(|block| block.jobs.last().copied());
        let added = store.job_names_after(newest.unwrap_or(0), NAMES_PER_QUERY)?;
        if added.is_empty() {
            return Ok(());
        }

        for (job, name) in added {
            let mut block = blocks
                .pop_back_if(|block| block.jobs.len() < JOBS_PER_BLOCK)
                .unwrap_or_default();
            block.jobs.push(job);
            block.names += &name.to_lowercase().replace('\n', " ");
            block.names.push('\n');
            blocks.push_back(block);
        }
    }
}
