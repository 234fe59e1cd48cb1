//! Stacks and services.

use super::Routes;

pub(super) fn routes() -> Routes {
    Vec::new()
}
