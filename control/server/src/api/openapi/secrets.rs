//! Describes the routes for secrets.

use hearsay_control::schema::Name;
use hearsay_web::openapi::Api;

use super::COMMON_FAILURES;
use crate::api::secrets::NewSecretValue;
use crate::store::secrets::SecretRow;

pub(super) fn describe(api: &mut Api) {
    api.route(
        "GET /api/secrets",
        "The secrets that you may use, by name and without their values",
    )
    .returns::<Vec<SecretRow>>(200, "Those of the clusters in which you are an operator")
    .fails(&["NoToken", "NotNow"]);

    api.route("PUT /api/secrets/{name}", "Add a secret, or change its value")
        .with(
            "description",
            "It needs the role admin in the secret's old and new clusters. Tasks that start later get the new value. \
             409 if another request has just changed the secret.",
        )
        .segment::<Name>("name", "Its name")
        .body::<NewSecretValue>()
        .returns::<SecretRow>(200, "It was changed")
        .returns::<SecretRow>(201, "It was added")
        .fails(COMMON_FAILURES)
        .fails(&["Conflict", "TooLong"]);

    api.route("DELETE /api/secrets/{name}", "Remove a secret")
        .with(
            "description",
            "It needs the role admin in the secret's clusters. Tasks that need the secret then fail without running. \
             409 if another request has just changed the secret.",
        )
        .segment::<Name>("name", "Its name")
        .returns_nothing(204, "It is gone")
        .fails(COMMON_FAILURES)
        .fails(&["NotFound", "Conflict"]);
}
