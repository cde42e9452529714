//! The *basis* of a governance record: how it reached this party, which decides the checks on it.
//!
//! A *record* is a signed decision, such as a policy version or a freeze, and a *party* is a node
//! or the coordinator. A node *attests* a record by signing that it has accepted it. The *host* is
//! the node's own machine, from which its operator submits records.
//!
//! A check is relaxed only if an honest node has already made it, if the node's own operator asks,
//! or if the record can do nothing but block signing.
//!
//! | Basis | Delay starts | Expired signatures count | Suspensions that count |
//! |---|---|---|---|
//! | `FirstHand` | now | for a freeze, suspension or removal | all, unless the host overrides |
//! | `Unconfirmed` | now | yes | all |
//! | `Attested` | at the attested time | yes | those applied by then; none if it only restricts |
//! | `Mirrored` | at the attested time | yes | none |

use crate::base::moment::Moment;
use crate::governance::install::Succession;
use crate::governance::quorum::SignatureCheck;
use crate::governance::records::GovernanceRecord;
use crate::rules::statement::StatementKind;

/// The source of a record that a party receives directly, not by replication.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum Origin {
    /// The coordinator, or a client of it.
    Coordinator,
    /// The node's own host. It may submit any policy version with a higher number, so that an
    /// operator can reunite nodes whose policies have forked. A version that is not the direct
    /// successor of the one in force needs the quorum and the delay of a loosening.
    Host,
    /// The node's own host, with suspensions ignored for a freeze, a suspension or a policy
    /// version.
    HostDespiteSuspension,
}

/// The grounds on which a record is evaluated.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(in crate::governance::records::book) enum Basis {
    /// The record was submitted to this party.
    FirstHand(Origin),
    /// Fewer nodes than the threshold attest the record, or the node's operator vouches for it.
    Unconfirmed,
    /// A threshold of nodes attest that they had accepted the record by this time.
    Attested(Moment),
    /// Like `Attested`, at a party that copies the nodes' history: a coordinator, or a node that
    /// is catching up.
    Mirrored(Moment),
}

impl Basis {
    pub(super) const fn is_first_hand(self) -> bool {
        matches!(self, Self::FirstHand(_))
    }

    pub(super) const fn is_attested(self) -> bool {
        self.attested_at().is_some()
    }

    pub(super) const fn attested_at(self) -> Option<Moment> {
        match self {
            Self::Attested(at) | Self::Mirrored(at) => Some(at),
            Self::FirstHand(_) | Self::Unconfirmed => None,
        }
    }

    /// Returns the start of the record's delay. Dates inside the record never move it.
    pub(super) fn delay_start(self, now: Moment) -> Moment {
        self.attested_at().unwrap_or(now)
    }

    /// Returns whether signatures must be valid now. Those of a freeze, a suspension or a removal
    /// need not be; otherwise a coordinator could defeat the record by holding it back.
    pub(super) fn signature_check(self, record: &GovernanceRecord, now: Moment) -> SignatureCheck {
        if self.is_first_hand() && !record.only_stops() {
            SignatureCheck::Fresh(now.wall_ms)
        } else {
            SignatureCheck::AllowExpired(now.wall_ms)
        }
    }

    /// Returns how a new version must relate to the one in force. The coordinator alone cannot move
    /// a node to another branch.
    pub(super) const fn succession(self) -> Succession {
        match self {
            Self::FirstHand(Origin::Coordinator) => Succession::Next,
            _ => Succession::Any,
        }
    }

    /// Returns the suspensions that count against the record's signers.
    pub(super) fn suspension_scope(self, record: &GovernanceRecord) -> SuspensionScope {
        match self {
            Self::FirstHand(Origin::HostDespiteSuspension) if host_may_override(record) => {
                SuspensionScope::Ignored
            }
            Self::FirstHand(_) | Self::Unconfirmed => SuspensionScope::All,
            // An honest node has accepted it, and dropping it would loosen the policy.
            Self::Attested(_) if only_restricts(record) => SuspensionScope::Ignored,
            Self::Attested(at) => SuspensionScope::AppliedBy(at.wall_ms),
            // The nodes have decided, under the suspensions that they knew.
            Self::Mirrored(_) => SuspensionScope::Ignored,
        }
    }
}

/// The suspensions that count when signatures are checked.
#[derive(Clone, Copy, Debug)]
pub(super) enum SuspensionScope {
    All,
    /// Those that this party had applied by this time, in Unix milliseconds.
    AppliedBy(u64),
    Ignored,
}

/// Returns whether [`Origin::HostDespiteSuspension`] covers this kind of record.
fn host_may_override(record: &GovernanceRecord) -> bool {
    matches!(record.kind(), StatementKind::Freeze | StatementKind::Suspend)
        || record.version().is_some()
}

/// Returns whether the record is a freeze, a suspension, an address removal or a restriction.
pub(super) fn only_restricts(record: &GovernanceRecord) -> bool {
    record.only_stops() || record.restriction().is_some()
}
