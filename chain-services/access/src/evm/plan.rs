//! Decides the first attempts and replacements of one step.

mod amounts;
mod budget;
mod cancel;
mod gas;
mod replace;
mod start;

use std::{
    collections::{HashMap, HashSet},
    sync::Arc,
    time::Duration,
};

use alloy_primitives::{Address, U256};

use self::{budget::Budget, start::LastSimulation};
use super::{
    chain::{AccountHead, ChainReader},
    nonces::{self, NonceHistory, Slots},
    shared::SharedChain,
    transaction::{Sender, UnsignedTransaction},
};
use crate::{
    driver::{Account, Digest, Draft, Job, Plan, Problem, Progress, Workload},
    obstacle::Obstacle,
    rpc::RpcError,
    settings::ChainSettings,
    time::{MonotonicTime, to_ms},
};

/// The memory between the steps of one account.
#[derive(Debug)]
pub(super) struct Planner {
    sender: Sender,
    /// The wallet's main address, if the sender is one of its deposit addresses.
    main: Option<Address>,
    settings: Arc<ChainSettings>,
    history: NonceHistory,
    longest_pause: Duration,
    simulations: HashMap<Digest, LastSimulation>,
    head_height: u64,
    /// The time at which that height was first seen.
    head_since: MonotonicTime,
    /// The head's height at which each mined cancellation was first seen.
    mined_cancellations: HashMap<Digest, u64>,
    /// The account's coins at the last step that found its next attempt rejected for its funds.
    rejected_balance: Option<U256>,
}

/// The inputs and the result of one step.
struct Step<'a> {
    reader: &'a ChainReader,
    chain: &'a SharedChain,
    head: AccountHead,
    work: &'a Workload,
    slots: &'a Slots<'a>,
    /// Read at first use, because most steps only wait.
    budget: Option<Budget>,
    plan: Plan,
}

impl Step<'_> {
    async fn budget(&mut self) -> Result<&mut Budget, RpcError> {
        let budget = match self.budget.take() {
            Some(budget) => budget,
            None => Budget::read(self.reader, self.chain, self.head.height, self.slots).await?,
        };
        Ok(self.budget.insert(budget))
    }

    /// Tells the other unmined jobs if the one with the lowest nonce is blocked.
    fn report_queue(&mut self) {
        let blocked: HashSet<Digest> = self.plan.blocked.iter().map(|blocked| blocked.id).collect();
        let first = self.slots.get(&self.head.next_nonce).and_then(|slot| slot.job);
        let Some(first) = first.filter(|job| blocked.contains(&job.id)) else { return };

        let detail = format!("transfer {} is blocked and must go first", hex::encode(first.id));
        let unmined = self.work.jobs.iter().filter(|job| job.progress == Progress::Pending);
        let queued = unmined.filter(|job| !blocked.contains(&job.id));
        Obstacle::new(Problem::Queued, detail).report_all(queued, &mut self.plan);
    }
}

impl Planner {
    pub(super) fn new(sender: Sender, account: &Account) -> Self {
        Self {
            sender,
            main: account.main.address.parse().ok().filter(|main| *main != sender.address),
            settings: Arc::clone(&account.settings),
            history: NonceHistory::default(),
            longest_pause: account.longest_pause(),
            simulations: HashMap::new(),
            head_height: 0,
            head_since: MonotonicTime::START,
            mined_cancellations: HashMap::new(),
            rejected_balance: None,
        }
    }

    pub(super) async fn plan(
        &mut self,
        reader: &ChainReader,
        chain: &SharedChain,
        head: AccountHead,
        work: &Workload,
    ) -> Result<Plan, RpcError> {
        if self.head_height != head.height {
            self.head_height = head.height;
            self.head_since = work.monotonic_now;
        }
        let slots = &nonces::slots(self.sender, work, head.next_nonce);
        let memory_ms = to_ms(self.settings.cancel_after).saturating_mul(2);
        self.history.note_refusals(slots, work.monotonic_now, memory_ms);
        self.history.note_signatures(slots, work.monotonic_now);

        let mut step =
            Step { reader, chain, head, work, slots, budget: None, plan: Plan::default() };
        Self::note_rejections(&step);
        self.replace(&mut step).await?;
        self.start(&mut step).await?;
        self.cancel(&mut step).await?;
        self.finish_cancellations(&mut step).await?;
        self.skip_broadcasts(&mut step).await?;
        step.report_queue();
        Ok(step.plan)
    }

    fn draft(&self, job: Option<&Job>, transaction: &UnsignedTransaction) -> Draft {
        let key = self.sender.conflict_key(transaction.nonce);
        Draft {
            transaction: transaction.encode(self.sender.chain_id),
            number: 0,
            claims: Vec::from_iter(job.map(|job| (job.id, key))),
        }
    }

    /// Returns the end of the *window*, the nonces that may be in flight at once.
    fn window_end(&self, head: AccountHead) -> u64 {
        let length = u64::try_from(self.settings.max_in_flight).unwrap_or(u64::MAX);
        head.next_nonce.saturating_add(length)
    }

    /// Returns whether a nonce's signed attempts have waited long enough, with blocks passing them.
    fn is_overdue(&self, nonce: u64, now: MonotonicTime) -> bool {
        self.history.signed_at(nonce).is_none_or(|signed_at| {
            now.ms_since(signed_at) >= to_ms(self.settings.replace_after)
                && self.head_since > signed_at
        })
    }
}
