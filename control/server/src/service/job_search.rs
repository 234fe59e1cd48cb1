//! Finds jobs by parts of their names, and of the paths and packages that they write.
//!
//! Neither database has an index for that without an extension, and reading every row takes too long. So the server
//! keeps the names in memory, as long texts that a search scans from the newest to the oldest. A filter lets it skip
//! most texts that lack a word. The index is filled by the first search and extended by later ones, so submitting a job
//! costs nothing extra.

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::sync::{Mutex, PoisonError};

use hearsay_control::model::job::JobId;
use hearsay_control::model::text;
use hearsay_control::model::update::{SavedUpdate, State};
use hearsay_web::Problem;

use super::job_effect::changes_of_host;
use crate::store::{self, Store};

/// The maximum length of a search text, in bytes.
const SEARCH_BYTES_MAX: usize = 256;

/// The number of jobs whose names form one text.
const JOBS_PER_BLOCK: usize = 512;

/// The size of a block's [`TrigramFilter`], as a power of two of bits. This is 2 KiB.
const FILTER_BITS_LOG2: u32 = 14;

/// The number of names that one query adds to the index.
const NAMES_PER_QUERY: u64 = 10_000;

/// The words of a search, in lower case. A name matches if it contains all of them.
pub(crate) struct SearchWords(Vec<String>);

impl SearchWords {
    /// Splits the query parameter `search` into words.
    pub(crate) fn parse(search: &str) -> Result<Self, Problem> {
        if search.len() > SEARCH_BYTES_MAX {
            let start = text::clean(search, 20);
            let detail = format!("the search for `{start}` has more than {SEARCH_BYTES_MAX} bytes: use fewer words");
            return Err(Problem::new(400, "not valid", detail).at("search"));
        }
        Ok(Self::of(search))
    }

    pub(super) fn of(text: &str) -> Self {
        Self(text.split_whitespace().map(str::to_lowercase).collect())
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    /// Returns whether each word occurs in one of the texts.
    pub(crate) fn match_all<'a>(&self, texts: impl IntoIterator<Item = &'a String>) -> bool {
        self.is_empty() || self.occur_in(&search_line(texts))
    }

    /// Returns whether at least one word occurs in the text.
    pub(super) fn match_any(&self, text: &str) -> bool {
        let text = text.to_lowercase();
        self.0.iter().any(|word| text.contains(word))
    }

    fn occur_in(&self, lower_case_text: &str) -> bool {
        self.0.iter().all(|word| lower_case_text.contains(word.as_str()))
    }
}

/// Joins texts into one line in lower case.
fn search_line<'a>(texts: impl IntoIterator<Item = &'a String>) -> String {
    let texts = Vec::from_iter(texts.into_iter().map(String::as_str));
    texts.join(" ").to_lowercase().replace('\n', " ")
}

/// The names of all jobs that belong to no batch, with what they write. It may still have jobs that have been deleted.
#[derive(Default)]
pub(crate) struct JobNameIndex(Mutex<IndexedJobs>);

#[derive(Default)]
struct IndexedJobs {
    /// The oldest first.
    blocks: VecDeque<NameBlock>,
    /// A line for each update. It cannot be in a block, because the hosts report their changes while the job runs.
    updates: BTreeMap<JobId, String>,
    /// The number of the update up to which all lines are final.
    last_final_update: JobId,
}

/// The names of consecutive jobs. A block is never empty.
#[derive(Default)]
struct NameBlock {
    jobs: Vec<JobId>,
    /// One line in lower case for each of `jobs`.
    names: String,
    trigrams: TrigramFilter,
}

impl NameBlock {
    fn add(&mut self, job: JobId, line: &str) {
        self.jobs.push(job);
        self.trigrams.add(line);
        self.names += line;
        self.names.push('\n');
    }
}

/// A Bloom filter of the *trigrams* of some texts, which are all their sequences of three bytes.
struct TrigramFilter([u64; (1 << FILTER_BITS_LOG2) / 64]);

impl Default for TrigramFilter {
    fn default() -> Self {
        Self([0; _])
    }
}

impl TrigramFilter {
    fn add(&mut self, text: &str) {
        for bit in bits_of_trigrams(text) {
            self.0[bit / 64] |= 1 << (bit % 64);
        }
    }

    /// Returns false only if none of the added texts contains `word`.
    fn may_contain(&self, word: &str) -> bool {
        bits_of_trigrams(word).all(|bit| self.0[bit / 64] & (1 << (bit % 64)) != 0)
    }
}

/// Returns the number of a filter's bit for each trigram of the text, by Fibonacci hashing.
fn bits_of_trigrams(text: &str) -> impl Iterator<Item = usize> {
    text.as_bytes().windows(3).map(|bytes| {
        let trigram = u32::from_le_bytes([bytes[0], bytes[1], bytes[2], 0]);
        (trigram.wrapping_mul(0x9E37_79B9) >> (u32::BITS - FILTER_BITS_LOG2)) as usize
    })
}

impl JobNameIndex {
    /// Returns at most `count` jobs with a number below `below` whose names match, the newest first.
    pub(crate) fn find(
        &self,
        store: &Store,
        words: &SearchWords,
        below: JobId,
        count: u64,
    ) -> store::Result<Vec<JobId>> {
        let mut index = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        let oldest = store.job_names_after(0, 1)?.first().map_or(JobId::MAX, |&(job, _)| job);
        refresh_blocks(&mut index.blocks, store, oldest)?;
        index.refresh_updates(store, oldest)?;

        let updates = index
            .updates
            .range(..below)
            .rev()
            .filter(|(_, line)| words.occur_in(line));
        let updates = updates.map(|(&job, _)| job).take(count as usize);
        let found = index
            .blocks
            .iter()
            .rev()
            .filter(|block| block.jobs[0] < below)
            .filter(|block| words.0.iter().all(|word| block.trigrams.may_contain(word)))
            .filter(|block| words.occur_in(&block.names))
            .flat_map(|block| block.jobs.iter().rev().zip(block.names.split_terminator('\n').rev()))
            .filter(|&(&job, name)| job < below && words.occur_in(name))
            .map(|(&job, _)| job);
        let found = BTreeSet::from_iter(found.take(count as usize).chain(updates));
        Ok(found.into_iter().rev().take(count as usize).collect())
    }
}

impl IndexedJobs {
    /// Drops the updates before the job `oldest`, and reads those that are new or were still running.
    fn refresh_updates(&mut self, store: &Store, oldest: JobId) -> store::Result<()> {
        let mut are_final = true;
        for id in store.update_numbers_after(self.last_final_update)? {
            let saved = match store.update(id) {
                Err(error) if error.is_missing_key() => None,
                saved => saved?,
            };

            if let Some((SavedUpdate { update, hosts }, job)) = saved.zip(store.encrypted_job_row(id)?) {
                let changes = BTreeSet::from_iter(hosts.iter().flat_map(|row| changes_of_host(&update, row)));
                self.updates
                    .insert(id, search_line([&job.name].into_iter().chain(&changes)));
                are_final &= update.state != State::Running;
            }
            if are_final {
                self.last_final_update = id;
            }
        }

        self.updates = self.updates.split_off(&oldest);
        Ok(())
    }
}

/// Drops the blocks before the job `oldest`, and adds the jobs that are new. Their names and paths never change.
fn refresh_blocks(blocks: &mut VecDeque<NameBlock>, store: &Store, oldest: JobId) -> store::Result<()> {
    while blocks.front().is_some_and(|block| block.jobs.last() < Some(&oldest)) {
        blocks.pop_front();
    }

    loop {
        let newest = blocks.back().and_then(|block| block.jobs.last().copied());
        let added = store.job_names_after(newest.unwrap_or(0), NAMES_PER_QUERY)?;
        let Some((&(first, _), &(last, _))) = added.first().zip(added.last()) else {
            return Ok(());
        };
        let paths = store.written_paths(first..=last)?;

        for (job, name) in added {
            if blocks.back().is_none_or(|block| block.jobs.len() == JOBS_PER_BLOCK) {
                blocks.push_back(NameBlock::default());
            }
            if let Some(block) = blocks.back_mut() {
                block.add(
                    job,
                    &search_line([&name].into_iter().chain(paths.get(&job).into_iter().flatten())),
                );
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_filter_passes_every_part_of_a_name_and_stops_other_words() {
        let mut block = NameBlock::default();
        for job in 0..JOBS_PER_BLOCK as JobId {
            block.add(job, &search_line([&format!("Größe of Ticket-{job:06}")]));
        }

        let name = "größe of ticket-000317";
        for (start, _) in name.char_indices() {
            for end in (start..=name.len()).filter(|&end| name.is_char_boundary(end)) {
                assert!(block.trigrams.may_contain(&name[start..end]), "{start}..{end}");
            }
        }
        assert!(!block.trigrams.may_contain("backup"));
    }
}
