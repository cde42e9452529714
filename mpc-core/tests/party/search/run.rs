//! Runs one call at real parties that start from given stores.

use std::cell::{Cell, RefCell};
use std::rc::Rc;

use quorate_core::Transport as _;
use quorate_core::id::{Epoch, Purpose};
use quorate_core::identity::IdentityKey;
use quorate_core::party::{Party, PartyError, ReshareSpec};

use super::injection::{FaultyStore, FaultyTransport, Trace, VectorClock};
use super::state::{Snapshot, Stores};
use super::{ALL, Nodes, THRESHOLD};
use crate::party::channel::loopback::{Disk, MemoryStore};
use crate::party::cluster::{Cluster, KEY, TIMEOUT_MS, now};
use crate::party::frames::sign_tracked;

/// Calls that a party makes while faults occur.
const TRIES: usize = 2;
/// By this time all of those have ended.
const FAULTS_END_MS: u64 = 20 * TIMEOUT_MS;

type SearchParty<'a> = Party<FaultyStore<'a>, FaultyTransport<'a>>;

/// A refresh or reshare asks for the epoch after the highest one among its participants.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Call {
    Generate,
    Refresh,
    Reshare { dealers: Nodes, members: Nodes },
    Sync(Nodes),
    Sign(Nodes),
}

impl Call {
    pub(super) fn nodes(self) -> Nodes {
        match self {
            Self::Reshare { dealers, members } if dealers == members => members,
            Self::Generate | Self::Refresh | Self::Reshare { .. } => ALL,
            Self::Sync(nodes) | Self::Sign(nodes) => nodes,
        }
    }
}

pub(super) struct Run {
    pub(super) trace: Trace,
    /// The errors of the calls during which faults could occur.
    pub(super) retried: Vec<PartyError>,
    /// The errors of the last call, which has no faults.
    pub(super) errors: Vec<PartyError>,
    /// Each party's store at the start and after each write.
    pub(super) snapshots: [Vec<(VectorClock, Rc<Snapshot>)>; 3],
}

impl Run {
    pub(super) fn end(&self) -> Stores {
        self.stores(self.snapshots.each_ref().map(|snapshots| snapshots.len() - 1))
    }

    pub(super) fn stores(&self, cut: [usize; 3]) -> Stores {
        std::array::from_fn(|node| Rc::clone(&self.snapshots[node][cut[node]].1))
    }

    /// The consistent cuts, in ascending order: numbers of writes such that no included write
    /// causally follows an excluded one. Each results if all parties crash there, or receive
    /// nothing more.
    pub(super) fn cuts(&self) -> Vec<[usize; 3]> {
        let [a, b, c] = self.snapshots.each_ref().map(Vec::len);
        let cuts = (0..a * b * c).map(|at| [at / (b * c), at / c % b, at % c]);
        let is_consistent = |cut: &[usize; 3]| {
            let mut clocks = ALL.iter().map(|node| self.snapshots[*node][cut[*node]].0);
            clocks.all(|clock| ALL.iter().all(|node| usize::from(clock[*node]) <= cut[*node]))
        };
        cuts.filter(is_consistent).collect()
    }
}

pub(super) struct Runner {
    cluster: Cluster,
    purpose: Purpose,
    pub(super) runs: Cell<usize>,
    /// Failed signing calls without and with a released share.
    pub(super) sign_errors: RefCell<[usize; 2]>,
}

impl Runner {
    pub(super) fn new(purpose: Purpose) -> Self {
        let mut cluster = Cluster::new(ALL.len());
        // Parties send in the order of node ids, and fault plans count sends.
        cluster.keys.sort_by_key(|keys| keys.identity.public().node_id());
        Self { cluster, purpose, runs: Cell::new(0), sign_errors: RefCell::default() }
    }

    pub(super) fn run(&self, stores: &Stores, call: Call) -> Run {
        self.run_traced(stores, call, Trace::default())
    }

    /// With a fault plan, each party first tries the call under it. Then all make the call without
    /// faults, on the same handles. A party serves its peers whenever it is idle.
    pub(super) fn run_traced(&self, stores: &Stores, call: Call, trace: Trace) -> Run {
        self.runs.update(|runs| runs + 1);
        self.cluster.network.take();
        let has_faults = trace.plan.is_some();
        let (trace, retried) = (RefCell::new(trace), RefCell::new(Vec::new()));
        let errors = self.cluster.run(call.nodes(), async |node| {
            let store = memory_store(&stores[node].disk);
            let mut party = self.open(node, &store, &trace);
            if has_faults {
                for _ in 0..TRIES {
                    let result = self.call(&mut party, node, stores, call, &trace).await;
                    let Err(error) = result else { break };
                    retried.borrow_mut().push(error);
                    if trace.borrow().has_crashed[node] {
                        party = self.open(node, &store, &trace);
                    }
                }
                while let idle_ms @ 1.. = FAULTS_END_MS - party.transport_mut().now_ms() {
                    let served = party.serve(idle_ms).await;
                    retried.borrow_mut().extend(served.err());
                }
                trace.borrow_mut().plan = None;
            }
            let result = self.call(&mut party, node, stores, call, &trace).await;
            party.serve(TIMEOUT_MS).await.unwrap();
            result.err()
        });
        let trace = trace.into_inner();
        let snapshots = std::array::from_fn(|node| {
            let mut snapshots = vec![(VectorClock::default(), Rc::clone(&stores[node]))];
            for (clock, disk) in &trace.writes[node] {
                snapshots.push((*clock, self.restart(node, disk, &snapshots.last().unwrap().1)));
            }
            snapshots
        });
        let errors = errors.into_iter().flatten().collect();
        Run { trace, retried: retried.into_inner(), errors, snapshots }
    }

    async fn call(
        &self,
        party: &mut SearchParty<'_>,
        node: usize,
        stores: &Stores,
        call: Call,
        trace: &RefCell<Trace>,
    ) -> Result<(), PartyError> {
        let cluster = &self.cluster;
        let lineages = call.nodes().iter().filter_map(|node| stores[*node].lineage.as_ref());
        let highest = lineages.max_by_key(|lineage| lineage.sharing().epoch_and_attempt());
        let epoch = Epoch(highest.map_or(0, |lineage| lineage.sharing().epoch.0) + 1);
        match call {
            Call::Generate => {
                party.generate(KEY, self.purpose, &cluster.roster(ALL), THRESHOLD).await.map(drop)
            }
            Call::Refresh => party.refresh(KEY, epoch).await.map(drop),
            Call::Reshare { dealers, members } => {
                let key = highest.ok_or_else(|| PartyError::UnknownKey(KEY.into()))?.key_id();
                let dealers = dealers.iter().map(|node| cluster.keys[*node].identity.public());
                let spec =
                    ReshareSpec::new(key, epoch, dealers, cluster.roster(members), THRESHOLD);
                party.reshare(KEY, &spec?).await.map(drop)
            }
            Call::Sync(_) => party.sync(KEY).await.map(drop),
            Call::Sign(signers) => {
                trace.borrow_mut().has_released[node] = false;
                let result = sign_tracked(party, self.purpose, &cluster.ids(signers), b"a").await;
                result.map_err(|error| {
                    let Trace { has_released, plan, .. } = &*trace.borrow();
                    assert_eq!(
                        error.share_released, has_released[node],
                        "release: party {node} misreports its share in {error:?} after {plan:?}"
                    );
                    self.sign_errors.borrow_mut()[usize::from(error.share_released)] += 1;
                    error.cause
                })
            }
        }
    }

    /// Starts a party, and repeats that if a write fails. After a crash, queued frames are lost.
    fn open<'a>(
        &'a self,
        node: usize,
        store: &MemoryStore,
        trace: &'a RefCell<Trace>,
    ) -> SearchParty<'a> {
        loop {
            if std::mem::take(&mut trace.borrow_mut().has_crashed[node]) {
                while let Ok(Some(_)) = now(self.cluster.channel(node).receive(0)) {}
            }
            let seed = self.cluster.keys[node].identity.dangerous_to_seed();
            let store = FaultyStore { node, inner: store.clone(), trace };
            let transport = FaultyTransport::new(node, &self.cluster, trace);
            match now(Party::open(IdentityKey::from_seed(seed), store, transport)) {
                Err(PartyError::Store(_)) => {}
                party => return party.unwrap().with_timeout_ms(TIMEOUT_MS),
            }
        }
    }

    /// The store that a party has once it has recovered from a crash that left `disk`.
    fn restart(&self, node: usize, disk: &Disk, previous: &Rc<Snapshot>) -> Rc<Snapshot> {
        if previous.is_equivalent(disk) {
            return Rc::clone(previous);
        }
        let (store, trace) = (memory_store(disk), RefCell::default());
        let mut party = self.open(node, &store, &trace);
        if previous.is_equivalent(&store.disk.borrow()) {
            return Rc::clone(previous);
        }
        let lineage = match now(party.lineage(KEY)) {
            Err(PartyError::UnknownKey(_)) => None,
            lineage => Some(lineage.unwrap()),
        };
        Rc::new(Snapshot::new(store.disk.take(), lineage, previous, &self.cluster.ids(ALL)))
    }
}

fn memory_store(disk: &Disk) -> MemoryStore {
    MemoryStore { disk: Rc::new(disk.clone().into()), ..MemoryStore::default() }
}
