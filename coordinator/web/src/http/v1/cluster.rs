//! The cluster and its nodes, and the governance actions that freeze and resume signing.

use quorate_proto::v1 as wire;
use serde::{Deserialize, Serialize};
use serde_with::skip_serializing_none;
use utoipa::ToSchema;

use super::{
    CURSOR, Call, Form, Hex, LIMIT, Parameter, Problem, Route, SignedStatements, each,
    policies::PolicyState, present,
};

const INDEX: Parameter = Parameter {
    name: "index",
    about: "The node's number in the cluster file.",
    form: Form::Number(1, u16::MAX as u64),
};

pub(super) fn routes() -> Vec<Route> {
    vec![
        Route::get("/v1/cluster", cluster).named("getCluster", "Read the state of the cluster"),
        Route::get("/v1/nodes", nodes).named("listNodes", "List the nodes").with(&[LIMIT, CURSOR]),
        Route::post("/v1/nodes/{index}/drain", drain)
            .named("drainNode", "Stop or resume selecting a node for signing")
            .with(&[INDEX])
            .for_operators(),
        Route::post("/v1/freeze", freeze).named("freeze", "Stop all signing; one person is enough"),
        Route::post("/v1/unfreeze", unfreeze)
            .named("unfreeze", "Resume signing, with the statements of a quorum"),
        Route::post("/v1/suspend", suspend)
            .named("suspend", "Suspend a credential; one person is enough"),
    ]
}

/// The cluster as its coordinator sees it.
#[skip_serializing_none]
#[derive(Serialize, ToSchema)]
struct Cluster {
    cluster_id: String,
    threshold: u32,
    software: String,
    clock_ms: u64,
    /// A description of any fault of the coordinator's clock.
    clock_fault: Option<String>,
    freeze: FreezeState,
    policy: Option<PolicyState>,
    suspended: Vec<Suspension>,
    /// Numbers of the nodes against which there is evidence.
    convicted: Vec<u32>,
    /// Signer sets whose signatures did not verify; they are no longer used.
    stopped: Vec<Vec<u32>>,
    /// The changes that wait for signatures or for their delay: at most 100, additions last.
    waiting: Vec<WaitingChange>,
    /// Whether `waiting` lists every change. It is false if there are more than 100, or if the
    /// coordinator's store is unavailable.
    waiting_complete: bool,
    /// The wallets that do not pay even if the nodes can sign: at most 20. Left out if there is none.
    blocked_wallets: Option<Vec<BlockedWallet>>,
}

/// One reason why a wallet does not pay.
#[derive(Serialize, ToSchema)]
struct BlockedWallet {
    wallet: String,
    /// A code such as `limit_spent` or `no_funds`. Later releases may add values.
    reason: String,
    message: String,
    hint: String,
}

impl From<wire::BlockedWallet> for BlockedWallet {
    fn from(wire: wire::BlockedWallet) -> Self {
        Self { wallet: wire.wallet, reason: wire.reason, message: wire.message, hint: wire.hint }
    }
}

/// A change that waits for signatures or for its delay.
#[skip_serializing_none]
#[derive(Serialize, ToSchema)]
struct WaitingChange {
    /// `policy`, `addition`, `unfreeze` or `key_operation`. Later releases may add values.
    kind: String,
    id: Hex,
    /// One line in English.
    summary: String,
    /// The people whose signatures count.
    signed: Vec<String>,
    /// The signatures still required, one line per group.
    missing: Vec<String>,
    /// The people who can still sign a proposal.
    candidates: Vec<String>,
    /// The wait that starts with the last signature.
    delay_ms: Option<u64>,
    /// The time at which it takes effect. Left out while it collects signatures.
    effective_ms: Option<u64>,
    /// The end of signature collection.
    expires_ms: Option<u64>,
}

impl From<wire::WaitingItem> for WaitingChange {
    fn from(wire: wire::WaitingItem) -> Self {
        Self {
            kind: wire.kind,
            id: Hex(wire.id),
            summary: wire.summary,
            signed: wire.signed,
            missing: wire.missing,
            candidates: wire.candidates,
            delay_ms: present(wire.delay_ms),
            effective_ms: present(wire.effective_ms),
            expires_ms: present(wire.expires_ms),
        }
    }
}

/// The freeze state of the cluster.
#[skip_serializing_none]
#[derive(Serialize, ToSchema)]
struct FreezeState {
    frozen: bool,
    since_ms: Option<u64>,
    /// The time at which a signed unfreeze takes effect.
    lifts_ms: Option<u64>,
    /// The freezes that an unfreeze has to name.
    standing: Vec<Freeze>,
    /// The numbers of the nodes that lack the freeze that was just submitted. Left out if none does.
    lacking: Option<Vec<u32>>,
}

/// A freeze signed by one person.
#[derive(Serialize, ToSchema)]
struct Freeze {
    record: Hex,
    by: String,
    since_ms: u64,
}

impl From<wire::FreezeState> for FreezeState {
    fn from(wire: wire::FreezeState) -> Self {
        let standing = wire.standing.into_iter().map(|one| Freeze {
            record: Hex(one.record),
            by: one.by,
            since_ms: one.since_ms,
        });
        Self {
            frozen: wire.frozen,
            since_ms: present(wire.since_ms),
            lifts_ms: present(wire.lifts_ms),
            standing: standing.collect(),
            lacking: None,
        }
    }
}

/// A credential that does not count until a policy reinstates it.
#[derive(Serialize, ToSchema)]
struct Suspension {
    record: Hex,
    person: String,
    credential: String,
    by: String,
    since_ms: u64,
}

impl From<wire::Suspended> for Suspension {
    fn from(wire: wire::Suspended) -> Self {
        Self {
            record: Hex(wire.record),
            person: wire.person,
            credential: wire.credential,
            by: wire.by,
            since_ms: wire.since_ms,
        }
    }
}

/// All credentials that are suspended.
#[skip_serializing_none]
#[derive(Serialize, ToSchema)]
struct Suspensions {
    suspended: Vec<Suspension>,
    /// The numbers of the nodes that lack the suspension that was just submitted. Left out if none does.
    lacking: Option<Vec<u32>>,
}

/// A signer node.
#[skip_serializing_none]
#[derive(Serialize, ToSchema)]
struct Node {
    index: u32,
    node_id: Hex,
    connected: bool,
    /// Whether an operator has excluded it from signing.
    drained: bool,
    /// The updates or features that it lacks. The last item is the next step.
    behind: Vec<String>,
    status: Option<NodeStatus>,
}

/// The status of a connected node.
#[skip_serializing_none]
#[derive(Serialize, ToSchema)]
struct NodeStatus {
    software: String,
    /// The round-trip time, in microseconds.
    rtt_us: u64,
    clock_offset_ms: i64,
    clock_fault: Option<String>,
    policy: Option<PolicyState>,
    frozen: bool,
    /// Whether it was restored from a backup and is waiting for its peers.
    catching_up: bool,
    /// Days until its certificate expires.
    certificate_days: i64,
    /// Free space on the disk of its store.
    free_bytes: u64,
}

impl From<wire::NodeInfo> for Node {
    fn from(wire: wire::NodeInfo) -> Self {
        let status = wire.status.map(|status| NodeStatus {
            software: status.software,
            rtt_us: wire.rtt_us,
            clock_offset_ms: wire.clock_offset_ms,
            clock_fault: status.clock.and_then(|clock| present(clock.fault)),
            policy: PolicyState::of(status.policy),
            frozen: status.freeze.is_some_and(|freeze| freeze.frozen),
            catching_up: !status.catching_up.is_empty(),
            certificate_days: status.certificate_days,
            free_bytes: status.free_bytes,
        });
        Self {
            index: wire.index,
            node_id: Hex(wire.node_id),
            connected: wire.connected,
            drained: wire.drained,
            behind: wire.behind,
            status,
        }
    }
}

#[skip_serializing_none]
#[derive(Serialize, ToSchema)]
struct NodePage {
    items: Vec<Node>,
    /// Left out on the last page.
    next_cursor: Option<String>,
}

/// The new drain state of a node. A drained node is not selected for signing.
#[derive(Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
struct Drain {
    drained: bool,
}

async fn cluster(call: Call) -> Result<Cluster, Problem> {
    let wire = call.calls.cluster();
    let waiting = call.calls.waiting_changes(None).await;
    let blocked = call.calls.blocked_wallets();
    Ok(Cluster {
        cluster_id: wire.cluster_id,
        threshold: wire.threshold,
        software: wire.software,
        clock_ms: wire.clock_ms,
        clock_fault: wire.clock.and_then(|clock| present(clock.fault)),
        freeze: wire.freeze.unwrap_or_default().into(),
        policy: PolicyState::of(wire.policy),
        suspended: each(wire.suspended),
        convicted: wire.convicted,
        stopped: wire.stopped.into_iter().map(|set| set.signers).collect(),
        waiting_complete: waiting.omitted == 0 && !waiting.store_unavailable,
        waiting: each(waiting.changes),
        blocked_wallets: present(blocked).map(each),
    })
}

async fn nodes(call: Call) -> Result<NodePage, Problem> {
    let first = call.cursor(|bytes| bytes.try_into().ok().map(u32::from_be_bytes))?;
    let mut nodes = call.calls.cluster().nodes.into_iter().filter(|node| Some(node.index) >= first);
    Ok(NodePage {
        items: nodes.by_ref().take(call.page_length()?).map(Node::from).collect(),
        next_cursor: nodes.next().map(|next| hex::encode(next.index.to_be_bytes())),
    })
}

async fn drain(call: Call, body: Drain) -> Result<Node, Problem> {
    let calls = call.calls.operator()?;
    let index = call.number(&INDEX)?.unwrap_or_default();
    Ok(calls.drain_node(index, body.drained).await?.into())
}

async fn freeze(call: Call, body: SignedStatements) -> Result<FreezeState, Problem> {
    let outcome = call.calls.freeze(Hex::bytes(body.statements)).await;
    let (state, lacking) = outcome.map_err(Problem::about("statements"))?;
    Ok(FreezeState { lacking: present(lacking), ..state.into() })
}

async fn unfreeze(call: Call, body: SignedStatements) -> Result<FreezeState, Problem> {
    let state = call.calls.unfreeze(Hex::bytes(body.statements)).await;
    Ok(state.map_err(Problem::about("statements"))?.into())
}

async fn suspend(call: Call, body: SignedStatements) -> Result<Suspensions, Problem> {
    let outcome = call.calls.suspend(Hex::bytes(body.statements)).await;
    let (all, lacking) = outcome.map_err(Problem::about("statements"))?;
    Ok(Suspensions { suspended: each(all), lacking: present(lacking) })
}
