//! Builds the reshare protocol's request from a signed plan, and converts sharings for the wire.
//!
//! Each party builds the request independently from the plan, its own key record and its own
//! cluster file. A request received over the wire is only compared with the result.
//!
//! A *sharing* is one generation of a key's shares. The *plan* is the key operation that approvers
//! signed. *Dealers* are the current holders that distribute the new shares. A node has a *number*
//! in the cluster file, and a *party index* in each key's committee. A sharing's *epoch* counts the
//! reshares before it, and its *package* is its public record. A *roster* lists nodes with their
//! indices and public keys.

#[cfg(not(quorate_node_only))]
mod draft;

use prost::bytes::Bytes;
use quorate_core::{
    Misuse,
    id::{Attempt, Epoch, NodeId, PartyIndex, RequestId, SharingId},
    identity::IdentityPublic,
    keys::PublicKeyPackage,
    reshare::{Proposal, Request},
    roster::{Member, Roster},
};
use quorate_policy::statement::pair_setups::PairSetups;
use quorate_policy::{
    cluster::ClusterFile,
    statement::{KeyRef, Plan, reshare::CommitteeMember},
};
use thiserror::Error;

#[cfg(not(quorate_node_only))]
pub use self::draft::Draft;
use super::{FieldError, array, present};
use crate::v1::{self, Failure, FailureCode};

/// The identity of a sharing, ordered by epoch and then attempt.
pub type SharingKey = (Epoch, Attempt, SharingId);

/// Returns the sharing of a public key package.
#[must_use]
pub const fn sharing_of(package: &PublicKeyPackage) -> SharingKey {
    (package.epoch(), package.attempt(), package.sharing())
}

/// Encodes a sharing.
#[must_use]
pub fn sharing_to_wire((epoch, attempt, id): SharingKey) -> v1::Sharing {
    v1::Sharing { epoch: epoch.0, attempt: attempt.0, id: Bytes::copy_from_slice(id.as_bytes()) }
}

/// Decodes a required sharing.
///
/// # Errors
/// [`FieldError`] with the field's name.
pub fn sharing(field: &'static str, wire: Option<&v1::Sharing>) -> Result<SharingKey, FieldError> {
    let wire = present(field, wire)?;
    let id = SharingId::from_bytes(array(field, &wire.id)?);
    Ok((Epoch(wire.epoch), Attempt(wire.attempt), id))
}

/// A mismatch between a key operation and the local record of the key.
#[derive(Clone, Debug, Error, PartialEq)]
pub enum PlanError {
    /// The attempt is outside the authorised range.
    #[error("attempt {attempt} is outside the authorised range {first} to {last}")]
    Attempt {
        /// The requested attempt.
        attempt: u32,
        /// The first one allowed.
        first: u32,
        /// The last one allowed.
        last: u32,
    },
    /// The committee or threshold differs from that of the active sharing.
    #[error("the operation's holders or threshold do not match the key")]
    Holders,
    /// The plan, key and cluster file do not give a valid reshare.
    #[error(transparent)]
    Impossible(#[from] Misuse),
    /// The key's name or scheme differs.
    #[error("the key's {0} does not match the operation")]
    Named(&'static str),
    /// The operation refers to a sharing that is not the active one.
    #[error("the operation is for the sharing of epoch {ordered}, but epoch {active} is active")]
    Overtaken {
        /// The epoch in the operation.
        ordered: u32,
        /// The locally active epoch.
        active: u32,
    },
    /// The node is missing from the cluster file, or has a different identity there.
    #[error("node {0} is missing from the cluster file or has a different identity")]
    Stranger(u16),
    /// The operation is for another key.
    #[error("the operation is for another key")]
    WrongKey,
}

impl From<PlanError> for Failure {
    fn from(error: PlanError) -> Self {
        let code = match error {
            PlanError::Overtaken { .. } => FailureCode::Stale,
            PlanError::Attempt { .. } => FailureCode::NotAuthorised,
            _ => FailureCode::Malformed,
        };
        Self::new(code, error.to_string())
            .hint("draft and sign a new operation for the key's current state")
    }
}

/// The error for a cluster file whose nodes do not form a valid roster.
#[derive(Clone, Debug, Error, PartialEq, Eq)]
#[error("invalid nodes in the cluster file: {0}")]
pub struct BadRoster(String);

/// Builds the roster of a cluster file, with node numbers as indices.
///
/// # Errors
/// [`BadRoster`] for the first invalid key.
pub fn roster_of(cluster: &ClusterFile) -> Result<Roster, BadRoster> {
    let refuse = |error: &dyn core::fmt::Display| BadRoster(error.to_string());
    let members = cluster.nodes.iter().map(|node| {
        Ok(Member {
            index: PartyIndex::new(node.index).map_err(|error| refuse(&error))?,
            identity: IdentityPublic::from_bytes(&node.identity).map_err(|error| refuse(&error))?,
            exchange: node.exchange,
        })
    });
    Roster::new(members.collect::<Result<Vec<_>, BadRoster>>()?).map_err(|error| refuse(&error))
}

/// The cluster's member with this number.
fn by_number(cluster: &Roster, number: u16) -> Result<&Member, PlanError> {
    PartyIndex::new(number)
        .ok()
        .and_then(|index| cluster.node_id(index))
        .and_then(|node| cluster.get(&node))
        .ok_or(PlanError::Stranger(number))
}

/// Returns a key's committee with its node numbers, ordered by party index.
///
/// # Errors
/// [`PlanError::Stranger`] with number 0 if a member is no longer in the cluster file.
pub fn seats(
    package: &PublicKeyPackage,
    cluster: &Roster,
) -> Result<Vec<CommitteeMember>, PlanError> {
    let member = |(index, node): (&PartyIndex, &NodeId)| {
        let number = cluster.index(node).ok_or(PlanError::Stranger(0))?;
        Ok(CommitteeMember { index: index.get(), node: number.get(), id: *node.as_bytes() })
    };
    package.nodes().iter().map(member).collect()
}

/// Returns the reference to a key that key operations use.
#[must_use]
pub fn key_ref(name: &str, package: &PublicKeyPackage) -> KeyRef {
    KeyRef {
        key: *package.key_id().as_bytes(),
        name: name.to_owned(),
        scheme: package.purpose().as_str().to_owned(),
        epoch: package.epoch().0,
        attempt: package.attempt().0,
        sharing: *package.sharing().as_bytes(),
    }
}

/// Checks that a key operation's reference matches the local record of the key.
///
/// # Errors
/// [`PlanError`].
pub fn check_key(ordered: &KeyRef, name: &str, active: &PublicKeyPackage) -> Result<(), PlanError> {
    let own = key_ref(name, active);
    if ordered.key != own.key {
        return Err(PlanError::WrongKey);
    }
    if (ordered.epoch, ordered.attempt, ordered.sharing) != (own.epoch, own.attempt, own.sharing) {
        return Err(PlanError::Overtaken { ordered: ordered.epoch, active: own.epoch });
    }
    if ordered.name != own.name {
        return Err(PlanError::Named("name"));
    }
    if ordered.scheme != own.scheme {
        return Err(PlanError::Named("scheme"));
    }
    Ok(())
}

/// Builds the protocol request for one key of a plan.
///
/// `name`, `active` and `cluster` must come from this party's own key record and cluster file.
///
/// # Errors
/// [`PlanError`] if the plan's key, sharing, committee or attempt does not match.
pub fn ordered(
    plan: &Plan,
    name: &str,
    active: &PublicKeyPackage,
    attempt: u32,
    cluster: &Roster,
) -> Result<Request, PlanError> {
    let id = active.key_id();
    let position = plan
        .keys
        .iter()
        .position(|planned| planned.key.key == *id.as_bytes())
        .ok_or(PlanError::WrongKey)?;
    let planned = plan.keys.get(position).ok_or(PlanError::WrongKey)?;

    check_key(&planned.key, name, active)?;
    if !(planned.first..=planned.last).contains(&attempt) {
        return Err(PlanError::Attempt { attempt, first: planned.first, last: planned.last });
    }
    if plan.holders != seats(active, cluster)? || plan.threshold != active.params().threshold() {
        return Err(PlanError::Holders);
    }

    let members = plan.members.iter().map(|planned| {
        let member = by_number(cluster, planned.node)?;
        if member.identity.node_id().as_bytes() != &planned.id {
            return Err(PlanError::Stranger(planned.node));
        }
        Ok(Member { index: PartyIndex::new(planned.index)?, ..*member })
    });
    let roster = Roster::new(members.collect::<Result<Vec<_>, PlanError>>()?)?;
    let dealers =
        plan.dealers.iter().map(|number| by_number(cluster, *number).map(|member| member.identity));

    Ok(Request::new(Proposal {
        active: active.clone(),
        dealers: dealers.collect::<Result<_, _>>()?,
        roster,
        threshold: plan.new_threshold,
        attempt: Attempt(attempt),
        // Only the plan's first key renews the pair setups.
        fresh_pairs: plan.pair_setups != PairSetups::Kept && position == 0,
        request_id: RequestId::from_bytes(plan.request),
    })?)
}

/// Builds the scheduled refresh that the policy's interval permits: same nodes, indices and
/// threshold. The dealers, attempt, proofs of possession and request id are taken from `sent`. A
/// party accepts `sent` only if it equals the result.
///
/// # Errors
/// [`PlanError`].
pub fn standing(
    sent: &Request,
    active: &PublicKeyPackage,
    cluster: &Roster,
) -> Result<Request, PlanError> {
    let dealers: Vec<NodeId> = sent.dealers().into_iter().collect();
    let request =
        refresh(active, &dealers, sent.attempt(), sent.fresh_pairs(), sent.request_id(), cluster)?;
    Ok(if sent.has_possession_proofs() { request.with_possession_proofs() } else { request })
}

/// Builds a refresh: new shares for the same nodes and threshold.
///
/// # Errors
/// [`PlanError`].
pub fn refresh(
    active: &PublicKeyPackage,
    dealers: &[NodeId],
    attempt: Attempt,
    fresh_pairs: bool,
    request_id: RequestId,
    cluster: &Roster,
) -> Result<Request, PlanError> {
    let member = |node: &NodeId| cluster.get(node).ok_or(PlanError::Stranger(0));
    let members =
        active.nodes().iter().map(|(index, node)| Ok(Member { index: *index, ..*member(node)? }));
    let roster = Roster::new(members.collect::<Result<Vec<_>, PlanError>>()?)?;
    let dealers = dealers.iter().map(|node| Ok(member(node)?.identity));

    Ok(Request::new(Proposal {
        active: active.clone(),
        dealers: dealers.collect::<Result<_, PlanError>>()?,
        roster,
        threshold: active.params().threshold(),
        attempt,
        fresh_pairs,
        request_id,
    })?)
}
