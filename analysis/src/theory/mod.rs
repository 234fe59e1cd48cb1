//! Predicts how fast gossip spreads, with a model that has no fitted parameters. The report shows these predictions
//! beside the measured times.
//!
//! A prediction is made only for what the model in [`phases`] covers: any strategy with unsynchronised rounds, either
//! without faults or with loss and delay at all nodes.

pub mod phases;

use std::time::Duration;

use gossip_core::protocol::{Config, Fanout, Strategy};
use gossip_plan::network::{Latency, Lognormal, Uniform};
use gossip_plan::{Action, Network, Nodes, Plan, Setting};
use netem::spec::{Delay, Direction, Distribution, Span};

use phases::{How, Model, Probes};

/// Builds the model of `setting` in `plan`.
///
/// # Errors
/// Returns a sentence for the report that says why the model does not cover this setting.
pub fn model(plan: &Plan, setting: &Setting) -> Result<Model, String> {
    // The plan of a stored result may ask for behaviour that the protocol no longer has.
    if let Some(removed) = plan.removed_behaviour() {
        return Err(format!(
            "No prediction is drawn: {removed} was removed (see docs/upgrading.md)."
        ));
    }

    if plan.protocol.fanout.is_some_and(|law| law.0 == Fanout::Fixed(0)) {
        return Err(
            "No prediction is drawn: the model is of gossip in rounds, and with fanout = 0 there are none.".to_owned(),
        );
    }

    let config: Config = plan.protocol.config()?;
    let how = match config.strategy {
        Strategy::Push => How::Push,
        Strategy::Pull => How::Pull,
        Strategy::PushPull => How::PushPull,
        Strategy::Eager => How::Eager,
    };
    if config.synchronous_rounds {
        return Err(
            "No prediction is drawn: the model is of nodes whose rounds begin at random phases, and in this plan all begin \
             together (`synchronous_rounds`)."
                .to_owned(),
        );
    }

    let ms = |time: Duration| time.as_secs_f64() * 1e3;
    let mut model = Model {
        interval_ms: ms(config.gossip_interval),
        how,
        fanout: config.fanout,
        idle_calls: config.idle_calls,
        multiplier: Some(config.retransmit_multiplier.into()),
        // Probes and anti-entropy exchanges carry events too.
        probes_carry: true,
        // This limits the datagrams per interval that a node sends for eager forwarding.
        forwards_max: config.forwards_max.into(),
        loss: 0.0,
        delay: None,
        probes: Some(Probes {
            period_ms: ms(config.probe_interval),
            // An unanswered ping is repeated after `retry_ms`, or after the round trip plus `margin_ms` if the round
            // trip has been measured.
            retry_ms: ms(config.probe_timeout) / f64::from(config.probe_pings),
            margin_ms: ms(config.probe_timeout_min) / f64::from(config.probe_pings),
        }),
        sync_ms: Some(ms(config.sync_interval)),
    };

    if let Some(network) = setting.network.as_ref().or(plan.network.as_ref()) {
        apply_network(&mut model, network)
            .map_err(|what| format!("No prediction is drawn for setting \"{}\": {what}.", setting.name))?;
    }

    for fault in &setting.faults {
        let is_everywhere_from_start = fault.nodes == Nodes::All && fault.at.get().is_zero();
        match fault.action {
            Action::Loss(loss, _) if is_everywhere_from_start && model.loss == 0.0 => {
                model.loss = loss.probability.value();
            }
            Action::Delay(delay) if is_everywhere_from_start && model.delay.is_none() => model.delay = Some(delay),
            _ => {
                return Err(format!(
                    "No prediction is drawn for setting \"{}\": the model knows loss and delay at all nodes from the start, \
                     not \"{fault}\".",
                    setting.name
                ));
            }
        }
    }

    Ok(model)
}

/// The largest share of the gossip interval at which the model treats a latency as zero.
const NEGLIGIBLE_LATENCY_SHARE: f64 = 0.01;

/// Adds the loss and the latency of a simulated network to the model. Returns an error that says what the model does
/// not cover, if the network has any other behaviour.
fn apply_network(model: &mut Model, network: &Network) -> Result<(), String> {
    if network.duplicate.value() > 0.0 || !network.reorder.get().is_zero() || network.mtu.is_some() {
        return Err(format!(
            "the model covers latency and loss, but not the rest of \"{network}\""
        ));
    }

    model.loss = network.loss.value();
    let direction = Direction::Out;
    // `delay` is `None` for the distributions that the model cannot represent. They are accepted only if even the
    // longest latency is negligible.
    let (longest, delay) = match &network.latency {
        Latency::Constant(time) => {
            let delay = Delay {
                mean: *time,
                jitter: Span::default(),
                distribution: Distribution::Fixed,
                direction,
            };
            (time.get(), Some(delay))
        }
        Latency::Uniform(Uniform { min, max }) => {
            let half = |time: Duration| Span::new(time / 2).expect("half of what is at most a day");
            let delay = Delay {
                mean: half(min.get() + max.get()),
                jitter: half(max.get() - min.get()),
                distribution: Distribution::Uniform,
                direction,
            };
            (max.get(), Some(delay))
        }
        // The distribution has no upper bound, so this takes the value below which 99.9 % of the latencies lie.
        Latency::Lognormal(Lognormal { floor, median, sigma }) => {
            (floor.get() + median.get().mul_f64((3.1 * sigma).exp()), None)
        }
        Latency::Table(quantiles) => (quantiles.last().copied().unwrap_or_default().get(), None),
        Latency::File(_) | Latency::Regions(_) => (Duration::MAX, None),
    };

    if longest.as_secs_f64() * 1e3 <= NEGLIGIBLE_LATENCY_SHARE * model.interval_ms {
        return Ok(());
    }

    model.delay = delay;
    if delay.is_some() {
        return Ok(());
    }
    Err(format!(
        "the model covers constant, uniform and negligible latencies, but not \"{}\"",
        network.latency
    ))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn of_a_simulated_network_the_model_takes_what_it_knows_and_refuses_the_rest() {
        let network_model = |network: &str| {
            let text = format!(
                "name = \"t\"\n[cluster]\nsizes = [2]\n[protocol]\nidle_calls = true\ngossip_interval = \"200ms\"\n[network]\n{network}"
            );
            let plan = Plan::parse("t", &text).expect("a plan");
            model(&plan, &plan.settings[0])
        };

        let uniform =
            network_model("latency = { uniform = { min = \"10ms\", max = \"30ms\" } }\nloss = 0.1").expect("known");
        let delay = uniform.delay.expect("20 ms are a tenth of a round");
        assert_eq!(
            (uniform.loss, delay.mean, delay.jitter),
            (0.1, Span::from_millis(20), Span::from_millis(10))
        );

        assert_eq!(network_model("latency = \"1ms\"").expect("next to none").delay, None);
        assert_eq!(
            network_model("latency = { lognormal = { median = \"100us\", sigma = 0.7 } }")
                .expect("next to none")
                .delay,
            None
        );

        for (network, part) in [
            (
                "latency = { lognormal = { median = \"20ms\", sigma = 0.7 } }",
                "lognormal",
            ),
            ("latency = { regions = { between = [[\"1ms\"]] } }", "by 1 regions"),
            ("duplicate = 0.1", "come twice"),
        ] {
            let reason = network_model(network).expect_err(network);
            assert!(
                reason.starts_with("No prediction is drawn") && reason.contains(part),
                "{reason}"
            );
        }
    }

    /// Returns the model of a two-node plan whose `[protocol]` table has these lines.
    fn protocol_model(protocol: &str) -> Result<Model, String> {
        let text = format!("name = \"t\"\n[cluster]\nsizes = [2]\n[protocol]\n{protocol}");
        let plan = Plan::parse("t", &text).expect("a plan");
        model(&plan, &plan.settings[0])
    }

    #[test]
    fn a_protocol_without_rounds_has_no_model() {
        let mut plan = Plan::parse("t", "name = \"t\"\ncluster.sizes = [2]").expect("a plan");
        plan.protocol.fanout = Some(gossip_core::protocol::FanoutLaw(Fanout::Fixed(0)));

        let reason = model(&plan, &plan.settings[0]).expect_err("no rounds");
        assert!(reason.contains("with fanout = 0 there are none"), "{reason}");
    }

    #[test]
    fn synchronous_rounds_are_not_what_the_model_of_random_phases_predicts() {
        let reason = protocol_model("preset = \"lab\"").expect_err("all begin together");
        assert!(
            reason.contains("random phases") && reason.contains("synchronous_rounds"),
            "{reason}"
        );
        assert!(protocol_model("preset = \"lab\"\nsynchronous_rounds = false").is_ok());
        assert!(protocol_model("idle_calls = true\nsynchronous_rounds = true").is_err());
        assert!(protocol_model("idle_calls = true").is_ok());

        let eager = protocol_model("strategy = \"eager\"\nfanout = 4").expect("a model");
        assert_eq!((eager.how, eager.fanout), (How::Eager, Fanout::Fixed(4)));
    }
}
