//! Defines a part: the share of an experiment's runs that one process executes with `--part`, for example as one job of
//! a Slurm job array.

use std::fmt;
use std::str::FromStr;

use serde::{Deserialize, Serialize};

/// Every n-th run of a plan, written `3/20`: the third run, the 23rd, and so on.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(try_from = "String", into = "String")]
pub struct Part {
    number: u32,
    count: u32,
}

impl Part {
    /// Returns part `number` (from 1) of `count`, or `None` if `number` is not between 1 and `count`.
    #[must_use]
    pub fn new(number: u32, count: u32) -> Option<Self> {
        (1..=count).contains(&number).then_some(Self { number, count })
    }

    /// Returns the number of this part, from 1.
    #[must_use]
    pub fn number(self) -> u32 {
        self.number
    }

    /// Returns the number of parts.
    #[must_use]
    pub fn count(self) -> u32 {
        self.count
    }

    /// Returns true if the run with this index (from 0) belongs to this part.
    #[must_use]
    pub fn takes(self, index: u32) -> bool {
        index % self.count == self.number - 1
    }
}

impl FromStr for Part {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        let numbers = text.split_once('/').and_then(|(number_text, count_text)| {
            Some((number_text.trim().parse().ok()?, count_text.trim().parse().ok()?))
        });
        let Some((number, count)) = numbers else {
            return Err(format!("{text:?} is not a part such as 3/20"));
        };
        Self::new(number, count).ok_or_else(|| {
            format!("there is no part {number} of {count}: parts count from 1, as with sbatch --array=1-{count}")
        })
    }
}

impl fmt::Display for Part {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}/{}", self.number, self.count)
    }
}

impl TryFrom<String> for Part {
    type Error = String;

    fn try_from(text: String) -> Result<Self, String> {
        text.parse()
    }
}

impl From<Part> for String {
    fn from(part: Part) -> Self {
        part.to_string()
    }
}
