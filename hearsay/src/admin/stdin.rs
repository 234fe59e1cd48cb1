//! Decides what becomes of the standard input of `exec` and `batch run`.
//!
//! A command such as `tee FILE` erases its file if it gets no input. So input that was meant for the command must reach
//! it, or else nothing may run.

use std::fs::{self, File};
use std::io::{self, Seek as _};
use std::os::fd::AsFd as _;
use std::os::unix::fs::FileTypeExt as _;
use std::path::Path;

use hearsay_control::model::action::Action;

use super::input;
use crate::error::Error;

/// Reads the input for `--stdin`. Only a regular file may be empty, because an empty pipe means that its writer failed.
pub(super) fn read() -> Result<Vec<u8>, Error> {
    let name = Path::new("standard input");
    let remedy = "copy it to the hosts with `hearsay put - /PATH`";
    let bytes = input::read_limited(Ok(io::stdin()), name, Action::BYTES_MAX, remedy)?;

    if bytes.is_empty()
        && !open()
            .and_then(|input| input.metadata())
            .is_ok_and(|input| input.is_file())
    {
        let message = "standard input gave no content: check the command before the pipe, or leave out --stdin";
        return Err(Error::Failed(message.to_owned()));
    }
    Ok(bytes)
}

/// Fails if this program has been given input that nothing will read. It consumes none of it.
pub(super) fn refuse_unused() -> Result<(), Error> {
    if !has_input().unwrap_or(false) {
        return Ok(());
    }
    let message = "the command would not get standard input: add --stdin to pass it on, or -n to leave it unread";
    Err(Error::Usage(message.to_owned()))
}

fn open() -> io::Result<File> {
    io::stdin().as_fd().try_clone_to_owned().map(File::from)
}

fn has_input() -> io::Result<bool> {
    let mut input = open()?;
    let metadata = input.metadata()?;
    if metadata.is_file() {
        return Ok(input.stream_position()? < metadata.len());
    }

    let is_pipe = metadata.file_type().is_fifo() || metadata.file_type().is_socket();
    Ok(is_pipe && (rustix::io::ioctl_fionread(&input)? > 0 || is_in_pipeline() == Some(true)))
}

/// Returns whether a shell has made the pipe, whose writer may be slow or may have failed. The pipes that cron, sshd
/// and CI runners give to their children are empty too, but mean nothing.
fn is_in_pipeline() -> Option<bool> {
    let input_of = |process: &str| fs::read_link(format!("/proc/{process}/fd/0")).ok();
    let own_input = input_of("self")?;

    // Programs such as `timeout` and `sudo` only pass the pipe on.
    let mut process = "self".to_owned();
    while input_of(&process)? == own_input {
        let status = fs::read_to_string(format!("/proc/{process}/status")).ok()?;
        process = status
            .lines()
            .find_map(|line| line.strip_prefix("PPid:"))?
            .trim()
            .to_owned();
    }

    let program = fs::read_link(format!("/proc/{process}/exe")).ok()?;
    Some(["sh", "ash", "bash", "busybox", "dash", "fish", "ksh", "zsh"].contains(&program.file_name()?.to_str()?))
}
