//! Reports endpoints whose blocks are no longer read, and their recovery. It makes no call, so an
//! endpoint that hangs cannot delay it. A *follower* is the task that reads one endpoint's blocks.

use std::{collections::BTreeSet, sync::Arc, time::Duration};

use quorate_audit::AuditEntry;
use quorate_chain_access::{families, settings::ChainSettings, time::now_ms};
use tokio::{sync::watch, time::Instant};

use super::{
    StepError, Task, Wait, Watcher, events,
    store::{outbox, stalls},
};

const INTERVAL: Duration = Duration::from_secs(1);
/// The time for which a follower may fail or lag.
const PATIENCE: Duration = Duration::from_secs(50);
/// The time for which a starting watcher may derive and load its addresses.
const LOADING_PATIENCE: Duration = Duration::from_secs(600);
/// The time for which the final block may stay the same. Rollups finalise blocks in batches.
const FINALITY_PATIENCE: Duration = Duration::from_secs(2 * 60 * 60);

/// The progress of a follower since the watcher started.
#[derive(Clone, Debug, Default)]
pub(super) struct FollowerProgress {
    /// The last block that it has read; zero until its endpoint answers.
    pub(super) height: u64,
    /// Its final block; zero on a chain without finality.
    pub(super) final_height: u64,
    /// The last time at which it read a block.
    pub(super) read_at: Option<Instant>,
    /// The last time at which it had read all blocks of its endpoint.
    pub(super) caught_up_at: Option<Instant>,
    /// The time since which it has been waiting for the addresses to watch.
    pub(super) loading_since: Option<Instant>,
    /// The error of its last step.
    pub(super) error: Option<String>,
}

/// A height, and the time at which the monitor noted it.
#[derive(Clone, Copy)]
struct NotedHeight {
    height: u64,
    since: Instant,
}

impl NotedHeight {
    fn now(height: u64) -> Self {
        Self { height, since: Instant::now() }
    }
}

/// A follower, as the monitor sees it.
pub(super) struct MonitoredFollower {
    id: i64,
    endpoint: String,
    settings: Arc<ChainSettings>,
    progress: watch::Receiver<FollowerProgress>,
    started_at: Instant,
    /// A height of the other endpoints that it has yet to reach.
    target: NotedHeight,
    /// Whether it is too far behind them.
    is_behind: bool,
    final_block: NotedHeight,
    /// Whether it is stalled although it reads new blocks.
    lacks_only_finality: bool,
}

impl MonitoredFollower {
    pub(super) fn new(
        id: i64,
        endpoint: String,
        settings: Arc<ChainSettings>,
        progress: watch::Receiver<FollowerProgress>,
    ) -> Self {
        Self {
            id,
            endpoint,
            settings,
            progress,
            started_at: Instant::now(),
            target: NotedHeight::now(0),
            is_behind: false,
            final_block: NotedHeight::now(0),
            lacks_only_finality: false,
        }
    }

    fn height(&self) -> u64 {
        self.progress.borrow().height
    }

    /// Notes the follower's progress, and returns the cause if it has stalled.
    fn check(&mut self, others_height: u64, was_stalled: bool) -> Option<String> {
        let FollowerProgress { height, final_height, read_at, caught_up_at, loading_since, error } =
            self.progress.borrow().clone();
        self.lacks_only_finality = false;

        // While the addresses are loading, the other waits do not run.
        if error.is_none()
            && let Some(since) = loading_since
        {
            self.started_at = Instant::now();
            self.target.since = Instant::now();
            if was_stalled || since.elapsed() > LOADING_PATIENCE {
                return Some("the watcher is still loading its addresses; see its log".to_owned());
            }
            return None;
        }

        let patience = PATIENCE.max(self.settings.poll_interval.saturating_mul(3));
        let block_patience = families::factory(self.settings.chain)
            .map_or(patience, |factory| factory.head.stall_after.max(patience));

        // A lag ends only with a target that is reached in time, so a steady one is reported once.
        let is_late = self.target.since.elapsed() > patience;
        if height >= self.target.height {
            self.is_behind = is_late && height < others_height;
            self.target = NotedHeight::now(others_height);
        } else if is_late {
            self.is_behind = true;
        }
        if final_height != self.final_block.height {
            self.final_block = NotedHeight::now(final_height);
        }

        // A stall from before a restart lasts until there is progress.
        let is_overdue = |last: Option<Instant>, limit| match last {
            Some(last) => last.elapsed() > limit,
            None => was_stalled || self.started_at.elapsed() > limit,
        };
        let cause = if is_overdue(caught_up_at, patience) {
            "the watcher has not caught up with it"
        } else if self.is_behind {
            "it is behind the other endpoints"
        } else if is_overdue(read_at, block_patience) {
            "it has no new block"
        } else if final_height > 0 && self.final_block.since.elapsed() > FINALITY_PATIENCE {
            self.lacks_only_finality = true;
            "it has no new final block, which delays only the confirmation of deposits"
        } else {
            return None;
        };
        Some(error.unwrap_or_else(|| cause.to_owned()))
    }
}

/// The task that raises `watcher-stalled` and `watcher-recovered`.
pub(super) struct StallMonitor {
    pub(super) followers: Vec<MonitoredFollower>,
    /// The ids of the followers that are reported as stalled.
    pub(super) stalled: BTreeSet<i64>,
}

impl StallMonitor {
    /// Returns the followers of a follower's chain, including itself.
    fn peers(&self, own: &MonitoredFollower) -> impl Iterator<Item = &MonitoredFollower> {
        self.followers.iter().filter(|peer| peer.settings.chain == own.settings.chain)
    }

    /// Returns the height that a quorum of the other endpoints has, or all of them if they are fewer.
    fn height_of_others(&self, own: &MonitoredFollower) -> u64 {
        let others = self.peers(own).filter(|peer| peer.id != own.id);
        let mut heights: Vec<u64> = others.map(MonitoredFollower::height).collect();
        heights.sort_unstable();
        heights.into_iter().rev().take(own.settings.rpc.quorum).min().unwrap_or(0)
    }

    /// Returns an event for each follower that has stalled or recovered since the last call.
    fn changes(&mut self) -> Vec<AuditEntry> {
        let others_heights: Vec<u64> =
            self.followers.iter().map(|follower| self.height_of_others(follower)).collect();

        let stalled_before = std::mem::take(&mut self.stalled);
        let mut causes = Vec::new();
        for (follower, others_height) in self.followers.iter_mut().zip(others_heights) {
            let cause = follower.check(others_height, stalled_before.contains(&follower.id));
            if cause.is_some() {
                self.stalled.insert(follower.id);
            }
            causes.push(cause);
        }

        // An event states whether a quorum works, so it needs the new state of all followers.
        let mut events = Vec::new();
        for (follower, cause) in self.followers.iter().zip(causes) {
            if stalled_before.contains(&follower.id) != cause.is_some() {
                events.push(self.event(follower, cause));
            }
        }
        events
    }

    /// Describes a stall with this cause, or else a recovery.
    fn event(&self, follower: &MonitoredFollower, cause: Option<String>) -> AuditEntry {
        let MonitoredFollower { endpoint, settings, .. } = follower;
        let working = self.peers(follower).filter(|peer| !self.stalled.contains(&peer.id)).count();
        let has_quorum = working >= settings.rpc.quorum;
        let without_finality = self.peers(follower).filter(|peer| peer.lacks_only_finality).count();
        let effect = if has_quorum {
            "a quorum of endpoints works"
        } else if working.saturating_add(without_finality) >= settings.rpc.quorum {
            "no quorum of endpoints has new final blocks, so confirmations wait"
        } else {
            "no quorum of endpoints works, so deposits and freezes wait"
        };

        let (name, reason, next_step) = match cause {
            Some(cause) => (
                "watcher-stalled",
                format!("endpoint {endpoint} has stalled; {effect}; cause: {cause}"),
                Some("run `quorate relayer check`, and fix or replace the endpoint"),
            ),
            None => {
                ("watcher-recovered", format!("endpoint {endpoint} has recovered; {effect}"), None)
            }
        };

        events::alert(name, now_ms())
            .with("chain", settings.chain.to_string())
            .with("endpoints", vec![endpoint.clone()])
            .with("block", follower.height())
            .with("has_quorum", has_quorum)
            .with("reason", reason)
            .with("next_step", next_step)
    }
}

impl Task for StallMonitor {
    fn name(&self) -> String {
        "stalls".to_owned()
    }

    async fn step(&mut self, watcher: &Watcher) -> Result<Wait, StepError> {
        let events = self.changes();
        if !events.is_empty() {
            let stalled = self.stalled.clone();
            let write = watcher.write(move |tx| {
                stalls::save(tx, &stalled)?;
                events.iter().try_for_each(|event| outbox::queue(tx, event))
            });
            write.await?;
        }
        Ok(Wait::For(INTERVAL))
    }
}

#[cfg(test)]
mod tests {
    use quorate_chain_access::settings::RpcSettings;
    use quorate_policy::chain::Chain;

    use super::*;

    /// The height that stands for a follower without addresses.
    const LOADING: u64 = u64::MAX;

    /// Runs three followers for five minutes, and returns the minute and reason of each event.
    /// `height` gets a follower and a second, and returns `None` while the endpoint hangs.
    async fn run(
        chain: &str,
        stalled: &[i64],
        height: fn(i64, u64) -> Option<u64>,
    ) -> Vec<(u64, String)> {
        let urls = [1, 2, 3].map(|it| format!("http://127.0.0.1/{it}"));
        let (chain, rpc) = (Chain::parse(chain).unwrap(), RpcSettings::from_urls(&urls).unwrap());
        let settings = Arc::new(ChainSettings::with_defaults(chain, rpc));
        let senders = [1_i64, 2, 3].map(|id| (id, watch::Sender::<FollowerProgress>::default()));
        let followers = Vec::from_iter(senders.iter().map(|(id, it)| {
            MonitoredFollower::new(*id, id.to_string(), Arc::clone(&settings), it.subscribe())
        }));
        let mut monitor = StallMonitor { followers, stalled: stalled.iter().copied().collect() };
        let mut events = Vec::new();
        for second in 0..300 {
            for (id, sender) in &senders {
                let (Some(height), now) = (height(*id, second), Instant::now()) else { continue };
                sender.send_modify(|it| {
                    it.loading_since = it.loading_since.or(Some(now)).filter(|_| height == LOADING);
                    if height == LOADING {
                        return;
                    }
                    it.read_at = it.read_at.filter(|_| it.height == height).or(Some(now));
                    it.height = height;
                    it.caught_up_at = Some(now);
                });
            }
            for event in monitor.changes() {
                let (reason, _) = event.text("reason").unwrap().split_once(" of ").unwrap();
                events.push((second / 60, reason.to_owned()));
            }
            tokio::time::advance(INTERVAL).await;
        }
        events
    }

    #[tokio::test(start_paused = true)]
    async fn a_stall_is_reported_within_a_minute_with_the_state_of_the_quorum() {
        let events = run("ethereum:1", &[], |id, second| match (id, second) {
            (1, 60..) | (2, 120..240) => None,
            _ => Some(second / 12),
        });
        let expected = [
            (1, "endpoint 1 has stalled; a quorum"),
            (2, "endpoint 2 has stalled; no quorum"),
            (4, "endpoint 2 has recovered; a quorum"),
        ];
        assert_eq!(events.await, expected.map(|(at, text)| (at, text.to_owned())));
    }

    #[tokio::test(start_paused = true)]
    async fn a_steady_lag_is_reported_once_and_one_endpoint_cannot_outrun_the_others() {
        let lag = |id, second: u64| second.checked_add(if id == 1 { 0 } else { 70 });
        assert_eq!(run("ethereum:1", &[], lag).await.len(), 1);
        let lead = |id, second: u64| second.checked_add(if id == 1 { 70 } else { 0 });
        assert_eq!(run("ethereum:1", &[], lead).await, []);
    }

    #[tokio::test(start_paused = true)]
    async fn minutes_without_a_block_are_a_stall_except_on_bitcoin() {
        assert_eq!(run("ethereum:1", &[], |_, _| Some(7)).await.len(), 3);
        assert_eq!(run("bitcoin:mainnet", &[], |_, _| Some(7)).await, []);
    }

    #[tokio::test(start_paused = true)]
    async fn minutes_of_deriving_addresses_are_no_stall() {
        let height = |_, second| Some(if second < 200 { LOADING } else { second });
        assert_eq!(run("ethereum:1", &[], height).await, []);
    }

    #[tokio::test(start_paused = true)]
    async fn hours_without_a_final_block_are_a_stall_unless_there_never_was_one() {
        let rpc = RpcSettings::from_urls(&["http://127.0.0.1/".to_owned()]).unwrap();
        let settings = Arc::new(ChainSettings::with_defaults(Chain::Ethereum(1), rpc));
        let (sender, receiver) = watch::channel(FollowerProgress::default());
        let followers = vec![MonitoredFollower::new(1, String::new(), settings, receiver)];
        let mut monitor = StallMonitor { followers, stalled: BTreeSet::new() };
        for (final_height, is_stalled) in [(0, false), (5, false), (5, true), (6, false)] {
            tokio::time::advance(FINALITY_PATIENCE.saturating_add(INTERVAL)).await;
            let now = Some(Instant::now());
            sender.send_modify(|it| {
                (it.final_height, it.read_at, it.caught_up_at) = (final_height, now, now);
            });
            for event in monitor.changes() {
                let reason = event.text("reason").unwrap();
                assert_eq!(reason.contains("so confirmations wait"), is_stalled, "{reason}");
            }
            assert_eq!(monitor.stalled.contains(&1), is_stalled);
        }
    }

    #[tokio::test(start_paused = true)]
    async fn a_stall_outlasts_a_restart() {
        let events =
            run("ethereum:1", &[1], |id, second| (id > 1 || second > 130).then_some(second));
        assert_eq!(events.await, [(2, "endpoint 1 has recovered; a quorum".to_owned())]);
    }
}
