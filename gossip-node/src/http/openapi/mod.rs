//! Generates `openapi.json` from the types that the handlers take and return. Each submodule lists one area's routes.

mod members;
mod messages;
mod process;
mod state;

use std::path::Path;

use hearsay_web::openapi::{Api, Operation};
use serde_json::{Value, json};

#[test]
fn the_stored_description_is_the_generated_one() {
    let mut api = Api::new(head());
    describe_problems(&mut api);

    members::describe(&mut api);
    messages::describe(&mut api);
    process::describe(&mut api);
    state::describe(&mut api);
    let file = Path::new(env!("CARGO_MANIFEST_DIR")).join("src/http/openapi.json");
    hearsay_testing::assert_is_generated(&file, &api.into_text());
}

fn head() -> Value {
    let description = "The API of an agent, a member of a gossip cluster. On the Unix socket it needs no token. \
                        Later releases may add fields to responses and values to their enums, so a client should \
                        accept unknown ones.";
    // This error has a header, which `Api::problem` cannot state.
    let no_room = json!({
        "description": "Too much is on its way: try again later. An event waits for up to 5 s before that, and is \
                         not sent",
        "headers": { "Retry-After": { "description": "Seconds to wait.", "schema": { "type": "integer" } } },
        "content": { "application/problem+json": { "schema": { "$ref": "#/components/schemas/Problem" } } },
    });
    let token = json!({ "type": "http", "scheme": "bearer", "description": "`hearsay page` prints it." });

    json!({
        "info": { "title": "Hearsay agent", "version": env!("CARGO_PKG_VERSION"), "description": description },
        "servers": [{ "url": "/" }],
        "security": [{ "token": [] }],
        "components": { "securitySchemes": { "token": token }, "responses": { "NoRoom": no_room } },
    })
}

fn describe_problems(api: &mut Api) {
    api.problem("NotValid", 400, "A field, parameter or header is not valid");
    api.problem("NoToken", 401, "The token is missing or wrong");
    api.problem(
        "NotAllowed",
        403,
        "Another machine asks, or the agent is not named by its address",
    );
    api.problem("NotFound", 404, "Nothing has this name or number");
    api.problem(
        "Conflict",
        409,
        "The state does not allow it, or several members have this name",
    );
    api.problem("TooLong", 413, "It does not fit into a datagram");
    api.problem("NotNow", 503, "Too many streams are open, or the agent ends");
    api.problem("Unconfirmed", 504, "The message may or may not have been delivered");
}

/// Adds an operation that needs the token, with the errors that all of those have.
fn route<'a>(api: &'a mut Api, route: &str, summary: &str) -> Operation<'a> {
    let mut operation = api.route(route, summary);
    operation.fails(&["NoToken", "NotAllowed", "NotNow"]);
    operation
}

/// The details of responses that [`Operation`] has no method for.
trait OperationExt {
    /// Adds server-sent events as a further form of the response 200.
    fn streams(&mut self, description: &str) -> &mut Self;

    /// Adds a header of the JSON type `kind` to the response 200.
    fn returns_header(&mut self, name: &str, kind: &str, description: &str) -> &mut Self;

    fn fails_without_room(&mut self) -> &mut Self;
}

impl OperationExt for Operation<'_> {
    fn streams(&mut self, description: &str) -> &mut Self {
        let schema = json!({ "type": "string", "description": description });
        self.json()["responses"]["200"]["content"]["text/event-stream"]["schema"] = schema;
        self
    }

    fn returns_header(&mut self, name: &str, kind: &str, description: &str) -> &mut Self {
        let header = json!({ "description": description, "schema": { "type": kind } });
        self.json()["responses"]["200"]["headers"][name] = header;
        self
    }

    fn fails_without_room(&mut self) -> &mut Self {
        self.json()["responses"]["429"] = json!({ "$ref": "#/components/responses/NoRoom" });
        self
    }
}
