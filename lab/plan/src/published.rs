//! Defines the sections `[[published]]` of an experiment plan. Each states a result of a paper, which the report shows
//! beside the measured value.

use serde::{Deserialize, Serialize};

use super::Plan;
use crate::check::{PathStep, Violation, fail};

/// A result of a paper, with either a `value` or a `formula`. The report opens with that measure, and says whether the
/// published value lies in the measured 95 % interval.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(deny_unknown_fields)]
pub struct PublishedResult {
    /// The paper, and the place in it.
    pub source: String,
    /// The quantity that the paper gives.
    pub measure: Measure,
    /// The value, in the unit of the measure.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub value: Option<f64>,
    /// The formula for a value that depends on the run, in place of `value`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub formula: Option<Formula>,
    /// The name of the setting to which the result applies, as the plan's file has it. By default it applies to all
    /// settings.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub setting: Option<String>,
    /// The `type` of a clocked program's messages that carry an event, such as `"gossip"`. The measure `"redundancy"`
    /// needs it, and no other takes it.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub messages: Option<String>,
    /// A remark that the report prints, such as the reason for a difference.
    #[serde(default, skip_serializing_if = "String::is_empty")]
    pub note: String,
}

/// A quantity that a report can compare with a published result.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(rename_all = "snake_case")]
pub enum Measure {
    /// The share of the nodes that an event reaches, from 0 to 1.
    NodesReached,
    /// The share of the events that reach all nodes, from 0 to 1.
    CompleteEvents,
    /// The mean time from a crash until the first node suspects the crashed node, in seconds.
    FirstDetection,
    /// The datagrams that a node of the idle cluster sends per second.
    IdleDatagrams,
    /// The relative message redundancy m / (n − 1) − 1 of an event that m messages carry to n nodes.
    Redundancy,
}

/// A published formula.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(rename_all = "snake_case")]
pub enum Formula {
    /// The value is exp(−exp(−c)) with c = k − ln N. For a large N, this is the probability that an event reaches all N
    /// nodes if each forwards it once to k random others. It needs the measure `"complete_events"`, and takes k from
    /// the first key of `[sweep]`.
    FanoutThreshold,
}

impl PublishedResult {
    /// Returns the published value for a cluster of `size` nodes at the value `swept` of the sweep's first key. Returns
    /// `None` if the formula needs a swept number and there is none.
    #[must_use]
    pub fn value_at(&self, size: u32, swept: Option<f64>) -> Option<f64> {
        match self.formula {
            Some(Formula::FanoutThreshold) => {
                let excess = swept? - libm::log(f64::from(size));
                Some(libm::exp(-libm::exp(-excess)))
            }
            None => self.value,
        }
    }

    /// Returns true if the result applies to the setting called `setting`, which a sweep may have generated.
    #[must_use]
    pub fn applies_to(&self, plan: &Plan, setting: &str) -> bool {
        self.setting
            .as_deref()
            .is_none_or(|wanted| wanted == plan.name_in_file(setting))
    }

    /// Checks the result against its plan. An error consists of the offending key and a message.
    fn check(&self, plan: &Plan) -> Result<(), (&'static str, String)> {
        let refuse = |key, message: &str| Err((key, message.to_owned()));
        if self.value.is_some() == self.formula.is_some() {
            return refuse("value", "give either a value or a formula");
        }
        if self.value.is_some_and(|value| !value.is_finite()) {
            return refuse("value", "the value must be a finite number");
        }

        let is_share = matches!(self.measure, Measure::NodesReached | Measure::CompleteEvents);
        if is_share && self.value.is_some_and(|value| !(0.0..=1.0).contains(&value)) {
            return refuse("value", "this measure is a share from 0 to 1, such as 0.95");
        }
        if self.formula.is_some() && self.measure != Measure::CompleteEvents {
            return refuse("formula", "this formula gives the measure \"complete_events\"");
        }

        let is_redundancy = self.measure == Measure::Redundancy;
        if is_redundancy && self.messages.is_none() {
            return refuse(
                "measure",
                "name the type of the messages that carry an event, as in messages = \"gossip\"",
            );
        }
        if !is_redundancy && self.messages.is_some() {
            return refuse("messages", "messages belongs to measure = \"redundancy\": remove it");
        }

        let settings = plan.settings.iter().map(|setting| setting.name.as_str());
        let settings: Vec<&str> = settings.filter(|name| self.applies_to(plan, name)).collect();
        if let (Some(name), true) = (&self.setting, settings.is_empty()) {
            return Err(("setting", format!("the plan has no setting {name:?}")));
        }

        // A value with a unit is a loss, a time or a size, and so cannot be a fan-out.
        let has_swept_number = |name: &&str| {
            plan.sweep_point(name)
                .is_some_and(|point| point.number.is_some() && point.unit.is_empty())
        };
        if self.formula.is_some() && !settings.iter().all(has_swept_number) {
            return refuse(
                "formula",
                "the formula takes the fan-out from the first key of [sweep]: put a list of fan-outs first",
            );
        }
        Ok(())
    }
}

/// Checks all published results of a plan whose sweep has been expanded.
pub(super) fn check_published(plan: &Plan) -> Result<(), Violation> {
    for (index, result) in plan.published.iter().enumerate() {
        result
            .check(plan)
            .or_else(|(key, message)| fail(path!["published", index, key], format!("published: {message}")))?;
    }
    Ok(())
}
