//! The Docker images of the tests.

use std::process::Command;
use std::sync::{Mutex, PoisonError};

use crate::{Place, succeed};

/// The tests that use Docker now, and the images that wait for their removal.
struct Users {
    count: usize,
    images: Vec<String>,
}

static USERS: Mutex<Users> = Mutex::new(Users { count: 0, images: Vec::new() });

/// Keeps the images of a test, and has them removed after its end.
///
/// The images of all instances share their layers, so none may be removed while another test builds. The last of the
/// tests that run side by side removes them all.
pub(crate) struct ImageGuard(());

impl ImageGuard {
    /// Guards the images that the master builds for an instance, and these others.
    pub(crate) fn new(place: &Place, others: &[&str]) -> Self {
        let mut users = USERS.lock().unwrap_or_else(PoisonError::into_inner);

        users.count += 1;
        users.images.extend(["node", "master"].map(|kind| format!("hearsay-{kind}:{}", place.instance)));
        users.images.extend(others.iter().map(|&image| image.to_owned()));

        Self(())
    }
}

impl Drop for ImageGuard {
    fn drop(&mut self) {
        let mut users = USERS.lock().unwrap_or_else(PoisonError::into_inner);
        users.count -= 1;
        if users.count > 0 {
            return;
        }

        let mut remove = Command::new("docker");
        remove.args(["image", "rm", "--force"]).args(users.images.drain(..));

        // A second panic would abort all tests.
        if std::thread::panicking() {
            let _ = remove.output();
        } else {
            succeed(&mut remove);
        }
    }
}

/// Makes an image of this machine's shell and one more program.
pub(crate) fn import_image(image: &str, program: &str) {
    let import = "set -- /bin/sh $(command -v $1); { echo $@; ldd $@ | grep -o '/[^ :]* '; } | tr ' ' '\\n' | \
                  sort -u | grep . | tar --create --dereference --files-from - | docker import - \"$0\"";
    succeed(Command::new("sh").args(["-c", import, image, program]));
}
