//! Defines the section `[traffic]` of an experiment plan, which generates requests and responses between the nodes as
//! an application would. Hearsay piggybacks news (events and membership updates) on these messages.

use std::fmt;
use std::time::Duration;

use gossip_core::{Config, Fanout, Strategy};
use netem::seed::child;
use rand_core::SeedableRng as _;
use rand_xoshiro::Xoshiro256PlusPlus;
use serde::{Deserialize, Serialize};

use super::schedule::{below, draw_unit_interval};

/// The maximum number of requests per node and second.
const RATE_MAX: f64 = 1_000.0;

/// The exponent for skewed partners: a request goes to the node with index ⌊N·U^exponent⌋, where N is the cluster size
/// and U is uniform between 0 and 1.
const SKEW_EXPONENT: f64 = 5.0;

/// The byte that fills a request. The first byte of a message distinguishes a request from a response.
const REQUEST_BYTE: u8 = 1;
/// The byte that fills a response.
const RESPONSE_BYTE: u8 = 2;

/// The messages of an imitated application, on which Hearsay piggybacks its news. Each node sends requests as a Poisson
/// process, and responds to those of others at once. The traffic begins when the cluster has formed, so it counts as
/// idle traffic.
#[derive(Debug, Clone, Copy, PartialEq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(deny_unknown_fields)]
pub struct Traffic {
    /// The mean number of requests per node and second, from 0.001 to 1,000. 0 switches the traffic off.
    #[cfg_attr(test, schemars(range(min = 0, max = RATE_MAX)))]
    pub rate: f64,
    /// The nodes that receive the requests. The default is `"uniform"`.
    #[serde(default)]
    pub partners: Partners,
    /// The length of a request in bytes. It is at least 1, and must fit into one datagram. The default is 64.
    #[serde(default = "default_bytes")]
    #[cfg_attr(test, schemars(range(min = 1)))]
    pub request_bytes: u16,
    /// The length of a response in bytes. It is at least 1, and must fit into one datagram. The default is 64.
    #[serde(default = "default_bytes")]
    #[cfg_attr(test, schemars(range(min = 1)))]
    pub response_bytes: u16,
    /// If true, news travels only on these messages once the cluster has formed. Gossip rounds and probes slow down to
    /// one a day, and anti-entropy is off, so the plan cannot have a crash. Every message carries as many events as
    /// fit, until they reach their `event_lifetime`. The keys `strategy` and `fanout` apply only while the cluster
    /// forms. The default is false.
    #[serde(default)]
    pub exclusive: bool,
}

fn default_bytes() -> u16 {
    64
}

/// The distribution of the receivers of requests.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(rename_all = "lowercase")]
pub enum Partners {
    /// All other nodes are equally likely.
    #[default]
    Uniform,
    /// A request goes to the node with index ⌊N·U⁵⌋, where N is the cluster size and U is uniform between 0 and 1. The
    /// first node gets a share of N^−0.2.
    Skewed,
}

impl fmt::Display for Traffic {
    /// Formats the traffic as in reports: `5 requests per node and second to uniform partners`.
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let partners = if self.partners == Partners::Uniform {
            "uniform"
        } else {
            "skewed"
        };
        let only = if self.exclusive { ", which alone carry news" } else { "" };
        write!(
            f,
            "{} requests per node and second to {partners} partners{only}",
            self.rate
        )
    }
}

impl Traffic {
    /// Returns the configuration to which a node switches when exclusive traffic begins, or `None` if the traffic is
    /// not exclusive. Gossip rounds and probes slow down to one a day, and anti-entropy is off. Every message carries
    /// the events until they reach `event_lifetime`.
    #[must_use]
    pub fn config(&self, config: &Config) -> Option<Config> {
        const DAY: Duration = Duration::from_secs(86_400);
        self.exclusive.then(|| Config {
            strategy: Strategy::Push,
            // With this fan-out an event is sent for a number of rounds, rather than a limited number of times.
            fanout: Fanout::Growing,
            gossip_interval: DAY,
            probe_interval: DAY,
            sync_interval: Duration::ZERO,
            ..config.clone()
        })
    }

    /// Returns the payload of a request.
    #[must_use]
    pub fn request(&self) -> Vec<u8> {
        vec![REQUEST_BYTE; self.request_bytes.into()]
    }

    /// Returns the response to a message, if it is a request.
    #[must_use]
    pub fn response(&self, message: &[u8]) -> Option<Vec<u8>> {
        (message.first() == Some(&REQUEST_BYTE)).then(|| vec![RESPONSE_BYTE; self.response_bytes.into()])
    }

    /// Returns the requests of the node with index `own` among `size` nodes.
    #[must_use]
    pub fn requests(&self, seed: u64, own: u32, size: u32) -> Requests {
        let rng = Xoshiro256PlusPlus::seed_from_u64(child(seed, &format!("requests/{own}")));
        Requests { traffic: *self, own_index: own, size, rng }
    }

    /// Checks the values. An error consists of the offending key and a message.
    pub(super) fn check(&self, config: &Config) -> Result<(), (&'static str, String)> {
        let rate = self.rate;
        // A rate of 0 switches the traffic off, which is not allowed if news can travel only on the traffic.
        if !(0.001..=RATE_MAX).contains(&rate) && (rate != 0.0 || self.exclusive) {
            return Err((
                "rate",
                format!("rate = {rate} is not a number of requests per second (0.001 to {RATE_MAX})"),
            ));
        }

        let payload_max = gossip_core::event_payload_max::<std::net::SocketAddr>(config);
        for (key, bytes) in [
            ("request_bytes", self.request_bytes),
            ("response_bytes", self.response_bytes),
        ] {
            if !(1..=payload_max).contains(&bytes.into()) {
                return Err((
                    key,
                    format!("{key} = {bytes} must be 1 to {payload_max}, to fit into a datagram"),
                ));
            }
        }
        Ok(())
    }
}

/// An iterator over the requests of one node. Each item is the time since the previous request, and the index of the
/// receiver.
#[derive(Debug, Clone)]
pub struct Requests {
    traffic: Traffic,
    own_index: u32,
    size: u32,
    rng: Xoshiro256PlusPlus,
}

impl Iterator for Requests {
    type Item = (Duration, u32);

    fn next(&mut self) -> Option<(Duration, u32)> {
        // The gaps of a Poisson process are exponentially distributed.
        let gap_seconds = libm::log(draw_unit_interval(&mut self.rng)).abs() / self.traffic.rate;
        let gap = Duration::try_from_secs_f64(gap_seconds).ok()?;

        // Draw again until the partner is another node. A node that is alone sends no requests.
        while self.size > 1 {
            let partner = match self.traffic.partners {
                Partners::Uniform => below(&mut self.rng, self.size as usize) as u32,
                Partners::Skewed => {
                    (f64::from(self.size) * libm::pow(1.0 - draw_unit_interval(&mut self.rng), SKEW_EXPONENT)) as u32
                }
            };
            if partner != self.own_index {
                return Some((gap, partner));
            }
        }
        None
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn requests_have_their_rate_and_their_partners() {
        // `share` is the expected share of the requests that go to the first node.
        for (partners, share) in [("uniform", 1.0 / 31.0), ("skewed", 0.503)] {
            let traffic: Traffic = toml::from_str(&format!("rate = 5\npartners = {partners:?}")).unwrap();
            let seed = 1;
            let own_index = 31;
            let size = 32;
            let requests: Vec<(Duration, u32)> = traffic.requests(seed, own_index, size).take(20_000).collect();

            // At 5 requests per second, 20,000 requests take 4,000 s.
            let seconds = requests.iter().map(|(gap, _)| gap.as_secs_f64()).sum::<f64>();
            assert!((seconds / 4_000.0 - 1.0).abs() < 0.03, "{seconds}");

            assert!(requests.iter().all(|(_, partner)| *partner < 31));
            let first = requests.iter().filter(|(_, partner)| *partner == 0).count() as f64 / 20_000.0;
            assert!((first / share - 1.0).abs() < 0.12, "{partners}: {first}");
        }
    }
}
