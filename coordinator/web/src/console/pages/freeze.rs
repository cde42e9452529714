//! The page for freezing, unfreezing and suspending a credential.

use std::sync::Arc;

use askama::Template;
use quorate_coordinator_engine::clock;
use quorate_policy::{document::Document, statement::MACHINE_CREDENTIAL};
use quorate_proto::{convert::waiting::WaitingChange, v1};

use crate::console::{
    display::{self, Time},
    proposals,
    quorum::{self, Quorum},
    run_blocking,
    text::Text,
    visit::{Outcome, Visit},
};

/// The time that a connected node may take to report a new stop in its status.
const REPORT_MS: u64 = 10_000;

#[derive(Template)]
#[template(path = "freeze.html")]
struct Page {
    t: Text,
    state: v1::FreezeState,
    unconfirmed: Option<String>,
    lifting: Option<Quorum>,
    may_freeze: bool,
    suspended: bool,
    groups: String,
    clause: String,
    has_safe_meanings: bool,
    people: Vec<String>,
    credentials: Vec<String>,
    vetoes: Vec<Veto>,
}

/// A pending change that was signed with a suspended credential.
pub(in crate::console) struct Veto {
    pub(in crate::console) warning: String,
    pub(in crate::console) effective: Time,
    pub(in crate::console) target: VetoTarget,
    /// Whether this person can begin the veto.
    pub(in crate::console) is_allowed: bool,
}

pub(in crate::console) enum VetoTarget {
    Addition { list: String, record: String },
    Loosening { pending: String },
    Unfreeze,
}

impl Veto {
    /// Returns a value that is unique among the vetoes of a page.
    pub(in crate::console) fn id(&self) -> &str {
        match &self.target {
            VetoTarget::Addition { record, .. } => record,
            VetoTarget::Loosening { .. } => "loosening",
            VetoTarget::Unfreeze => "unfreeze",
        }
    }
}

/// Lists the waiting additions by holders of a suspended credential. The address book records who
/// signed, but not with which credential.
fn addition_vetoes(visit: &Visit, suspended: &[v1::Suspended]) -> Vec<Veto> {
    let t = visit.guest.t;
    let mut vetoes = Vec::new();
    for waiting in visit.calls.waiting_address_additions() {
        let mut signers = Vec::from_iter(waiting.signers.iter().map(|person| person.as_str()));
        signers.retain(|person| suspended.iter().any(|suspension| suspension.person == *person));
        if signers.is_empty() {
            continue;
        }

        let list = &waiting.addition.header.list;
        let count = waiting.addition.entries.len();
        vetoes.push(Veto {
            warning: t.fill("suspend.signed_addition", &[list, &count, &t.list(signers)]),
            effective: Time::until(waiting.effective_ms),
            target: VetoTarget::Addition {
                list: list.to_string(),
                record: waiting.record.to_string(),
            },
            is_allowed: visit.may_remove(list),
        });
    }
    vetoes
}

/// Lists the waiting changes that a suspended credential has signed.
pub(in crate::console) fn vetoes(visit: &Visit) -> Vec<Veto> {
    let suspended = visit.calls.suspended();
    if suspended.is_empty() {
        return Vec::new();
    }

    let changes = visit.calls.pending_changes();
    let vetoes = changes.iter().filter_map(|change| change_veto(visit, change, &suspended));
    vetoes.chain(addition_vetoes(visit, &suspended)).collect()
}

/// Returns the veto of a loosening or an unfreeze, if a suspended credential has signed it.
fn change_veto(visit: &Visit, change: &WaitingChange, suspended: &[v1::Suspended]) -> Option<Veto> {
    let t = visit.guest.t;
    let mut signers = Vec::new();
    for v1::Suspended { person, credential, .. } in suspended {
        if change.is_signed_by(person, credential) == Some(true) {
            signers.push(format!("{person}/{credential}"));
        }
    }
    if signers.is_empty() {
        return None;
    }

    let effective = Time::until(change.effective_ms);
    Some(match change.version {
        Some(version) => Veto {
            warning: t.fill("suspend.signed_loosening", &[&version, &t.list(signers)]),
            effective,
            target: VetoTarget::Loosening {
                pending: proposals::pending_hash(visit).unwrap_or_default(),
            },
            is_allowed: visit.may_withdraw(),
        },
        None => Veto {
            warning: t.one("suspend.signed_unfreeze", t.list(signers)),
            effective,
            target: VetoTarget::Unfreeze,
            is_allowed: visit.may_freeze(),
        },
    })
}

/// Returns the active credentials, as `holder/credential`.
fn credentials(document: &Document) -> Vec<String> {
    let people = document
        .people()
        .values()
        .flat_map(|person| person.credentials.keys().map(|id| (person.id.as_str(), id.as_str())));
    let machines = document.machines().keys().map(|id| (id.as_str(), MACHINE_CREDENTIAL));
    let active =
        people.chain(machines).filter(|(holder, id)| document.credential(holder, id).is_some());
    let defenders = document.active_defenders();
    active
        .chain(defenders.map(|id| (id, MACHINE_CREDENTIAL)))
        .map(|(holder, id)| format!("{holder}/{id}"))
        .collect()
}

/// Names the nodes that are not known to have a stop, if they are enough to sign.
pub(in crate::console) fn unconfirmed_nodes(
    visit: &Visit,
    since_ms: u64,
    has_stop: impl Fn(&v1::NodeStatus) -> bool,
) -> Option<String> {
    let cluster = visit.calls.cluster();
    let is_new = clock::now_ms().saturating_sub(since_ms) < REPORT_MS;
    let confirms = |status: &v1::NodeStatus| is_new || has_stop(status);
    let others = cluster.nodes.iter().filter(|node| !node.status.as_ref().is_some_and(confirms));
    let others = Vec::from_iter(others.map(|node| node.index));
    if others.len() < usize::from(visit.api().cluster_file().threshold) {
        return None;
    }
    Some(display::nodes(visit.guest.t, others))
}

fn is_frozen(status: &v1::NodeStatus) -> bool {
    status.freeze.as_ref().is_some_and(|freeze| freeze.frozen)
}

pub(in crate::console) async fn show(visit: Arc<Visit>) -> Outcome {
    let asking = Arc::clone(&visit);
    let vetoes = run_blocking(move || vetoes(&asking)).await?;
    let t = visit.guest.t;
    let authority = visit.document().authority();
    let state = visit.calls.freeze_state();
    let quorums = quorum::open(&visit).await?;
    let page = Page {
        t,
        unconfirmed: unconfirmed_nodes(&visit, state.since_ms, is_frozen),
        state,
        lifting: quorums.into_iter().find(|quorum| quorum.collection.proposal().is_none()),
        suspended: visit.me.suspended,
        may_freeze: visit.may_freeze(),
        vetoes,
        people: visit.document().people().keys().map(ToString::to_string).collect(),
        credentials: credentials(visit.document()),
        groups: t.list(&authority.freeze),
        clause: display::clause(t, &authority.unfreeze),
        has_safe_meanings: visit.document().has_safe_meanings(),
    };
    visit.show("", t.say("frame.freeze"), &page).await
}
