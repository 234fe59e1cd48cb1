//! Generates `openapi.json` from the types that the handlers take and return. Each submodule lists one area's routes.

mod automation;
mod devices;
mod history;
mod keys;
mod process;
mod safety;
mod tests;

use hearsay_web::openapi::{Api, Operation};
use serde_json::{Value, json};

/// Returns the description of all routes but the operator's, whose types belong to the provider.
fn shared_api() -> Api {
    let description = "The REST API of a module or a provider. Times are Unix milliseconds; limits on texts count \
                        bytes. Later releases may add fields to responses and values to their enums, so a client \
                        should accept unknown ones. A provider passes `/api/log`, `/api/skipped` and `/api/status/*`, \
                        except `/api/status/offline`, on to the module. They get 503 while the module is cut off.";
    let mut api = Api::new(json!({
        "info": { "title": "hearsay-home", "version": env!("CARGO_PKG_VERSION"), "description": description },
        "security": [{ "key": [] }],
        "tags": [{ "name": "operator", "description": "Only at a provider. A module responds with 404." }],
        "components": {
            "securitySchemes": {
                "key": bearer("A key of a home. At a provider it selects the home."),
                "operator": bearer("The provider's file operator-key."),
            },
        },
    }));
    describe_problems(&mut api);

    automation::describe(&mut api);
    devices::describe(&mut api);
    history::describe(&mut api);
    keys::describe(&mut api);
    process::describe(&mut api);
    safety::describe(&mut api);
    api
}

fn bearer(description: &str) -> Value {
    json!({ "type": "http", "scheme": "bearer", "description": description })
}

fn describe_problems(api: &mut Api) {
    api.problem("Invalid", 400, "A field is not valid.");
    api.problem("NoKey", 401, "The key is missing, unknown, revoked or expired.");
    api.problem(
        "Forbidden",
        403,
        "The key's role does not allow this. The operator's key works only for /api/homes.",
    );
    api.problem("NotFound", 404, "It does not exist, or a guest may not see it.");
    api.problem("Conflict", 409, "The id or name is taken.");
    api.problem(
        "CorrectionConflict",
        409,
        "The name is taken, the reading is the latest, is discarded already or was counted on from, the meter has \
         just jumped or has not returned from a jump, this module has a provider, or the module is too old.",
    );
    api.problem(
        "KeyConflict",
        409,
        "The name is taken, the key is the owner's, or this module has a provider: add and confirm keys there.",
    );
    api.problem(
        "Managed",
        409,
        "This module has a provider, the module is too old, or the change would break a rule.",
    );
    api.problem(
        "NoAnswerFromModule",
        409,
        "At a provider: the module lacks this feature, or its response has over 240 KiB.",
    );
    api.problem(
        "OnlyAtModule",
        409,
        "This is a provider: delete the device at the module.",
    );
    api.problem(
        "TooLarge",
        413,
        "The body exceeds 1 MiB, or the settings would exceed 256 KiB.",
    );
    api.problem("TooMany", 429, "100 commands or 32 streams are open.");
    api.problem(
        "NoResponse",
        502,
        "A provider's gateway got no response from a replica. The request may have been carried out.",
    );
    api.problem(
        "Unavailable",
        503,
        "The server is stopping, or lacks a needed part: database, broker, bus, cache, role or module.",
    );
}

/// Adds an operation that needs a key, with the errors that all of those have.
pub(crate) fn route<'a>(api: &'a mut Api, route: &str, summary: &str) -> Operation<'a> {
    let mut operation = api.route(route, summary);
    operation.fails(&["NoKey", "Forbidden", "Unavailable"]);
    operation
}

/// Returns the schema for the name of a provider's role.
pub(super) fn provider_role() -> Value {
    json!({ "type": "string", "enum": ["gateway", "collector", "registry", "commander", "telemetry"] })
}
