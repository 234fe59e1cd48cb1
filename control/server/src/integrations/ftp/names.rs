//! Parses and builds the names of files in the drop folder.
//!
//! An uploader writes `in/NAME.toml` or `in/NAME.json`, and then the marker `in/NAME.ready`. The server renames the job
//! into `work/`. This module does no IO.

use std::collections::BTreeMap;

use anyhow::{Result, anyhow};
use hearsay_control::model::time::Time;

use crate::integrations::inbox::MessageFormat;

/// The maximum length of NAME, in bytes. Together with a key or a host name, it must fit into a file name of 255 bytes.
const NAME_MAX: usize = 150;

/// A marker in `in/`, with the job that it marks as complete.
#[derive(Debug)]
pub(super) struct MarkedUpload {
    pub(super) name: String,
    /// The file name of the marker.
    pub(super) marker: String,
    /// The file name and format of the job, or the reason why the marker has no usable job.
    pub(super) job: Result<(String, MessageFormat)>,
}

/// A job in `work/`, whose file is named `KEY.NAME.FORMAT`. The key consists of the marker's time and a random number.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct ClaimedJob {
    pub(super) key: String,
    pub(super) marked_at: Time,
    pub(super) name: String,
    pub(super) format: MessageFormat,
}

fn format_of_extension(extension: &str) -> Option<MessageFormat> {
    match extension.to_ascii_lowercase().as_str() {
        "json" => Some(MessageFormat::Json),
        "toml" => Some(MessageFormat::Toml),
        _ => None,
    }
}

/// Finds the markers among the files of `in/`. The case of extensions does not matter.
pub(super) fn find_markers(files: &[String]) -> Vec<MarkedUpload> {
    let split_names = || files.iter().filter_map(|file| Some((file, file.rsplit_once('.')?)));
    let mut jobs = BTreeMap::<&str, Vec<_>>::new();
    for (file, (name, extension)) in split_names() {
        jobs.entry(name)
            .or_default()
            .extend(format_of_extension(extension).map(|format| (file.clone(), format)));
    }

    // Hidden files are ignored, because some clients upload under a hidden name first.
    let markers =
        split_names().filter(|(file, (_, suffix))| suffix.eq_ignore_ascii_case("ready") && !file.starts_with('.'));
    let marked = markers.map(|(marker, (name, _))| {
        let job = match &jobs[name][..] {
            _ if name.len() > NAME_MAX => Err(anyhow!("the name has more than {NAME_MAX} bytes: choose a shorter one")),
            [job] => Ok(job.clone()),
            [] => Err(anyhow!(
                "there is no in/{name}.toml or in/{name}.json: upload the job first, then {marker}"
            )),
            _ => Err(anyhow!(
                "in/ has several jobs named {name}: remove all but one, then upload {marker} again"
            )),
        };
        MarkedUpload { name: name.to_owned(), marker: marker.clone(), job }
    });
    marked.collect()
}

impl ClaimedJob {
    pub(super) fn new(marked_at: Time, random: [u8; 16], name: String, format: MessageFormat) -> Self {
        let Time(millis) = marked_at;
        Self {
            key: format!("drop-{millis}-{:032x}", u128::from_be_bytes(random)),
            marked_at,
            name,
            format,
        }
    }

    pub(super) fn parse(file: &str) -> Option<Self> {
        let (key, rest) = file.split_once('.')?;
        let (name, extension) = rest.rsplit_once('.')?;
        let (millis, _random) = key.strip_prefix("drop-")?.split_once('-')?;
        let marked_at = Time(millis.parse().ok()?);
        Some(Self {
            key: key.to_owned(),
            marked_at,
            name: name.to_owned(),
            format: format_of_extension(extension)?,
        })
    }

    pub(super) fn file_name(&self) -> String {
        let extension = if self.format == MessageFormat::Json {
            "json"
        } else {
            "toml"
        };
        format!("{}.{}.{extension}", self.key, self.name)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_marker_needs_exactly_one_job() {
        let files = "a.b.TOML a.b.Ready unmarked.json none.ready two.json two.toml two.ready .part.ready ready";
        let found = find_markers(&files.split(' ').map(str::to_owned).collect::<Vec<_>>());
        let [one, none, two] = &found[..] else {
            panic!("{found:?}")
        };
        assert_eq!(
            (one.name.as_str(), one.job.as_ref().unwrap()),
            ("a.b", &("a.b.TOML".to_owned(), MessageFormat::Toml))
        );
        assert!(format!("{:#}", none.job.as_ref().unwrap_err()).contains("no in/none.toml"));
        assert!(format!("{:#}", two.job.as_ref().unwrap_err()).contains("several"));
    }

    #[test]
    fn a_file_in_work_tells_all_about_its_job() {
        let work = ClaimedJob::new(Time(u64::MAX), [7; 16], "ä .".repeat(NAME_MAX / 4), MessageFormat::Toml);
        assert!(work.file_name().len() <= 255);
        assert_eq!(ClaimedJob::parse(&work.file_name()), Some(work));
    }
}
