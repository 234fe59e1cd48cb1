//! Sets the tags of this agent, and fetches the tags of members that have too many for their metadata.
//!
//! Tags normally travel in a member's metadata. If they exceed its size limit, they are *long tags*: the metadata then
//! hold the tags that fit, and a *marker* that identifies the whole set. Other agents fetch the whole set from the
//! member in parts, and each request consists of the part's number and the marker.

use std::collections::{BTreeMap, BTreeSet};
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use gossip_core::Command;
use tokio::sync::Notify;
use tokio::task::JoinSet;

use crate::calls::Service;
use crate::frame::{self, Metadata};
use crate::handle::WeakHandle;
use crate::history::Change;
use crate::{Agent, DRAINING_TAG, Driver, Error, Tags};

/// The size of one part in bytes, which fits into the shortest datagram. A shorter part is the last one.
const PART_LEN: usize = 256;
/// The maximum number of parts of one set of tags.
const PARTS_MAX: u8 = 3;

/// The maximum number of concurrent requests to members.
const CONCURRENT_CALLS_MAX: usize = 64;

/// The time before a failed fetch is repeated.
const RETRY_INTERVAL: Duration = Duration::from_millis(500);

/// The sets of tags that do not fit into their members' metadata, including this agent's own.
#[derive(Debug, Default)]
pub(crate) struct LongTags {
    /// The last complete set of each member that has long tags, with its marker.
    known: BTreeMap<SocketAddr, (String, Tags)>,
    /// The members whose tags still have to be fetched.
    to_fetch: BTreeSet<SocketAddr>,
    /// Wakes the task `keep_fetching` when `to_fetch` has grown.
    wake: Arc<Notify>,
    /// A lock that is held while the tags of this agent change, so that the tags file ends up with the latest tags.
    change_lock: Arc<tokio::sync::Mutex<()>>,
}

impl LongTags {
    /// Stores a member's whole set of tags if its metadata have a marker, and otherwise drops the stored set.
    pub(crate) fn set(&mut self, address: SocketAddr, metadata: &[u8], tags: Tags) {
        match frame::marker(metadata) {
            Some(marker) => self.known.insert(address, (marker, tags)),
            None => self.known.remove(&address),
        };
    }

    /// Returns a member's long tags, which complete the tags in its metadata. While a new set is being fetched, it
    /// returns the former set.
    pub(crate) fn tags_of(&self, address: SocketAddr) -> Tags {
        self.known.get(&address).map_or_default(|(_, tags)| tags.clone())
    }

    pub(crate) fn forget(&mut self, address: SocketAddr) {
        self.known.remove(&address);
        self.to_fetch.remove(&address);
    }
}

impl Agent {
    /// Replaces the tags of this agent. An agent that is [draining](Self::drain) stays so.
    ///
    /// If the name and the tags together exceed 256 bytes, the other members fetch the tags from this agent. Until
    /// then, they see only the shortest ones.
    ///
    /// # Errors
    /// Fails if the tags take more than 512 bytes, counting two extra bytes for each tag. The tag for draining
    /// comes on top.
    pub async fn set_tags(&self, tags: Tags) -> Result<(), Error> {
        // With `true`, the tags are announced even if they are unchanged.
        self.update_tags(move |own| *own = keeping_drain(tags.clone(), own), true)
            .await
    }

    /// Sets one tag of this agent. All other tags stay.
    ///
    /// # Errors
    /// The same as for [`set_tags`](Self::set_tags).
    pub async fn set_tag(&self, key: impl Into<String>, value: impl Into<String>) -> Result<(), Error> {
        self.change_tags(vec![(key.into(), Some(value.into()))]).await
    }

    /// Deletes one tag of this agent, if it has that.
    ///
    /// # Errors
    /// The same as for [`set_tags`](Self::set_tags).
    pub async fn remove_tag(&self, key: impl Into<String>) -> Result<(), Error> {
        self.change_tags(vec![(key.into(), None)]).await
    }

    /// Sets some tags of this agent, and deletes the tags whose value is `None`. All other tags stay.
    pub(crate) async fn change_tags(&self, changes: Vec<(String, Option<String>)>) -> Result<(), Error> {
        let change = move |tags: &mut Tags| {
            for (key, value) in &changes {
                match value {
                    Some(value) => tags.insert(key.clone(), value.clone()),
                    None => tags.remove(key),
                };
            }
        };

        self.update_tags(change, false).await
    }

    /// Changes this agent's tags, and saves them to the tags file if there is one. Unchanged tags are announced only
    /// with `even_if_equal`.
    ///
    /// `change` is applied twice, once for the check and once for real, so that concurrent changes are not lost.
    async fn update_tags(&self, change: impl Fn(&mut Tags) + Send + 'static, even_if_equal: bool) -> Result<(), Error> {
        let _guard = self
            .with(|driver| Arc::clone(&driver.long_tags.change_lock))
            .await?
            .lock_owned()
            .await;

        let Metadata { name, mut tags } = self.with(|driver| driver.own_metadata()).await?;
        #[cfg(feature = "serf")]
        let former = tags.clone();
        change(&mut tags);
        self.check_tags(name, &tags).await?;

        #[cfg(feature = "serf")]
        crate::tags_file::save(self, former, tags).await?;

        let apply = move |driver: &mut Driver| {
            let mut new = driver.own_metadata();
            change(&mut new.tags);
            if even_if_equal || new != driver.own_metadata() {
                driver.set_metadata(new)
            } else {
                Ok(())
            }
        };
        self.with(apply).await?
    }

    /// Checks that this name and these tags are within the limits.
    async fn check_tags(&self, name: Option<String>, tags: &Tags) -> Result<(), Error> {
        let max = self.with(|driver| driver.node.config().metadata_max).await?;
        Metadata { name, tags: tags.clone() }.write(max).map(drop)
    }
}

impl Driver {
    pub(crate) fn own_metadata(&self) -> Metadata {
        let me = self.node.local();
        Metadata::read(self.node.member(&me).map_or_default(|me| me.metadata))
            .with_long_tags(self.long_tags.tags_of(me))
    }

    /// Returns this agent's metadata with another name and other tags, after checking their size.
    pub(crate) fn checked_metadata(&self, name: Option<String>, tags: Tags) -> Result<Metadata, Error> {
        let new = Metadata {
            name,
            tags: keeping_drain(tags, &self.own_metadata().tags),
        };
        new.write(self.node.config().metadata_max).map(|_| new)
    }

    pub(crate) fn set_metadata(&mut self, new: Metadata) -> Result<(), Error> {
        let metadata = new.write(self.node.config().metadata_max)?;
        self.command(Command::SetMetadata { metadata: metadata.clone() })?;
        self.long_tags.set(self.node.local(), &metadata, new.tags);

        self.report_member_change(self.node.local(), Change::Tags);
        self.notify_state_watchers(self.node.local());
        Ok(())
    }

    /// Returns the marker of a live member's long tags, if they still have to be fetched.
    pub(crate) fn missing_tags_marker(&self, address: SocketAddr) -> Option<String> {
        let member = self.node.member(&address).filter(|member| member.state.is_live())?;
        let marker = frame::marker(member.metadata)?;
        self.long_tags
            .known
            .get(&address)
            .is_none_or(|(known, _)| *known != marker)
            .then_some(marker)
    }

    /// Updates the long tags after a member's metadata have changed. Returns true if the tags have to be fetched first,
    /// and schedules that fetch.
    pub(crate) fn refresh_tags(&mut self, address: SocketAddr) -> bool {
        let has_long_tags = self
            .node
            .member(&address)
            .is_some_and(|member| frame::marker(member.metadata).is_some());
        if !has_long_tags {
            self.long_tags.known.remove(&address);
            return false;
        }

        let is_missing = self.missing_tags_marker(address).is_some();
        if is_missing {
            self.long_tags.to_fetch.insert(address);
            self.long_tags.wake.notify_one();
        }
        is_missing
    }

    /// Responds to a request for a part of this agent's long tags, with the byte 1 and that part. The response is empty
    /// if the request's marker is not the present one.
    pub(crate) fn serve_tags(&self, request: &[u8]) -> Bytes {
        match (request.split_first(), self.long_tags.known.get(&self.node.local())) {
            (Some((&part, asked)), Some((marker, tags))) if asked == marker.as_bytes() => {
                let encoded = frame::write_tags(tags);
                let chunk = encoded.chunks(PART_LEN).nth(part.into()).unwrap_or_default();
                [&[1], chunk].concat().into()
            }
            _ => Bytes::new(),
        }
    }

    /// Removes and returns up to `count` members whose tags have to be fetched.
    fn take_tag_fetches(&mut self, count: usize) -> Vec<SocketAddr> {
        std::iter::from_fn(|| self.long_tags.to_fetch.pop_first())
            .take(count)
            .collect()
    }
}

/// Returns the tags that replace the `former` ones, with the tag of a draining agent if that was among them. An agent
/// that is about to leave must not get its keys back through a reload.
fn keeping_drain(mut tags: Tags, former: &Tags) -> Tags {
    if let Some(value) = former.get(DRAINING_TAG) {
        tags.entry(DRAINING_TAG.to_owned()).or_insert_with(|| value.clone());
    }
    tags
}

/// Fetches the long tags of members as they appear or change.
pub(crate) async fn keep_fetching(agent: &WeakHandle) -> Result<(), Error> {
    let wake = agent.with(|driver| Arc::clone(&driver.long_tags.wake)).await?;
    let mut fetches = JoinSet::new();
    let mut running = BTreeSet::new();

    loop {
        tokio::select! {
            biased;
            Some(Ok(member)) = fetches.join_next() => {
                running.remove(&member);
                agent.with(move |driver| driver.refresh_tags(member)).await?;
            }
            () = wake.notified() => {}
        }

        let room = CONCURRENT_CALLS_MAX - fetches.len();
        let wanted = agent.with(move |driver| driver.take_tag_fetches(room)).await?;
        for member in wanted.into_iter().filter(|&member| running.insert(member)) {
            let agent = agent.clone();
            fetches.spawn(async move {
                if fetch_tags(&agent, member).await.is_none() {
                    tokio::time::sleep(RETRY_INTERVAL).await;
                }
                member
            });
        }
    }
}

/// Fetches and stores the long tags of one member. Returns `None` if that fails, or if they are no longer missing.
async fn fetch_tags(agent: &WeakHandle, member: SocketAddr) -> Option<()> {
    let marker = agent
        .with(move |driver| driver.missing_tags_marker(member))
        .await
        .ok()??;

    let mut bytes = Vec::new();
    for part in 0..PARTS_MAX {
        let response = agent
            .call(member, Service::Tags, [&[part], marker.as_bytes()].concat().into())
            .await
            .ok()?;
        let part = response.get(1..).filter(|part| part.len() <= PART_LEN)?;
        bytes.extend_from_slice(part);
        if part.len() < PART_LEN {
            break;
        }
    }
    let tags = frame::read_tags(&bytes)?;

    let store = move |driver: &mut Driver| {
        // The member may have changed its tags during the fetch.
        if driver.missing_tags_marker(member).as_ref() == Some(&marker) {
            driver.long_tags.known.insert(member, (marker, tags));
            driver.on_tags_fetched(member);
        }
    };
    agent.with(store).await.ok()
}
