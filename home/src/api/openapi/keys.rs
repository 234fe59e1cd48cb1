//! Describes the routes for keys and replaced settings.

use hearsay_home_core::model::schema::Name;
use hearsay_home_core::model::settings::{Key, ListedKey, NewKey, ReplacedSettings};
use hearsay_web::openapi::Api;

use super::route;

pub(super) fn describe(api: &mut Api) {
    route(api, "GET /api/keys", "All keys, without their secrets")
        .with("operationId", "listKeys")
        .returns::<Vec<ListedKey>>(200, "The keys.");

    route(api, "POST /api/keys", "Create a key")
        .with("operationId", "addKey")
        .body::<Key>()
        .returns::<NewKey>(201, "Created.")
        .fails(&["Invalid", "KeyConflict", "TooLarge", "NoResponse"]);

    route(
        api,
        "DELETE /api/keys/{name}",
        "Revoke a key, which always works at the module, and at the provider also during a suspension",
    )
    .with("operationId", "deleteKey")
    .with(
        "description",
        "After 502, a failover of the provider's database may lose the revocation, even if the key is no longer \
         listed. Check the list again when `/health` is 200.",
    )
    .segment::<Name>("name", "The key's name.")
    .returns_nothing(204, "Deleted.")
    .fails(&["Invalid", "NotFound", "KeyConflict", "NoResponse"]);

    route(
        api,
        "POST /api/keys/{name}/confirm",
        "Make a key from a backup valid again",
    )
    .with("operationId", "confirmKey")
    .segment::<Name>("name", "The key's name.")
    .returns_nothing(204, "The key is valid.")
    .fails(&["Invalid", "NotFound", "KeyConflict", "NoResponse"]);

    route(
        api,
        "GET /api/settings/replaced",
        "The entries that this server lost when the settings of the other side won",
    )
    .with("operationId", "listReplaced")
    .returns::<Vec<ReplacedSettings>>(200, "The latest 20 replacements, newest first.");

    route(api, "POST /api/settings/replaced", "Put replaced entries back")
        .with("operationId", "recoverReplaced")
        .with(
            "description",
            "They overwrite the same names, rooms and rules. Revoked and expired keys are left out.",
        )
        .body::<ReplacedSettings>()
        .returns_nothing(204, "Recovered.")
        .fails(&["Invalid", "KeyConflict", "TooLarge", "NoResponse"]);
}
