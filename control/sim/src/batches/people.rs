//! The simulated users of batches. At random, they start, cancel and retry batches, and change the hosts' slots.

use std::time::Duration;

use hearsay_control::engine;
use hearsay_control::fleet::batches::{Request, Start};
use hearsay_control::model::batch::NewBatch;

use crate::world::World;

impl World {
    /// Lets a user make at most one random request that concerns batches. Returns whether a request was made.
    pub(in super::super) fn make_batch_request(&mut self) -> bool {
        let who = "olga".to_owned();
        let draw = &mut self.context.draw;
        let tables = &self.server.store.batches;
        let batch = tables.batches.keys().nth_back(draw.below(3) as usize).copied();

        let request = match (draw.below(1000), batch) {
            (0..15, _) => Request::Start(Box::new(self.draw_batch(who))),
            (15..19, Some(batch)) => Request::Cancel { who, batch },
            (19..40, Some(id)) => {
                // Like the real server, save the pending decisions before reading the database.
                self.server.flush(&mut self.context, &mut self.network);
                Request::Retry {
                    who,
                    batch: Box::new(self.server.store.batches.batches[&id].clone()),
                }
            }
            (40..70, _) => {
                let host = self.hosts[draw.below(self.hosts.len() as u64) as usize].name.clone();
                let labels = [("slots".to_owned(), draw.between(1, 3).to_string())].into();
                // Save the pending starts of items under the old label first, because the simulation checks each start
                // against the `slots` label that is saved with it.
                self.server.flush(&mut self.context, &mut self.network);
                self.server
                    .request(&self.context, engine::Request::Label { who, host, labels });
                return true;
            }
            _ => return false,
        };

        self.server.request_batch(&self.context, request);
        true
    }

    /// Draws a random batch, whose items are either numbers or the lines of a list.
    fn draw_batch(&mut self, who: String) -> Start {
        let draw = &mut self.context.draw;
        let on = draw
            .pick(&["all", "all", "h1,h2", "h2"])
            .to_owned()
            .try_into()
            .expect("a choice of hosts");
        let mut batch = NewBatch::new(on, vec!["true".to_owned()]);
        let count = draw.between(1, 20) as u32;
        batch.retries = draw.below(4) as u32;
        batch.timeout = Some(Duration::from_secs(draw.between(5, 120)));

        let mut start = Start::new(who, batch);
        if draw.chance(50) {
            let list_name = "list".to_owned();
            start.list = Some((list_name, count));
        } else {
            start.batch.count = Some(count);
        }
        start
    }
}
