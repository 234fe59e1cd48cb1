//! Creates Docker images for the tests, and removes them afterwards.

use std::process::Command;
use std::sync::{Mutex, PoisonError};

use crate::{ExperimentFixture, assert_succeeds};

/// The number of running tests that use Docker, and the images to remove when the last of them ends.
struct ImageUsers {
    count: usize,
    images: Vec<String>,
}

static IMAGE_USERS: Mutex<ImageUsers> = Mutex::new(ImageUsers { count: 0, images: Vec::new() });

/// A guard that keeps a test's images while the test runs, and has them removed afterwards.
///
/// The images of all tests share their layers, so no image may be removed while another test builds one. The last guard
/// to be dropped therefore removes the images of all concurrent tests.
pub(crate) struct ImageGuard(());

impl ImageGuard {
    /// Guards the node and master images that the master builds for the instance of `fixture`, and the images `others`.
    pub(crate) fn new(fixture: &ExperimentFixture, others: &[&str]) -> Self {
        let mut users = IMAGE_USERS.lock().unwrap_or_else(PoisonError::into_inner);

        users.count += 1;
        users
            .images
            .extend(["node", "master"].map(|kind| format!("hearsay-{kind}:{}", fixture.instance)));
        users.images.extend(others.iter().map(|&image| image.to_owned()));

        Self(())
    }
}

impl Drop for ImageGuard {
    fn drop(&mut self) {
        let mut users = IMAGE_USERS.lock().unwrap_or_else(PoisonError::into_inner);
        users.count -= 1;
        if users.count > 0 {
            return;
        }

        let mut remove = Command::new("docker");
        remove.args(["image", "rm", "--force"]).args(users.images.drain(..));

        // A failure is ignored while the test is panicking, because a second panic would abort all tests.
        if std::thread::panicking() {
            let _ = remove.output();
        } else {
            assert_succeeds(&mut remove);
        }
    }
}

/// Creates a Docker image that contains this machine's `/bin/sh`, `program`, and their shared libraries.
pub(crate) fn import_image(image: &str, program: &str) {
    let import = "set -- /bin/sh $(command -v $1); { echo $@; ldd $@ | grep -o '/[^ :]* '; } | tr ' ' '\\n' | \
                  sort -u | grep . | tar --create --dereference --files-from - | docker import - \"$0\"";
    assert_succeeds(Command::new("sh").args(["-c", import, image, program]));
}
