//! The fleet's methods from release 0.1.2, one for each kind of input and of output. They remain so that drivers
//! written for that release keep working.
//!
//! The *fleet* is the state machine that builds updates, services and batches from the engine's jobs. A *driver* is the
//! caller that does its IO.

use crate::engine::{self, Call, Effect, Engine};
use crate::fleet::batches::{self, SavedBatch, Wanted};
use crate::fleet::{Begin, Change, Fleet, HostComponent, Input, Request, Saved, ServiceChange};
use crate::model::batch::BatchId;
use crate::model::job::JobId;
use crate::model::options::JobOptions;
use crate::model::time::Now;
use crate::model::update::SavedUpdate;
use crate::services::{Operation, Service};

/// These methods each do a part of [`resume`](Self::resume), [`handle_input`](Self::handle_input) or
/// [`drain`](Self::drain). A driver that takes the outputs one by one must poll all five kinds before each transaction,
/// beginning with [`poll_wanted`](Self::poll_wanted).
impl Fleet {
    /// Like [`resume`](Self::resume), with only updates and components.
    #[must_use]
    pub fn load(now: Now, engine: Engine, updates: Vec<SavedUpdate>, components: Vec<HostComponent>) -> Self {
        Self::resume(now, engine, Saved { updates, components, ..Saved::default() })
    }

    /// Like [`load`](Self::load), with all services and their open operations.
    #[must_use]
    pub fn load_with_services(
        now: Now,
        engine: Engine,
        updates: Vec<SavedUpdate>,
        components: Vec<HostComponent>,
        (services, operations): (Vec<Service>, Vec<Operation>),
    ) -> Self {
        Self::resume(
            now,
            engine,
            Saved {
                updates,
                components,
                services,
                operations,
                ..Saved::default()
            },
        )
    }

    /// Resumes the open batches that were saved. Call it right after [`load`](Self::load), with rows of the same
    /// transaction. `last` is the highest number of a batch that ever existed.
    pub fn load_batches(&mut self, now: Now, batches: Vec<SavedBatch>, last: BatchId) {
        self.add_batches(batches, last);
        self.advance_all(now);
    }

    /// Processes [`Input::Engine`].
    pub fn handle(&mut self, now: Now, input: engine::Input) {
        self.handle_input(now, input);
    }

    /// Processes [`Input::Call`].
    pub fn call(&mut self, now: Now, id: u64, call: Call) {
        self.handle_input(now, Input::Call(id, call));
    }

    /// Processes [`Input::Update`].
    pub fn request(&mut self, now: Now, id: u64, request: Request) {
        self.handle_input(now, Input::Update(id, request));
    }

    /// Processes [`Input::Service`].
    pub fn begin_operation(&mut self, now: Now, id: u64, begin: Begin) {
        self.handle_input(now, Input::Service(id, Box::new(begin)));
    }

    /// Processes [`Input::Batch`].
    pub fn request_batch(&mut self, now: Now, id: u64, request: batches::Request) {
        self.handle_input(now, Input::Batch(id, request));
    }

    /// Processes [`Input::Items`].
    pub fn supply(&mut self, now: Now, wanted: &Wanted, items: Vec<(u32, String)>) {
        self.handle_input(now, Input::Items(wanted.clone(), items));
    }

    /// Returns the batch items that the fleet needs from the database. It asks for the same items until it gets them.
    #[must_use]
    pub fn poll_wanted(&self) -> Option<Wanted> {
        self.batches.wanted_items()
    }

    /// Like [`Engine::poll_effect`].
    pub fn poll_effect(&mut self) -> Option<Effect> {
        self.next_effect()
    }

    /// Like [`Engine::poll_options`].
    pub fn poll_options(&mut self) -> Option<(JobId, JobOptions)> {
        self.engine.poll_options()
    }

    /// Returns the next change of updates, components and batches.
    pub fn poll_change(&mut self) -> Option<Change> {
        self.next_change()
    }

    /// Returns the next change of services.
    pub fn poll_service_change(&mut self) -> Option<ServiceChange> {
        self.services.next_change()
    }
}
