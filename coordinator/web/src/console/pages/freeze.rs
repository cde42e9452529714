//! The page for freezing, unfreezing and suspending a credential.

use std::sync::Arc;

use askama::Template;
use quorate_policy::{document::Document, statement::MACHINE_CREDENTIAL};
use quorate_proto::{convert::waiting::WaitingChange, v1};

use super::{addresses::may_remove, policy::may_withdraw};
use crate::console::{
    display::{self, Time},
    quorum::{self, Quorum},
    run_blocking,
    text::Text,
    visit::{Outcome, Visit},
};

#[derive(Template)]
#[template(path = "freeze.html")]
struct Page {
    t: Text,
    state: v1::FreezeState,
    lifting: Option<Quorum>,
    may_freeze: bool,
    suspended: bool,
    groups: String,
    clause: String,
    has_safe_meanings: bool,
    credentials: Vec<String>,
    vetoes: Vec<Veto>,
}

/// A pending change that was signed with a suspended credential.
pub(super) struct Veto {
    pub(super) warning: String,
    pub(super) effective: Time,
    pub(super) target: VetoTarget,
    /// Whether this person can begin the veto.
    pub(super) is_allowed: bool,
}

pub(super) enum VetoTarget {
    Addition { list: String, record: String },
    Loosening,
    Unfreeze,
}

impl Veto {
    /// Returns a value that is unique among the vetoes of a page.
    pub(super) fn id(&self) -> &str {
        match &self.target {
            VetoTarget::Addition { record, .. } => record,
            VetoTarget::Loosening => "loosening",
            VetoTarget::Unfreeze => "unfreeze",
        }
    }
}

/// Lists the waiting additions by holders of a suspended credential. The address book records who
/// signed, but not with which credential.
fn addition_vetoes(visit: &Visit, suspended: &[v1::Suspended]) -> Vec<Veto> {
    let t = visit.guest.t;
    let additions = visit.calls.waiting_address_additions().into_iter();
    let vetoes = additions.filter_map(|it| {
        let signers = it.signers.iter().map(|person| person.as_str());
        let signers: Vec<&str> =
            signers.filter(|person| suspended.iter().any(|one| one.person == *person)).collect();
        let names = (!signers.is_empty()).then(|| t.list(&signers))?;
        let (list, count) = (&it.addition.header.list, it.addition.entries.len());
        Some(Veto {
            warning: t.fill("suspend.signed_addition", &[list, &count, &names]),
            effective: Time::until(it.effective_ms),
            target: VetoTarget::Addition { list: list.to_string(), record: it.record.to_string() },
            is_allowed: may_remove(visit, list),
        })
    });
    vetoes.collect()
}

fn may_freeze(visit: &Visit) -> bool {
    let groups = &visit.document().authority().freeze;
    !visit.me.suspended && groups.iter().any(|group| visit.is_in(group))
}

pub(super) fn vetoes(visit: &Visit) -> Vec<Veto> {
    let (t, suspended) = (visit.guest.t, visit.calls.suspended());
    if suspended.is_empty() {
        return Vec::new();
    }

    let veto = |change: WaitingChange| {
        let signed =
            |one: &&v1::Suspended| change.is_signed_by(&one.person, &one.credential) == Some(true);
        let signers = suspended.iter().filter(signed);
        let signers: Vec<String> =
            signers.map(|one| format!("{}/{}", one.person, one.credential)).collect();
        let names = (!signers.is_empty()).then(|| t.list(&signers))?;

        let (warning, is_allowed) = match change.version {
            Some(version) => {
                (t.fill("suspend.signed_loosening", &[&version, &names]), may_withdraw(visit))
            }
            None => (t.one("suspend.signed_unfreeze", names), may_freeze(visit)),
        };
        Some(Veto {
            warning,
            effective: Time::until(change.effective_ms),
            target: change.version.map_or(VetoTarget::Unfreeze, |_| VetoTarget::Loosening),
            is_allowed,
        })
    };

    let changes = visit.calls.pending_changes().into_iter().filter_map(veto);
    changes.chain(addition_vetoes(visit, &suspended)).collect()
}

/// Returns the active credentials, as `holder/credential`.
fn credentials(document: &Document) -> Vec<String> {
    let people = document
        .people()
        .values()
        .flat_map(|person| person.credentials.keys().map(|id| (person.id.as_str(), id.as_str())));
    let machines = document.machines().keys().map(|id| (id.as_str(), MACHINE_CREDENTIAL));
    let counting =
        people.chain(machines).filter(|(holder, id)| document.credential(holder, id).is_some());
    let defenders = document.active_defenders();
    counting
        .chain(defenders.map(|id| (id, MACHINE_CREDENTIAL)))
        .map(|(holder, id)| format!("{holder}/{id}"))
        .collect()
}

pub(in crate::console) async fn show(visit: Arc<Visit>) -> Outcome {
    let asking = Arc::clone(&visit);
    let vetoes = run_blocking(move || vetoes(&asking)).await?;
    let (t, authority) = (visit.guest.t, visit.document().authority());
    let page = Page {
        t,
        state: visit.calls.freeze_state(),
        lifting: quorum::lifting(&visit).await?,
        suspended: visit.me.suspended,
        may_freeze: may_freeze(&visit),
        vetoes,
        credentials: credentials(visit.document()),
        groups: t.list(&authority.freeze),
        clause: display::clause(t, &authority.unfreeze),
        has_safe_meanings: visit.document().has_safe_meanings(),
    };
    visit.show("", t.say("frame.freeze"), &page).await
}
