//! Implements `gossip-master reflect`, which provides a faulty network for any program, without an experiment. Hosts
//! attach to it with macvlan interfaces, and the reflector drops or delays the frames between them.

use std::io::Write as _;

use anyhow::anyhow;
use gossip_plan::Judge;
use gossip_records::record::FaultCounts;
use netem::spec::{Delay, Direction, Distribution, Loss, Probability, Span};
use netem::{Burst, Effect};

use super::{Instruction, NetworkFault, Reflector, ReflectorTally};
use crate::backend::process::StateFolder;
use crate::backend::{BackendError, Instance, ip};
use crate::signals::Signals;

/// The name of the veth pair's end that is the parent of the macvlan interfaces.
pub(crate) const PARENT: &str = "hsr0";
/// The name of the veth pair's other end, at which the reflector reads the frames.
const PARENT_PEER: &str = "hsr1";

/// Faults of every UDP datagram between two hosts of the network.
#[derive(Debug, Clone, clap::Args)]
pub(crate) struct Options {
    /// Probability that a datagram is lost, such as 0.1 or 10%.
    #[arg(long, value_name = "P", value_parser = parse_probability)]
    pub loss: Option<Probability>,
    /// Lose datagrams in bursts of this mean length, for each sender.
    #[arg(long, value_name = "DATAGRAMS", requires = "loss", value_parser = parse_burst)]
    pub burst: Option<Burst>,
    /// Mean one-way delay, such as 20ms.
    #[arg(long, value_name = "TIME")]
    pub delay: Option<Span>,
    /// Standard deviation of the delay. Delays are normally distributed, and cut at zero.
    #[arg(long, value_name = "TIME", requires = "delay")]
    pub jitter: Option<Span>,
    /// Packets that suffer the faults: ip for all, such as TCP and ping, or only udp.
    #[arg(long, value_name = "udp|ip", default_value = "ip", value_parser = parse_judge)]
    pub judge: Judge,
    /// Seed of the random fates.
    #[arg(long, default_value_t = 1)]
    pub seed: u64,
    /// Exit after this time [default: at SIGINT or SIGTERM]
    #[arg(long, value_name = "TIME")]
    pub duration: Option<Span>,
}

fn parse_probability(text: &str) -> anyhow::Result<Probability> {
    let (number, divisor) = text.strip_suffix('%').map_or((text, 1.0), |percent| (percent, 100.0));
    let number: f64 = number
        .trim()
        .parse()
        .map_err(|_| anyhow!("expected a probability such as 0.1 or 10%"))?;
    Probability::new(number / divisor).map_err(|error| anyhow!("{error:#}; write a percentage as 10%"))
}

fn parse_judge(text: &str) -> anyhow::Result<Judge> {
    serde_json::from_value(text.to_ascii_lowercase().into()).map_err(|_| anyhow!("expected udp or ip"))
}

fn parse_burst(text: &str) -> anyhow::Result<Burst> {
    Burst::new(text.parse().map_err(|_| anyhow!("expected a number such as 5"))?).map_err(anyhow::Error::from)
}

impl Options {
    /// Returns the faults that the options ask for. They apply to outgoing datagrams, so each datagram suffers them
    /// once.
    fn faults(&self) -> Result<Vec<NetworkFault>, BackendError> {
        if let (Some(loss), Some(burst)) = (self.loss, self.burst) {
            burst.check(loss).map_err(|why| BackendError::new("--burst", why))?;
        }

        let direction = Direction::Out;
        let jitter = self.jitter.unwrap_or_default();
        let distribution = if jitter.get().is_zero() {
            Distribution::Fixed
        } else {
            Distribution::Normal
        };
        let loss = self
            .loss
            .map(|probability| Effect::Loss(Loss { probability, direction }, self.burst));
        let delay = self
            .delay
            .map(|mean| Effect::Delay(Delay { mean, jitter, distribution, direction }));

        let fault = |(id, effect)| NetworkFault { id, model: netem::Fault::new(effect) };
        Ok((0..).zip(loss.into_iter().chain(delay)).map(fault).collect())
    }
}

/// Creates a parent interface, and reflects its frames until a signal arrives or `options.duration` is over. Then
/// removes the interface, and prints a summary.
///
/// # Errors
/// [`BackendError`] without root, or if someone else removes the interface in the meantime.
pub(crate) async fn run(instance: &Instance, options: &Options) -> Result<(), BackendError> {
    let faults = options.faults()?;
    let mut signals = Signals::install().map_err(|why| BackendError::new("watch for signals", why))?;
    // Only one master may use an instance at a time.
    let _lock = StateFolder::open(instance)?;

    let parent = instance.interface(PARENT);
    let peer = instance.interface(PARENT_PEER);
    // A reflector that was killed may have left its interface behind.
    ip::remove_link(&parent).await?;

    let reflect = async {
        ip::make_pair(&parent, &peer).await?;
        let reflector = Reflector::start_behind(&parent, &peer, options.seed).await?;

        let call = async |instruction| {
            reflector
                .call(instruction)
                .await
                .map_err(|why| BackendError::new("reflect", why))
        };
        // `judge` selects the kinds of packets that suffer the faults, and `nodes: None` includes all hosts.
        call(Instruction::Reset {
            seed: options.seed,
            judge: options.judge,
            nodes: None,
        })
        .await?;
        for fault in faults {
            call(Instruction::ImpairAll(fault)).await?;
        }

        let warning = reflector
            .warning
            .as_ref()
            .map(|warning| format!("warning: {warning}\n"));
        let _ = write!(
            std::io::stderr(),
            "{}{}",
            warning.unwrap_or_default(),
            attach_instructions(&parent)
        );
        let _ = writeln!(std::io::stdout(), "parent: {parent}");

        let duration = options.duration.map_or(std::time::Duration::MAX, Span::get);
        let _ = tokio::time::timeout(duration, signals.next()).await;
        call(Instruction::Collect).await
    };

    let tally = reflect.await;
    ip::remove_link(&parent).await?;
    let _ = write!(
        std::io::stdout(),
        "{}",
        format_summary(options, &tally?.unwrap_or_default())
    );
    Ok(())
}

/// Returns the text that tells the user how to attach hosts to the interface `parent`.
fn attach_instructions(parent: &str) -> String {
    format!(
        "Reflecting until Ctrl-C. Attach hosts in VEPA mode, in one of these ways:\n  \
         docker network create -d macvlan -o parent={parent} -o macvlan_mode=vepa --subnet 10.79.0.0/24 NETWORK\n  \
         ip link add link {parent} name eth0 netns NAMESPACE type macvlan mode vepa\n"
    )
}

/// Returns the text that compares the requested faults with what the reflector did.
fn format_summary(options: &Options, tally: &ReflectorTally) -> String {
    let sum = |count: fn(&FaultCounts) -> f64| tally.counts.iter().map(|(_, counts)| count(counts)).sum::<f64>();
    // `judged_out` counts the outgoing datagrams that the faults were applied to, including the dropped ones.
    let datagrams = sum(|host| host.judged_out as f64);
    let lost = sum(|host| host.loss_dropped as f64);

    let mut text = format!(
        "frames: {}, of which the reflector itself lost {}\n",
        tally.frames, tally.frames_dropped
    );
    if tally.unjudged > 0 {
        text += &format!("packets that passed because they were not UDP: {}\n", tally.unjudged);
    }

    if datagrams == 0.0 {
        return text + "datagrams: 0. No UDP datagram came by: are the macvlan interfaces in the mode vepa?\n";
    }

    text += &format!("datagrams: {datagrams}\n");
    if let Some(loss) = options.loss {
        text += &format!(
            "loss: asked {:.2} %, done {:.2} %\n",
            loss.value() * 100.0,
            lost / datagrams * 100.0
        );
    }

    let delayed = sum(|host| host.delayed as f64);
    if let Some(delay) = options.delay.filter(|_| delayed > 0.0) {
        let measured_ms = (sum(|host| host.delay_sum_ns) + sum(|host| host.delay_late_sum_ns)) / delayed / 1e6;
        text += &format!(
            "delay: asked {:.3} ms, done {measured_ms:.3} ms\n",
            delay.get().as_secs_f64() * 1e3
        );
    }

    // Lateness is the time by which a datagram was sent later than the faults asked.
    let [median, p99] = [tally.lateness_median_ns, tally.lateness_p99_ns].map(|nanos| nanos as f64 / 1e3);
    text + &format!("lateness: median {median:.0} µs, 99 % {p99:.0} µs\n")
}
