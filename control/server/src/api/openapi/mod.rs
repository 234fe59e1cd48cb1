//! Generates `openapi.json` from the types that the handlers take and return. Their doc comments become its
//! descriptions. With `HEARSAY_REGENERATE=1`, the test writes the file.

/// Defines the schema `$name` for a route that allows only some fields of the body `$body`, and requires some of those.
macro_rules! form {
    ($name:ident, $body:ty, $required:expr, $is_allowed:expr) => {
        struct $name;

        impl schemars::JsonSchema for $name {
            fn schema_name() -> std::borrow::Cow<'static, str> {
                stringify!($name).into()
            }

            fn json_schema(generator: &mut schemars::SchemaGenerator) -> schemars::Schema {
                super::narrow(<$body>::json_schema(generator), &$required, $is_allowed)
            }
        }
    };
}

mod accounts;
mod artifacts;
mod batches;
mod configurations;
mod hosts;
mod jobs;
mod patches;
mod schedules;
mod secrets;
mod server;
mod services;
mod updates;
mod webhooks;

use std::path::Path;

use hearsay_control::schema::{forbid_null, retain_fields};
use hearsay_web::openapi::{Api, Operation};
use schemars::{JsonSchema, Schema};
use serde_json::json;

use super::jobs::DryRunQuery;

const DESCRIPTION: &str = "The API of the server, which runs jobs on hosts. Times are milliseconds since 1970. \
    Later releases may add fields to responses and values to their enums, so a client should accept unknown ones. \
    Any successful response may have headers `Hearsay-Warning`, each with a text for the user in percent-encoded \
    UTF-8. Commas are encoded too, so joined headers split at commas. A route that does not list `dry_run` refuses \
    that parameter. A request that needs a row whose encryption key is missing gets 409 with the title `no key`.";

/// The errors of most routes that need a role.
const COMMON_FAILURES: &[&str] = &["NotValid", "NoToken", "NotAllowed", "NotNow"];

#[test]
fn the_stored_document_is_current() {
    let mut api = Api::new(json!({
        "info": { "title": "Hearsay server", "version": env!("CARGO_PKG_VERSION"), "description": DESCRIPTION },
        "servers": [{ "url": "/" }],
        "security": [{ "token": [] }],
        "components": {
            "securitySchemes": {
                "token": {
                    "type": "http",
                    "scheme": "bearer",
                    "description": "A token of `POST /api/login` or `POST /api/tokens`.",
                },
            },
        },
    }));
    define_problems(&mut api);

    accounts::describe(&mut api);
    artifacts::describe(&mut api);
    batches::describe(&mut api);
    configurations::describe(&mut api);
    hosts::describe(&mut api);
    jobs::describe(&mut api);
    patches::describe(&mut api);
    schedules::describe(&mut api);
    secrets::describe(&mut api);
    server::describe(&mut api);
    services::describe(&mut api);
    updates::describe(&mut api);
    webhooks::describe(&mut api);

    let file = Path::new(env!("CARGO_MANIFEST_DIR")).join("src/api/openapi.json");
    hearsay_testing::assert_is_generated(&file, &api.into_text());
}

fn define_problems(api: &mut Api) {
    api.problem("NotValid", 400, "A field, parameter or header is not valid");
    api.problem("NoToken", 401, "The token or password is missing, wrong or too old");
    api.problem("NotAllowed", 403, "The account does not have the role for this");
    api.problem(
        "NotFound",
        404,
        "Nothing that the account may see has this name or number",
    );
    api.problem("Stalled", 408, "No byte of the body came for 20 s");
    api.problem("Conflict", 409, "The present state does not allow it");
    api.problem("TooLong", 413, "The body has more than 1 MiB");
    api.problem("TooLarge", 413, "The artifact has more than 64 GiB");
    api.problem(
        "TooMany",
        429,
        "Too many wrong passwords, or too many open tasks: try again later",
    );
    api.problem("NotNow", 503, "The server cannot save: try again later");
    api.problem("NoRoom", 507, "The server's disk is full");
}

// These three types have plain comments, because the document would repeat a doc comment at each use.

// The bytes of a file.
#[derive(JsonSchema)]
#[schemars(inline, with = "String", extend("format" = "binary"))]
struct Binary;

// The value of the header `Idempotency-Key`.
#[derive(JsonSchema)]
#[schemars(inline, with = "String", extend("maxLength" = 256))]
struct RequestKey;

// A name in a path.
#[derive(JsonSchema)]
#[schemars(inline, with = "String", extend("minLength" = 1))]
struct Segment;

/// The details of an operation that only this API has.
trait Details {
    /// Adds the parameter `dry_run`, with its meaning for this route.
    fn dry_run(&mut self, description: &str) -> &mut Self;

    /// Allows a request without the body that has been set.
    fn body_is_optional(&mut self) -> &mut Self;
}

impl Details for Operation<'_> {
    fn dry_run(&mut self, description: &str) -> &mut Self {
        let parameters = self.query::<DryRunQuery>().json()["parameters"].as_array_mut().unwrap();
        parameters.last_mut().unwrap()["description"] = description.into();
        self
    }

    fn body_is_optional(&mut self) -> &mut Self {
        self.json()["requestBody"]["required"] = false.into();
        self
    }
}

/// Returns the schema of a body with only the allowed fields, of which some are required.
fn narrow(mut body: Schema, required: &[&str], is_allowed: impl Fn(&str) -> bool) -> Schema {
    body.remove("description");
    retain_fields(&mut body, is_allowed);
    for name in required {
        forbid_null(&mut body.get_mut("properties").unwrap()[name]);
    }
    if !required.is_empty() {
        body.insert("required".to_owned(), json!(required));
    }
    body
}
