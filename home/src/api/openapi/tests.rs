//! Compares the served file with the generated description.

use std::path::Path;

#[test]
fn the_stored_description_is_the_generated_one() {
    let mut api = super::shared_api();
    crate::provider::openapi::describe(&mut api);
    let file = Path::new(env!("CARGO_MANIFEST_DIR")).join("src/api/openapi.json");
    hearsay_testing::assert_is_generated(&file, &api.into_text());
}
