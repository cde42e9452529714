//! `quorate cluster status --nagios`: one line and an exit code, following the Monitoring Plugins
//! guidelines.

use quorate_proto::{
    v1,
    verdict::{Assessment, Verdict},
};
use serde_json::json;

use super::{
    fitness,
    readiness::{self, Readiness},
};
use crate::{
    context::Context,
    fail::{Exit, Fail},
    output::Reply,
    verbs::{
        node::{waits::one_line, warnings},
        waiting::{self, MAX_IN_STATUS, Waiting},
    },
};

/// The largest clock offset from the coordinator that causes no warning, in milliseconds. The alert
/// `QuorateClockOff` uses the same limit.
const CLOCK_MS: u64 = 30_000;

/// A severity, in reporting order.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum Level {
    Critical,
    Warning,
    Unknown,
    Ok,
}

impl Level {
    /// Returns the label, and the [`Exit`] whose number the convention assigns to it: 0, 1, 2 or 3.
    const fn label_and_exit(self) -> (&'static str, Exit) {
        match self {
            Self::Ok => ("OK", Exit::Done),
            Self::Warning => ("WARNING", Exit::Failed),
            Self::Critical => ("CRITICAL", Exit::Usage),
            Self::Unknown => ("UNKNOWN", Exit::Invalid),
        }
    }
}

/// The problems found, and the performance data that follows the `|`.
#[derive(Debug, Default)]
struct Findings {
    problems: Vec<(Level, String)>,
    metrics: Vec<(&'static str, i64)>,
    /// Waiting changes are routine, so they are reported without raising the level.
    waiting: Option<Waiting>,
    /// Its alarms and its missing evidence raise the level. Other findings do not, because every new
    /// share lacks its backup for a moment.
    assessment: Option<Assessment>,
}

/// Checks the cluster. Errors become findings, because a monitoring system reads only standard
/// output.
pub(crate) async fn check(context: &Context) -> Reply {
    let findings = collect(context).await.unwrap_or_else(|fail| {
        let level = match fail.exit {
            Exit::Unavailable | Exit::Security => Level::Critical,
            _ => Level::Unknown,
        };
        Findings { problems: vec![(level, fail.message)], ..Findings::default() }
    });
    reply(findings)
}

async fn collect(context: &Context) -> Result<Findings, Fail> {
    let client = context.connect("client").await?;
    let (info, readiness, waiting) = readiness::fetch(&client).await?;
    let assessment = Some(fitness::assess(context, &client).await);
    Ok(Findings { waiting: Some(waiting), assessment, ..evaluate(&info, &readiness) })
}

fn evaluate(info: &v1::ClusterInfo, readiness: &Readiness) -> Findings {
    let mut problems = Vec::new();
    let mut say = |level, text: String| problems.push((level, text));

    let blockers = &readiness.report.blockers;
    let spare = readiness.report.spare_nodes;
    for blocker in blockers {
        say(Level::Critical, blocker.message.clone());
    }
    for v1::BlockedWallet { wallet, message, hint, .. } in &readiness.report.blocked_wallets {
        say(Level::Critical, format!("wallet {wallet} is blocked: {message}; {hint}"));
    }
    let lacks_quorum = blockers.iter().any(|blocker| blocker.reason == "no_quorum");
    match spare {
        _ if lacks_quorum => {}
        ..0 => say(Level::Critical, "some key or rule has too few nodes".to_owned()),
        0 => say(Level::Warning, "no spare node".to_owned()),
        _ => {}
    }
    for stall in readiness.stalls() {
        say(Level::Warning, stall);
    }

    if let Some(clock) = &info.clock {
        let text = format!("the coordinator's clock: {}", clock.fault);
        say(Level::Critical, text);
    }

    let is_member = |index: &u32| info.nodes.iter().any(|node| node.index == *index);
    for node in info.convicted.iter().filter(|node| is_member(node)) {
        say(Level::Critical, format!("node {node} violated the protocol"));
    }
    for set in info.stopped.iter().filter(|set| set.signers.iter().all(is_member)) {
        let text = format!("signatures of nodes {:?} do not verify", set.signers);
        say(Level::Critical, text);
    }

    for node in &info.nodes {
        let index = node.index;
        let pairs = node.status.iter().flat_map(|status| &status.pairs);
        for pair in pairs.filter(|pair| pair.is_disputed() && is_member(&pair.peer)) {
            let text = format!("node {index} disputes its pair with node {}", pair.peer);
            say(Level::Critical, text);
        }
        if !node.connected && !node.drained {
            say(Level::Warning, format!("node {index} is not connected"));
        }
        if node.clock_offset_ms.unsigned_abs() > CLOCK_MS {
            let seconds = node.clock_offset_ms / 1000;
            let text = format!("the clock of node {index} is off by {seconds} s");
            say(Level::Warning, text);
        }
        for warning in warnings(node) {
            say(Level::Warning, format!("node {index}: {warning}"));
        }
    }

    for suspension in &info.suspended {
        let text = format!("a credential of {} is suspended", suspension.person);
        say(Level::Warning, text);
    }

    let connected = info.nodes.iter().filter(|node| node.connected).count();
    let connected = i64::try_from(connected).unwrap_or(i64::MAX);
    let metrics = vec![("connected", connected), ("spare", spare)];
    Findings { problems, metrics, ..Findings::default() }
}

impl Findings {
    /// Adds the assessment's alarms and unknowns to the problems, and sorts those, worst first.
    /// Returns the messages of its other failures, which do not raise the level.
    fn rank(&mut self) -> Vec<String> {
        let mut notes = Vec::new();
        for finding in self.assessment.iter().flat_map(fitness::failures) {
            let message = finding.check.message.clone();
            if finding.is_alarm {
                self.problems.push((Level::Warning, message));
            } else if finding.verdict == Verdict::Unknown {
                self.problems.push((Level::Unknown, message));
            } else {
                notes.push(message);
            }
        }
        self.problems.sort_by_key(|(level, _)| *level);
        notes
    }
}

fn reply(mut findings: Findings) -> Reply {
    let funds_notes = findings.rank();
    let Findings { problems, metrics, waiting, assessment } = findings;
    let level = problems.first().map_or(Level::Ok, |(level, _)| *level);
    let (word, exit) = level.label_and_exit();

    // Text after a `|` is parsed as performance data, and the messages come from untrusted
    // services.
    let plain = |text: &str| one_line(text).replace('|', " ");
    let mut lines = problems.iter().map(|(_, text)| plain(text));
    let mut human = match (lines.next(), lines.len()) {
        (None, _) => format!("QUORATE {word} - signing, with a spare node"),
        (Some(first), 0) => format!("QUORATE {word} - {first}"),
        (Some(first), more) => format!("QUORATE {word} - {first} (and {more} more)"),
    };

    if let Some(worst) = assessment.iter().flat_map(fitness::failures).next() {
        human.push_str(&format!("; funds {}", fitness::label(worst.verdict)));
    }

    let count = waiting.as_ref().map(Waiting::count);
    match count {
        None | Some(0) => {}
        Some(1) => human.push_str("; 1 change is waiting"),
        Some(count) => human.push_str(&format!("; {count} changes are waiting")),
    }

    if !metrics.is_empty() {
        human.push_str(" |");
        human.extend(metrics.iter().map(|(name, value)| format!(" {name}={value}")));
        human.extend(count.map(|count| format!(" waiting={count}")));
    }

    human.extend(lines.map(|line| format!("\n{line}")));
    human.extend(funds_notes.iter().map(|message| format!("\nfunds: {}", plain(message))));
    if let Some(waiting) = &waiting {
        let changes = waiting.list.changes.iter().take(MAX_IN_STATUS).map(waiting::sentence);
        let lines = changes.chain(waiting.gaps(MAX_IN_STATUS));
        human.extend(lines.map(|line| format!("\nwaiting: {}", line.replace('|', " "))));
    }

    let problems = problems.iter().map(
        |(level, text)| json!({"level": level.label_and_exit().0.to_lowercase(), "message": text}),
    );
    let mut reply = Reply::new(
        human,
        json!({"level": word.to_lowercase(), "problems": problems.collect::<Vec<_>>()}),
    );
    for (name, value) in metrics {
        reply = reply.field(name, json!(value));
    }
    for (name, value) in waiting.iter().flat_map(Waiting::fields) {
        reply = reply.field(name, value);
    }
    for (name, value) in assessment.iter().flat_map(fitness::fields) {
        reply = reply.field(name, value);
    }
    reply.exit(exit)
}

#[cfg(test)]
mod tests {
    use quorate_client::connect::ReadinessWarnings;

    use super::*;

    /// Returns the worst level after `change`, for three connected nodes of which one is spare.
    fn worst_with(change: impl FnOnce(&mut v1::ClusterInfo, &mut v1::ReadinessReport)) -> Level {
        let node = |index| v1::NodeInfo {
            index,
            connected: true,
            status: Some(v1::NodeStatus {
                clock_ms: 1,
                certificate_days: 90,
                ..Default::default()
            }),
            ..Default::default()
        };
        let mut info = v1::ClusterInfo { nodes: (1..=3).map(node).collect(), ..Default::default() };
        let mut report = v1::ReadinessReport { spare_nodes: 1, ..Default::default() };
        change(&mut info, &mut report);

        let readiness = Readiness { report, warnings: ReadinessWarnings::default() };
        let levels = evaluate(&info, &readiness).problems.into_iter();
        levels.map(|(level, _)| level).min().unwrap_or(Level::Ok)
    }

    fn worst(change: impl FnOnce(&mut v1::ClusterInfo)) -> Level {
        worst_with(|info, _| change(info))
    }

    fn status(info: &mut v1::ClusterInfo, node: usize) -> &mut v1::NodeStatus {
        info.nodes[node].status.as_mut().unwrap()
    }

    #[test]
    fn exit_codes_follow_the_plugin_convention() {
        let levels = [Level::Ok, Level::Warning, Level::Critical, Level::Unknown];
        assert_eq!(levels.map(|level| level.label_and_exit().1.code()), [0, 1, 2, 3]);
    }

    #[test]
    fn the_level_follows_the_spare_nodes() {
        let levels = [1, 0, -1].map(|spare| worst_with(|_, report| report.spare_nodes = spare));
        assert_eq!(levels, [Level::Ok, Level::Warning, Level::Critical]);
        assert_eq!(worst(|info| info.nodes[0].drained = true), Level::Ok);
    }

    #[test]
    fn a_blocker_is_critical() {
        let blocker = v1::PaymentBlocker { reason: "no_policy".to_owned(), ..Default::default() };
        assert_eq!(worst_with(|_, report| report.blockers.push(blocker)), Level::Critical);
    }

    #[test]
    fn a_blocked_wallet_is_critical() {
        let blocked = v1::BlockedWallet::default();
        assert_eq!(worst_with(|_, report| report.blocked_wallets.push(blocked)), Level::Critical);
    }

    #[test]
    fn a_faulty_node_is_critical_until_it_leaves_the_cluster() {
        assert_eq!(worst(|info| info.convicted = vec![2]), Level::Critical);
        assert_eq!(worst(|info| info.convicted = vec![9]), Level::Ok);
        let pair = v1::PairState { peer: 2, status: "poisoned".to_owned(), ..Default::default() };
        assert_eq!(worst(|info| status(info, 0).pairs.push(pair)), Level::Critical);
    }

    #[test]
    fn long_warnings_keep_their_next_step_and_are_sanitised() {
        let cause = "the node waits for the vote of another node; ".repeat(8);
        let problems = vec![(Level::Warning, format!("{cause}\nstart|that node")); 2];

        let shown = format!("{:?}", reply(Findings { problems, ..Findings::default() }));
        let line = format!("{cause}start that node");
        assert!(shown.contains(&format!(r"WARNING - {line} (and 1 more)\n{line}")), "{shown}");
    }

    #[test]
    fn a_clock_that_is_off_is_a_warning() {
        assert_eq!(worst(|info| info.nodes[1].clock_offset_ms = -29_000), Level::Ok);
        assert_eq!(worst(|info| info.nodes[1].clock_offset_ms = -31_000), Level::Warning);
    }
}
