//! The holder that a request is certified as, and the checks that it may have the request's key.
//!
//! Only the public key comes from a request. The CA's operator names or confirms the holder.

use quorate_policy::cluster::{ClusterFile, MAX_COORDINATORS, NodeEntry};
use quorate_tls::identity::{Leaf, Role, SpkiPin};

use super::{ClusterDir, check_name, now};
use crate::{
    Error, Result,
    enrollment::{Party, Request},
    layout::{HolderKind, coordinator_name},
};

/// The name, kind and role under which a key is certified.
#[derive(Clone, Debug)]
pub struct Grant {
    /// The holder's name in the CA's records.
    pub name: String,
    /// The kind of its record.
    pub kind: HolderKind,
    pub(super) role: Role,
}

impl Grant {
    pub(crate) fn node(index: u16) -> Self {
        Self { name: format!("node-{index}"), kind: HolderKind::Service, role: Role::Node(index) }
    }

    pub(crate) fn coordinator(number: u16) -> Self {
        Self { name: coordinator_name(number), kind: HolderKind::Service, role: Role::Coordinator }
    }

    /// Returns the node or coordinator of this name.
    pub fn service(name: &str, cluster: &ClusterFile) -> Result<Self> {
        let nodes = cluster.nodes.iter().map(|node| Self::node(node.index));
        let coordinators = (1..).take(MAX_COORDINATORS).map(Self::coordinator);
        nodes.chain(coordinators).find(|service| service.name == name).ok_or_else(|| {
            Error::invalid(format_args!("the cluster has no service {name}")).hint(
                "use node-1, node-2, …, coordinator or coordinator-2, …; `quorate node enroll --from` adds a node",
            )
        })
    }

    /// Returns an approver, a client or an operator.
    pub fn named(kind: HolderKind, name: &str) -> Result<Self> {
        check_name(name)?;
        Ok(Self::unchecked(kind, name))
    }

    /// Like [`Self::named`], for a holder that is only shown.
    pub(crate) fn unchecked(kind: HolderKind, name: &str) -> Self {
        let role = if kind == HolderKind::Operator { Role::Operator } else { Role::Client };
        Self { name: name.to_owned(), kind, role }
    }

    /// Returns the holder that a request claims to be, if the cluster file agrees.
    pub(super) fn claimed_by(request: &Request, cluster: &ClusterFile) -> Result<Option<Self>> {
        let name = request.name.as_str();
        let claimed = match &request.party {
            Party::Node { identity, .. } => {
                let node = cluster.nodes.iter().find(|node| node.identity == *identity);
                node.map(|node| Self::node(node.index))
            }
            Party::Coordinator { .. } => {
                let mut pins = cluster.coordinator.pins.iter().zip(1..);
                match pins.find(|(pinned, _)| *pinned == request.pin().as_bytes()) {
                    Some((_, number)) => Some(Self::service(&coordinator_name(number), cluster)?),
                    None => None,
                }
            }
            Party::Governor(_) | Party::Approver(_) => {
                Some(Self::named(HolderKind::Approver, name)?)
            }
            Party::Backend(_) => Some(Self::named(HolderKind::Client, name)?),
            Party::Operator => Some(Self::named(HolderKind::Operator, name)?),
            Party::Renewal(_) => None,
        };
        Ok(claimed.filter(|grant| grant.fits(request, cluster)))
    }

    /// Returns whether the request was written for this holder.
    pub(super) fn fits(&self, request: &Request, cluster: &ClusterFile) -> bool {
        let is_named = |kind| self.kind == kind && self.name == request.name.as_str();
        match (&request.party, self.role) {
            (&Party::Node { identity, exchange, .. }, Role::Node(index)) => {
                cluster.node(index) == Some(&NodeEntry { index, identity, exchange })
            }
            (Party::Node { .. }, _) => false,
            (Party::Coordinator { .. }, role) => role == Role::Coordinator,
            (Party::Governor(key), _) => {
                let mut governors = cluster.genesis.governors.iter();
                is_named(HolderKind::Approver)
                    && governors.any(|one| one.person.as_str() == self.name && one.key == *key)
            }
            (Party::Approver(_), _) => is_named(HolderKind::Approver),
            (Party::Backend(_), _) => is_named(HolderKind::Client),
            (Party::Operator, _) => is_named(HolderKind::Operator),
            (Party::Renewal(requested), role) => *requested == role,
        }
    }

    /// Checks that the holder may get a certificate for this key, and returns its valid
    /// certificates. The name must not belong to another kind of holder, and the key must be
    /// neither another holder's nor revoked.
    pub(super) fn check_key(&self, dir: &ClusterDir, pin: SpkiPin) -> Result<Vec<Leaf>> {
        let name = &self.name;
        let list = dir.revocations()?;
        // Every certificate that the CA knows, with its holder's name.
        let mut known = Vec::new();
        for holder in dir.local_holders() {
            if let Some(leaf) = dir.local_leaf(&holder)? {
                known.push((holder.name, leaf));
            }
        }
        for holder in dir.holders()? {
            if holder.name == *name {
                holder.check_kind(self.kind)?;
            }
            known.extend(holder.issued.into_iter().map(|leaf| (holder.name.clone(), leaf)));
        }

        let same_key: Vec<_> = known.iter().filter(|(_, leaf)| leaf.pin == pin).collect();
        if let Some((other, _)) = same_key.iter().find(|(who, _)| who != name) {
            return Err(Error::conflict(format_args!("this key belongs to {other}"))
                .hint("nothing was signed; every holder needs its own key and request"));
        }

        // A request never expires, so whoever stole a revoked key could send its request again.
        let newest = same_key.iter().map(|(_, leaf)| leaf).max_by_key(|leaf| leaf.not_before);
        if newest.is_some_and(|leaf| list.names(&leaf.serial)) {
            return Err(Error::conflict("the certificate for this key was revoked")
                .hint("nothing was signed; its holder must delete any tls.next.key and run `quorate cert request --new-key`"));
        }

        let now = now()?;
        known.retain(|(who, leaf)| {
            who == name && leaf.not_after >= now && !list.names(&leaf.serial)
        });
        Ok(known.into_iter().map(|(_, leaf)| leaf).collect())
    }
}
