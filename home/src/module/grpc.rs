//! Connects the gRPC API to a module, the process that runs one household.

use futures_util::TryStreamExt as _;
use home_core::model::command::{Command, Order};
use home_core::model::history::{History, Query};
use home_core::model::view::{Device, DeviceList, Update};

use super::service::Home;
use crate::api::grpc::{Backend, Changes};
use crate::problem::Problem;

#[tonic::async_trait]
impl Backend for Home {
    async fn devices(&self, authorization: String) -> Result<DeviceList, Problem> {
        self.admit(Some(&authorization))?.devices().await
    }

    async fn watch(&self, authorization: String) -> Result<Changes<Device>, Problem> {
        let updates = self.admit(Some(&authorization))?.watch()?;
        Ok(Box::pin(updates.try_filter_map(async |update| match update {
            Update::Device(device) => Ok(Some(device)),
            Update::Command(_) => Ok(None),
        })))
    }

    async fn follow(&self, authorization: String, id: String, order: Order) -> Result<Changes<Command>, Problem> {
        Ok(Box::pin(self.admit(Some(&authorization))?.follow(id, order).await?))
    }

    async fn history(&self, authorization: String, query: Query) -> Result<History, Problem> {
        self.admit(Some(&authorization))?.history(query).await
    }
}
