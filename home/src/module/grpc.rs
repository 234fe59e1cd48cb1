//! Connects the gRPC API to a module, the process that runs one household. An `Order` is a caller's request for a
//! command to a device.

use futures_util::TryStreamExt as _;
use hearsay_home_core::model::command::{Command, Order};
use hearsay_home_core::model::history::{History, HistoryQuery};
use hearsay_home_core::model::view::{DeviceList, DeviceView, StreamUpdate};

use super::service::HomeHandle;
use crate::api::grpc::{ChangeStream, GrpcBackend};
use crate::problem::Problem;

#[tonic::async_trait]
impl GrpcBackend for HomeHandle {
    async fn devices(&self, authorization: String) -> Result<DeviceList, Problem> {
        self.authenticate(Some(&authorization))?.devices().await
    }

    async fn watch(&self, authorization: String) -> Result<ChangeStream<DeviceView>, Problem> {
        let updates = self.authenticate(Some(&authorization))?.watch()?;
        Ok(Box::pin(updates.try_filter_map(async |update| match update {
            StreamUpdate::Device(device) => Ok(Some(device)),
            StreamUpdate::Command(_) => Ok(None),
        })))
    }

    async fn submit_and_follow(
        &self,
        authorization: String,
        id: String,
        order: Order,
    ) -> Result<ChangeStream<Command>, Problem> {
        Ok(Box::pin(
            self.authenticate(Some(&authorization))?
                .submit_and_follow(id, order)
                .await?,
        ))
    }

    async fn history(&self, authorization: String, query: HistoryQuery) -> Result<History, Problem> {
        self.authenticate(Some(&authorization))?.history(query).await
    }
}
