//! Messages from outside services.

use super::Driver;
use crate::store;

pub(crate) enum Message {}

impl Driver {
    pub(super) fn take_inbox(&mut self, message: Message) -> store::Result<()> {
        match message {}
    }
}
