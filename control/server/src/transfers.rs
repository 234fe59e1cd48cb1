//! The gRPC service through which agents transfer files, beside the service for their sessions.
//!
//! Hosts download artifacts through it, and upload the files that `hearsay get` asks for. It also accepts an agent's
//! request to update its own host.

use std::fs::File;
use std::io::{self, Seek as _, SeekFrom};
use std::path::PathBuf;
use std::pin::{Pin, pin};
use std::sync::Arc;
use std::time::Duration;

use futures_util::Stream;
use futures_util::stream::poll_fn;
use hearsay_control::model::digest::Digest;
use hearsay_control::model::step::transfer::SIZE_MAX;
use hearsay_control::session::grpc::KEY;
use hearsay_control::session::grpc::transfer::transfer_server::Transfer;
use hearsay_control::session::grpc::transfer::{
    FetchReply, FetchRequest, UpdateReply, UpdateRequest, UploadReply, UploadRequest,
};
use hearsay_web::Problem;
use tokio::sync::{Semaphore, mpsc};
use tokio::time::timeout;
use tonic::metadata::MetadataMap;
use tonic::{Request, Response, Status, Streaming};

use crate::files::fetched::{self, IncomingFile};
use crate::files::sink::STALL_TIMEOUT;
use crate::files::{disk_problem, is_disk_full, read_chunk, run_blocking};
use crate::relay;
use crate::secret;
use crate::service::App;
use crate::store::Store;

/// The largest number of hosts that download an artifact at the same time. Each one costs the buffers of a connection.
const DOWNLOADS_MAX: usize = 32;

/// The number of bytes that one `fetch` call sends. For the next section, the host queues behind the other hosts again,
/// and its right to the artifact is checked again.
const SECTION_BYTES: u64 = 32 << 20;

/// The interval between the empty replies that a host gets while it waits for its turn.
const HEARTBEAT_INTERVAL: Duration = Duration::from_secs(10);

type ReplySender = mpsc::Sender<Result<FetchReply, Status>>;

/// The implementation of the gRPC service `Transfer`.
pub(crate) struct TransferService {
    app: Arc<App>,
    /// One permit for each host that may download at the same time.
    download_permits: Arc<Semaphore>,
}

impl TransferService {
    pub(crate) fn new(app: Arc<App>) -> Self {
        Self {
            app,
            download_permits: Arc::new(Semaphore::new(DOWNLOADS_MAX)),
        }
    }

    /// Authenticates a call by the host key in its metadata, and returns the host's name.
    async fn authenticate_host(&self, metadata: &MetadataMap) -> Result<String, Status> {
        let hash = secret::hash(metadata.get(KEY).and_then(|key| key.to_str().ok()).unwrap_or_default());
        let host = self
            .app
            .read(move |store| store.host_of_key(&hash))
            .await
            .map_err(unavailable_status)?;
        host.ok_or_else(|| Status::unauthenticated("the server does not know this host's key: enrol the host again"))
    }

    /// Returns the path of a file that a running task of the host may download: an artifact that the task uses, or the
    /// archive that another member of a service has rescued for it.
    async fn permitted_path(&self, sha256: Digest, host: String) -> Result<PathBuf, Status> {
        let artifact = self.app.artifacts.path(&sha256);
        let data_folder = self.app.data_folder.clone();
        let find = move |store: &Store| {
            if store.is_artifact_used_on(&sha256, &host)? {
                return Ok(Some(artifact));
            }
            let task = store.rescue_task_for(&sha256, &host)?;
            Ok(task.map(|task| fetched::content_path(&fetched::task_folder(&data_folder, &task))))
        };

        let path = self.app.read(find).await.map_err(unavailable_status)?;
        path.ok_or_else(|| Status::permission_denied("no running task of this host uses the artifact"))
    }
}

#[tonic::async_trait]
impl Transfer for TransferService {
    type FetchStream = Pin<Box<dyn Stream<Item = Result<FetchReply, Status>> + Send>>;

    async fn fetch(&self, request: Request<FetchRequest>) -> Result<Response<Self::FetchStream>, Status> {
        let host = self.authenticate_host(request.metadata()).await?;
        let FetchRequest { sha256, offset } = request.into_inner();
        let sha256 = sha256
            .parse::<Digest>()
            .map_err(|error| Status::invalid_argument(format!("{error:#}")))?;

        let path = self.permitted_path(sha256, host).await?;
        let open = move || {
            let mut file = File::open(path)?;
            let size = file.metadata()?.len();
            file.seek(SeekFrom::Start(offset.min(size)))?;
            Ok((file, size))
        };
        let (file, size) = run_blocking(open).await.map_err(|error| match error.kind() {
            io::ErrorKind::NotFound => Status::not_found("the server has deleted the artifact: upload the file again"),
            _ => disk_status(&error),
        })?;

        let (replies, mut receiver) = mpsc::channel(1);
        tokio::spawn(send_section(file, size, Arc::clone(&self.download_permits), replies));
        Ok(Response::new(Box::pin(poll_fn(move |context| {
            receiver.poll_recv(context)
        }))))
    }

    async fn upload(&self, request: Request<Streaming<UploadRequest>>) -> Result<Response<UploadReply>, Status> {
        let host = self.authenticate_host(request.metadata()).await?;
        let mut incoming = request.into_inner();
        let mut message = next_upload_message(&mut incoming).await?;
        let UploadRequest { order, size, mode, .. } = message;
        check_size(size)?;

        let task = self
            .app
            .read(move |store| store.running_upload_task(&host, order))
            .await
            .map_err(unavailable_status)?;
        let task = task.ok_or_else(|| Status::permission_denied("this order is no running `get` of this host"))?;

        let folder = fetched::task_folder(&self.app.data_folder, &task);
        // `folder` receives the file of this task. While the claim is held, it keeps a second upload out.
        let unfinished_uploads = &self.app.artifacts.parts;
        let claim = unfinished_uploads.claim(folder.clone());
        let claim = claim.ok_or_else(|| Status::unavailable("an earlier attempt to send the file has not ended"))?;
        let mut incoming_file = run_blocking(move || IncomingFile::begin(folder, claim, size))
            .await
            .map_err(|error| disk_status(&error))?;

        loop {
            let UploadRequest { data, sha256, .. } = message;
            check_size(incoming_file.sink.length() + data.len() as u64)?;
            let write = move || incoming_file.sink.append(&data).map(|()| incoming_file);
            incoming_file = run_blocking(write).await.map_err(|error| disk_status(&error))?;

            // Only the last message of an upload has a checksum.
            if sha256 == incoming_file.sink.digest().as_str() {
                run_blocking(move || incoming_file.commit(mode))
                    .await
                    .map_err(|error| disk_status(&error))?;
                return Ok(Response::new(UploadReply {}));
            }
            if !sha256.is_empty() {
                return Err(Status::data_loss(
                    "the file has arrived with another SHA-256 than the host computed",
                ));
            }

            message = next_upload_message(&mut incoming).await?;
        }
    }

    async fn update(&self, request: Request<UpdateRequest>) -> Result<Response<UpdateReply>, Status> {
        let host = self.authenticate_host(request.metadata()).await?;
        relay::start_update(Arc::clone(&self.app), host, request.into_inner())
            .await
            .map(Response::new)
    }
}

/// Waits for the host's turn, and then sends one section of a file. Returns `None` if the host has disconnected or
/// stopped reading.
async fn send_section(mut file: File, size: u64, permits: Arc<Semaphore>, replies: ReplySender) -> Option<()> {
    // Sending has a timeout, because a host that reads nothing must not keep its turn.
    let reply = async |reply| replies.send_timeout(reply, STALL_TIMEOUT * 3).await.ok();

    let mut turn = pin!(permits.acquire());
    let _turn = loop {
        reply(Ok(FetchReply { size, data: Vec::new() })).await?;
        if let Ok(turn) = timeout(HEARTBEAT_INTERVAL, &mut turn).await {
            break turn;
        }
    };

    let mut sent_bytes = 0;
    while sent_bytes < SECTION_BYTES {
        let data;
        (file, data) = match read_chunk(file).await {
            Ok((_, data)) if data.is_empty() => break,
            Ok(read) => read,
            Err(error) => return reply(Err(disk_status(&error))).await,
        };

        sent_bytes += data.len() as u64;
        reply(Ok(FetchReply { size, data })).await?;
    }
    Some(())
}

/// Returns the next message of an upload. A stream that stalls or ends is an error.
async fn next_upload_message(incoming: &mut Streaming<UploadRequest>) -> Result<UploadRequest, Status> {
    let message = timeout(STALL_TIMEOUT, incoming.message()).await;
    let message = message.map_err(|_| Status::deadline_exceeded("the rest of the file does not come"))??;
    message.ok_or_else(|| Status::aborted("the file has ended without its SHA-256"))
}

fn check_size(size: u64) -> Result<(), Status> {
    let refusal = || Status::out_of_range(format!("the file has more than {} GiB: split it", SIZE_MAX >> 30));
    if size > SIZE_MAX { Err(refusal()) } else { Ok(()) }
}

fn unavailable_status(problem: Problem) -> Status {
    Status::unavailable(problem.detail)
}

/// Converts a disk error into a gRPC status. For a full disk, it is a status after which the host does not retry.
fn disk_status(error: &io::Error) -> Status {
    let problem = disk_problem(error);
    if is_disk_full(error) {
        Status::failed_precondition(problem.detail)
    } else {
        unavailable_status(problem)
    }
}
