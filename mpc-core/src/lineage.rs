//! One node's history of the sharings of a key, and the rules for activating a sharing and erasing
//! old shares.
//!
//! A pure state machine without secrets: a node stores it whole, and changes it in the same durable
//! write as the shares it describes. (Specification, 9.2.)
//!
//! * A sharing is valid once certified, and the highest certified one is active. Certificates
//!   only ever move a node upward.
//! * A node signs at most one sharing for an epoch and attempt, and none for an epoch of which it
//!   holds a certificate.
//! * A share is erased only for a higher certificate that descends from it, or that this node has
//!   signed: `Activation::erase` lists those. Other superseded shares are
//!   [retained](Lineage::retained), and the caller alerts an operator.
//! * The identity keys of former holders can forge a certificate without proofs of possession.
//!   Unless this node has signed it, such a certificate must leave the chain at most one epoch
//!   below the active sharing, and is refused once this node has signed or activated a reshare with
//!   proofs.
//!
//! A *sharing* is one set of shares of a key. Every reshare creates another, in the next *epoch*.
//!
//! A reshare may take several *attempts*. *Higher* and *lower* compare sharings by epoch, and
//! then by attempt. A *certificate* holds the signatures of all participants of a reshare;
//! its `request().active()` is the parent sharing. The *chain* of certificates leads from the first
//! sharing (`base`) to the active one, and *side branches* are certified sharings off it. *Proofs
//! of possession* show that the new members know their shares.

mod encoding;
mod recovery;
mod refusal;
#[cfg(not(quorate_node_only))]
pub(crate) mod tip;

use std::collections::{BTreeMap, BTreeSet};

pub use self::refusal::LineageRefusal;
use crate::id::{Attempt, Epoch, KeyId, NodeId, SharingId};
use crate::keys::PublicKeyPackage;
use crate::reshare::{Certificate, Request};
pub use crate::sharing::Sharing;
use crate::sharing::key_id;

/// Maximum number of side-branch certificates kept. Each is for another attempt that all its
/// members and dealers have signed.
const MAX_SIDE_CERTIFICATES: usize = 32;

/// The effect of a certificate on the lineage.
#[doc(hidden)]
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Learned {
    /// No change: the certificate is already known.
    Known,
    /// No change: a higher sharing is active. Send its certificate to the sender.
    Behind,
    /// The active sharing stays, but this lower one is recorded because others may have continued
    /// from it. Store the lineage, and send the active certificate to the sender.
    Noted,
    /// The sharing that it certifies is active from now on.
    Activated(Activation),
}

/// A change of the active sharing. Apply it only after the new lineage is durable.
#[doc(hidden)]
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Activation {
    /// The sharing that is active now.
    pub now: Sharing,
    /// The sharings whose shares are to be erased here. Erase no others: see [`Lineage::retained`].
    pub erase: Vec<Sharing>,
    /// Whether this node is a member of the new committee.
    pub member: bool,
    /// Whether it is a member and does not have its share: it must not sign, and has to be
    /// replaced.
    pub share_lost: bool,
}

/// The sharings of one key at one node. Valid by construction: every certificate continues the
/// sharing before it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Lineage {
    base: PublicKeyPackage,
    /// From the first sharing to the active one.
    chain: Vec<Certificate>,
    /// Side branches: certified sharings below the active one that are not on the chain, lowest
    /// first.
    side_branches: BTreeMap<Sharing, Certificate>,
    active: PublicKeyPackage,
    /// All sharings on the chain.
    history: BTreeSet<Sharing>,
    /// Sharings, certified or not, that this node has a share of.
    held: BTreeSet<Sharing>,
    /// The sharing that this node has signed for each epoch and attempt.
    signed: BTreeMap<(Epoch, Attempt), SharingId>,
    /// Set at the latest when this node signs or activates a reshare with proofs of possession.
    proofs_required: bool,
}

/// The certificates that lead from the first sharing to another one.
struct CertificatePath {
    /// The number of them that are on the chain.
    on_chain: usize,
    /// The side-branch certificates that follow, lowest first.
    side_branches: Vec<Sharing>,
}

impl Lineage {
    /// The lineage of a new key. `holds` says whether this node has a share of it.
    #[doc(hidden)]
    #[must_use]
    pub fn new(base: PublicKeyPackage, holds: bool) -> Self {
        let origin = Sharing::of(&base);
        Self {
            active: base.clone(),
            base,
            chain: Vec::new(),
            side_branches: BTreeMap::new(),
            history: BTreeSet::from([origin]),
            held: if holds { BTreeSet::from([origin]) } else { BTreeSet::new() },
            signed: BTreeMap::new(),
            proofs_required: false,
        }
    }

    /// Builds the lineage of an existing key at a node that is about to become a member. The chain
    /// proves that the history is unbroken; this node's operators must confirm that the key is the
    /// intended one.
    ///
    /// # Errors
    /// [`LineageRefusal::NoOrigin`], or as [`Self::learn`].
    #[doc(hidden)]
    pub fn adopt(
        base: PublicKeyPackage,
        chain: impl IntoIterator<Item = Certificate>,
        me: &NodeId,
    ) -> Result<Self, LineageRefusal> {
        let origin = Sharing::of(&base);
        if origin.epoch_and_attempt() != (Epoch(0), Attempt(0))
            || base.key_id() != key_id(origin.id.as_bytes())
        {
            return Err(LineageRefusal::NoOrigin);
        }

        let mut lineage = Self::new(base, false);
        for certificate in chain {
            lineage.learn(certificate, me)?;
        }
        Ok(lineage)
    }

    /// The key.
    #[must_use]
    pub const fn key_id(&self) -> KeyId {
        self.base.key_id()
    }

    /// The record of the first sharing.
    #[doc(hidden)]
    #[must_use]
    pub const fn base(&self) -> &PublicKeyPackage {
        &self.base
    }

    /// The certificates from the first sharing to the active one, which a lagging node or a new
    /// member needs.
    #[doc(hidden)]
    #[must_use]
    pub fn chain(&self) -> &[Certificate] {
        &self.chain
    }

    /// The certificate of a sharing on the chain or on a side branch.
    #[doc(hidden)]
    #[must_use]
    pub fn certificate_of(&self, sharing: &Sharing) -> Option<&Certificate> {
        let mut chain = self.chain.iter();
        chain
            .find(|certificate| certificate.sharing() == *sharing)
            .or_else(|| self.side_branches.get(sharing))
    }

    /// The active sharing: the only one that may be used.
    #[must_use]
    pub const fn active(&self) -> &PublicKeyPackage {
        &self.active
    }

    /// The identifier of the active sharing.
    #[must_use]
    pub const fn sharing(&self) -> Sharing {
        Sharing::of(&self.active)
    }

    /// Whether this node has a share of the active sharing. If not, it never signs.
    #[doc(hidden)]
    #[must_use]
    pub fn holds_active(&self) -> bool {
        self.held.contains(&self.sharing())
    }

    /// All sharings, certified or not, that this node has a share of.
    #[must_use]
    pub const fn held(&self) -> &BTreeSet<Sharing> {
        &self.held
    }

    /// Shares that are superseded but must not be erased, lowest first: the active sharing does not
    /// descend from them, and this node has not signed it. If its certificate is forged, they are
    /// all that is left of the key. They are erased when this node signs a later reshare.
    #[must_use]
    pub fn retained(&self) -> Vec<Sharing> {
        let active = self.sharing();
        let is_retained = |held: &Sharing| {
            *held != active && held.epoch_and_attempt() <= active.epoch_and_attempt()
        };
        self.held.iter().copied().filter(is_retained).collect()
    }

    /// Whether this node refuses requests and certificates without
    /// [proofs of possession](Request::with_possession_proofs).
    #[doc(hidden)]
    #[must_use]
    pub const fn requires_possession_proofs(&self) -> bool {
        self.proofs_required
    }

    /// Requires proofs of possession from the start, for a key that is never reshared without them.
    #[cfg(not(quorate_node_only))]
    #[must_use]
    pub(crate) const fn requiring_proofs(mut self) -> Self {
        self.proofs_required = true;
        self
    }

    /// Checks whether this node may join a reshare. Call it before the session starts;
    /// [`Self::prepare`] checks again before signing.
    ///
    /// # Errors
    /// A [`LineageRefusal`], whose documentation gives the remedy.
    #[doc(hidden)]
    pub fn admit(&self, request: &Request, me: &NodeId) -> Result<(), LineageRefusal> {
        let active = self.sharing();
        if request.key_id() != self.key_id() {
            return Err(LineageRefusal::OtherKey);
        }
        if *request.active() != self.active {
            let known = self.history.contains(&Sharing::of(request.active()));
            return Err(if known {
                LineageRefusal::Passed { certified: active }
            } else {
                LineageRefusal::Gap { active }
            });
        }
        if self.proofs_required && !request.has_possession_proofs() {
            return Err(LineageRefusal::Unproven { active });
        }

        // A node signs the attempts of an epoch in ascending order (specification, 9.2, rule 1).
        let epoch = request.epoch();
        let asked = request.attempt();
        let mut used = self.signed.range((epoch, asked)..=(epoch, Attempt(u32::MAX)));
        if let Some((&(epoch, attempt), _)) = used.next_back() {
            return Err(LineageRefusal::AttemptUsed { epoch, attempt });
        }
        // The encoding counts both in 16 bits.
        if self.signed.len().max(self.held.len()) >= usize::from(u16::MAX) {
            return Err(LineageRefusal::TooManyAttempts);
        }

        if request.is_dealer(me) && !self.holds_active() {
            return Err(LineageRefusal::ShareLost { active });
        }
        Ok(())
    }

    /// Records that this node is about to sign `sharing`, and whether it holds a share of it. Store
    /// the lineage together with the share, before the signature is sent.
    ///
    /// # Errors
    /// As [`Self::admit`]; [`LineageRefusal::OtherKey`] also for a sharing that the request is
    /// not about.
    #[doc(hidden)]
    pub fn prepare(
        &mut self,
        sharing: Sharing,
        request: &Request,
        me: &NodeId,
        holds: bool,
    ) -> Result<(), LineageRefusal> {
        if sharing.epoch_and_attempt() != (request.epoch(), request.attempt()) {
            return Err(LineageRefusal::OtherKey);
        }

        self.admit(request, me)?;
        self.signed.insert(sharing.epoch_and_attempt(), sharing.id);
        self.proofs_required |= request.has_possession_proofs();
        if holds {
            self.held.insert(sharing);
        }
        Ok(())
    }

    /// Applies a certificate from any source. To bring a node over from another branch, supply the
    /// chain from its lowest certificate.
    ///
    /// # Errors
    /// [`LineageRefusal::OtherKey`], [`LineageRefusal::Gap`], [`LineageRefusal::Unproven`],
    /// [`LineageRefusal::Fork`] or [`LineageRefusal::Conflict`].
    #[doc(hidden)]
    pub fn learn(
        &mut self,
        certificate: Certificate,
        me: &NodeId,
    ) -> Result<Learned, LineageRefusal> {
        self.accept(certificate, me, false)
    }

    /// Takes a certificate that [`Self::learn`] accepted earlier, for callers that store
    /// certificates instead of the lineage and replay them lowest first. In that order `learn`
    /// may refuse a change of branch that it allowed at the time. Not for participants: they must
    /// store what they have signed.
    ///
    /// # Errors
    /// As [`Self::learn`], but never [`LineageRefusal::Fork`].
    #[doc(hidden)]
    pub fn replay(
        &mut self,
        certificate: Certificate,
        me: &NodeId,
    ) -> Result<Learned, LineageRefusal> {
        let learned = self.accept(certificate, me, true);
        // A sharing with proofs that the replay only passes through was never active.
        self.proofs_required = self.chain.last().is_some_and(has_proofs);
        learned
    }

    /// Applies a certificate. `is_trusted` means that the caller has accepted it before.
    fn accept(
        &mut self,
        certificate: Certificate,
        me: &NodeId,
        is_trusted: bool,
    ) -> Result<Learned, LineageRefusal> {
        let received = certificate.sharing();
        let active = self.sharing();
        if certificate.request().key_id() != self.key_id() {
            return Err(LineageRefusal::OtherKey);
        }
        if self.history.contains(&received) || self.side_branches.contains_key(&received) {
            return Ok(Learned::Known);
        }

        // Identity keys alone can forge a certificate, but not its proofs (specification, 9.2).
        let is_signed = self.signed.get(&received.epoch_and_attempt()) == Some(&received.id);
        let is_genuine = is_trusted || is_signed || has_proofs(&certificate);
        let is_old = received.epoch.0.saturating_add(1) < active.epoch.0;
        if is_old && !is_genuine {
            return Ok(Learned::Behind);
        }

        // The parent must be known, because anyone can certify a successor of an invented record.
        let Some(path) = self.path_to(certificate.request().active()) else {
            return if received.epoch_and_attempt() < active.epoch_and_attempt() {
                Ok(Learned::Behind)
            } else {
                Err(LineageRefusal::Gap { active })
            };
        };

        // A sharing with proofs never has a successor without them (specification, 9.2, rule 4).
        let parent = self.certificate_of(&Sharing::of(certificate.request().active()));
        let is_downgrade = parent.is_some_and(has_proofs) && !has_proofs(&certificate);
        if is_downgrade || (self.proofs_required && !is_genuine) {
            return Err(LineageRefusal::Unproven { active });
        }

        let mut known = self.history.iter().chain(self.side_branches.keys());
        if let Some(&rival) =
            known.find(|sharing| sharing.epoch_and_attempt() == received.epoch_and_attempt())
        {
            // A conflict more than one epoch back is ignored. Otherwise a withheld certificate
            // could stop the key at any later time.
            return if is_old {
                Ok(Learned::Behind)
            } else {
                Err(LineageRefusal::Conflict { one: rival, other: received })
            };
        }

        // A certificate that may be forged must not undo more than one epoch. The chain has one
        // certificate for each epoch.
        let is_deep_fork = self.chain.len().saturating_sub(path.on_chain) > 1;
        if is_deep_fork && !is_genuine && received.epoch >= active.epoch {
            return if received.epoch_and_attempt() < active.epoch_and_attempt() {
                Ok(Learned::Behind)
            } else {
                Err(LineageRefusal::Fork { active })
            };
        }

        if received.epoch_and_attempt() < active.epoch_and_attempt() {
            self.side_branches.insert(received, certificate);
            self.limit_side_branches(&[&path.side_branches[..], &[received]].concat());
            return Ok(Learned::Noted);
        }

        let member = certificate.request().is_member(me);
        self.activate(&path, certificate);
        let erase = self.release_shares(is_signed);
        Ok(Learned::Activated(Activation {
            now: received,
            erase,
            member,
            share_lost: member && !self.held.contains(&received),
        }))
    }

    /// Releases the shares that the active sharing replaces. A node signs only after checking that
    /// the dealers know the key, so a certificate that it `has_signed` replaces all lower ones.
    fn release_shares(&mut self, has_signed: bool) -> Vec<Sharing> {
        let now = self.sharing().epoch_and_attempt();
        let is_replaced = |held: &Sharing| {
            held.epoch_and_attempt() < now && (has_signed || self.history.contains(held))
        };
        let erase: Vec<Sharing> = self.held.iter().copied().filter(is_replaced).collect();
        self.held.retain(|held| !erase.contains(held));
        // Signed attempts are forgotten only if the certificate is genuine and no share is
        // retained. If an operator returns to a lower sharing (`resume`), they must count as used.
        let is_genuine = has_signed || self.chain.last().is_some_and(has_proofs);
        if is_genuine && self.retained().is_empty() {
            self.signed.retain(|signed, _| *signed > now);
        }
        erase
    }

    /// Finds a sharing on the chain or a side branch. `None` unless exactly this record and all its
    /// ancestors are known.
    fn path_to(&self, package: &PublicKeyPackage) -> Option<CertificatePath> {
        let mut package = package;
        let mut side_branches = Vec::new();
        // Each step goes down one epoch.
        while let Some(certificate) = self.side_branches.get(&Sharing::of(package)) {
            if !certificate.verify_new(package) {
                return None;
            }
            side_branches.push(certificate.sharing());
            package = certificate.request().active();
        }
        side_branches.reverse();
        let on_chain = self.position_on_chain(package)?;
        Some(CertificatePath { on_chain, side_branches })
    }

    /// Returns the number of chain certificates that lead to this sharing, or `None` unless
    /// `package` equals the stored record.
    fn position_on_chain(&self, package: &PublicKeyPackage) -> Option<usize> {
        let sharing = Sharing::of(package);
        if sharing == Sharing::of(&self.base) {
            return (*package == self.base).then_some(0);
        }
        let mut chain = (1_usize..).zip(&self.chain);
        let (length, certificate) =
            chain.find(|(_, certificate)| certificate.sharing() == sharing)?;
        certificate.verify_new(package).then_some(length)
    }

    /// Makes the sharing of `certificate` the active one. `path` leads to its parent.
    fn activate(&mut self, path: &CertificatePath, certificate: Certificate) {
        self.proofs_required |= has_proofs(&certificate);
        self.follow(path);
        self.chain.push(certificate);
        self.recompute_from_chain();
    }

    /// Makes `path` the chain. Certificates that leave the chain are kept as side branches.
    fn follow(&mut self, path: &CertificatePath) {
        let left = self.chain.drain(path.on_chain..);
        self.side_branches.extend(left.map(|left| (left.sharing(), left)));
        let joining = path.side_branches.iter();
        let joining = joining.filter_map(|sharing| self.side_branches.remove(sharing));
        self.chain.extend(joining);
    }

    /// Recomputes the active sharing and the history from the chain, and prunes side branches.
    fn recompute_from_chain(&mut self) {
        let last = self.chain.last();
        self.active = last.map_or(&self.base, Certificate::package).clone();
        self.history = self.chain.iter().map(Certificate::sharing).collect();
        self.history.insert(Sharing::of(&self.base));

        // Keep recent and held side branches, with their ancestors: others may have continued from
        // a recent one, and an operator may resume a held one.
        let oldest_epoch = self.active.epoch().0.saturating_sub(1);
        let mut needed = self.held.clone();
        for (sharing, certificate) in self.side_branches.iter().rev() {
            if sharing.epoch.0 >= oldest_epoch || needed.contains(sharing) {
                needed.extend([*sharing, Sharing::of(certificate.request().active())]);
            }
        }
        self.side_branches.retain(|sharing, _| needed.contains(sharing));
        self.limit_side_branches(&[]);
    }

    /// Drops the lowest side-branch certificates that exceed the limit. Those of `branch`, of held
    /// shares and of their ancestors go last, so that forged ones cannot displace them.
    fn limit_side_branches(&mut self, branch: &[Sharing]) {
        let excess = self.side_branches.len().saturating_sub(MAX_SIDE_CERTIFICATES);
        if excess == 0 {
            return;
        }
        let held = self.held.iter().filter_map(|held| self.side_branches.get(held));
        let paths = held.filter_map(|certificate| self.path_to(certificate.package()));
        let held: Vec<Sharing> = paths.flat_map(|path| path.side_branches).collect();
        let mut order: Vec<Sharing> = self.side_branches.keys().copied().collect();
        order.sort_by_key(|sharing| (held.contains(sharing), branch.contains(sharing)));
        for sharing in order.iter().take(excess) {
            self.side_branches.remove(sharing);
        }
    }

    /// Drops the side-branch certificates, which [`Self::adopt`] cannot check. Use it on a lineage
    /// from untrusted storage. A node that continued from one of them will send it again.
    #[doc(hidden)]
    pub fn keep_chain(&mut self) {
        self.side_branches.clear();
    }

    /// Records that the share of a sharing is gone, through disk loss or an operator's erasure.
    #[doc(hidden)]
    pub fn lose(&mut self, sharing: &Sharing) {
        self.held.remove(sharing);
    }
}

const fn has_proofs(certificate: &Certificate) -> bool {
    certificate.request().has_possession_proofs()
}
