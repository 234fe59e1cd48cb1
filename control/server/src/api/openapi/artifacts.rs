//! Describes the routes for artifacts.

use hearsay_control::model::digest::Digest;
use hearsay_web::openapi::Api;

use super::{Binary, COMMON_FAILURES, Details as _};
use crate::api::artifacts::{ArtifactListQuery, UploadStatus};
use crate::api::upload::UploadSection;
use crate::store::artifacts::Artifact;

pub(super) fn describe(api: &mut Api) {
    api.route(
        "GET /api/artifacts",
        "The artifacts that the account may use, in the order of their names",
    )
    .query::<ArtifactListQuery>()
    .returns::<Vec<Artifact>>(200, "The artifacts")
    .fails(COMMON_FAILURES);

    api.route("GET /api/artifacts/{sha256}", "How much of an artifact has arrived")
        .segment::<Digest>("sha256", "SHA-256 of the content")
        .returns::<UploadStatus>(200, "The artifact, or the account's unfinished upload")
        .fails(COMMON_FAILURES)
        .fails(&["NotFound"]);

    api.route(
        "PUT /api/artifacts/{sha256}",
        "Upload a file of up to 64 GiB, or a part of it",
    )
    .with(
        "description",
        "An artifact is deleted 30 days after its last upload or job. An empty part at the end of a complete artifact \
         counts as an upload. 400 if the content has another SHA-256: it is dropped. After 408, what has arrived \
         stays. 409 if `offset` is not `received`, or the account is uploading this file in another request.",
    )
    .segment::<Digest>("sha256", "SHA-256 of the content")
    .query::<UploadSection>()
    .body_as::<Binary>("application/octet-stream")
    .body_is_optional()
    .returns::<UploadStatus>(201, "The artifact is complete, verified and on disk")
    .returns::<UploadStatus>(202, "More is expected")
    .fails(COMMON_FAILURES)
    .fails(&["NotFound", "Stalled", "Conflict", "TooLarge", "NoRoom"]);

    api.route(
        "DELETE /api/artifacts/{sha256}",
        "Remove an artifact that no open job uses, or an unfinished upload",
    )
    .with(
        "description",
        "It stays for its other uploaders, unless an admin of all clusters removes it. 409 while an open job, a \
         service, a stack or a schedule uses it.",
    )
    .segment::<Digest>("sha256", "SHA-256 of the content")
    .returns_nothing(204, "It is removed")
    .fails(COMMON_FAILURES)
    .fails(&["NotFound", "Conflict"]);
}
