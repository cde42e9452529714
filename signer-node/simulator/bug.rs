//! Deliberate node bugs that test the checks, each with the violation that it must cause. Bugs in
//! decisions are mutants of the real state; those in ceremonies and write ordering are in `node`.

use quorate_core::lineage::LineageRefusal;

use crate::simulator::schedule::{Operation, Schedule};
use crate::simulator::treasury::RequestKind;

/// The rule that every node of a schedule breaks.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) enum Bug {
    /// No bug: nodes behave correctly.
    #[default]
    None,
    /// Ceremony messages are sent before the state that they commit to is on disk.
    SendsBeforeSync,
    /// A signature share is released before its debit is on disk.
    SignsBeforeSync,
    /// Requests are evaluated against a substitute policy that allows everything.
    SignsWithoutVerdict,
    /// Released signature shares are not counted against the limit.
    ForgetsDebits,
    /// The same nonces are generated after every restart.
    RepeatsNonces,
    /// The previous sharing's share stays in use after a new sharing is activated.
    KeepsOldShare,
    /// A second sharing is certified for one epoch and attempt, or one for a finished epoch.
    SignsTwoSharings,
    /// A sharing of a lower attempt is certified after one of a higher attempt.
    TakesLowerAttempts,
    /// An old certificate reactivates its sharing.
    MovesDown,
    /// Nodes take part in reshares that no operator has approved.
    IgnoresApprovals,
    /// A share is erased as soon as a newer one is prepared, before that one has a certificate.
    ErasesEarly,
    /// A share restored from a backup is used before peers have confirmed it.
    TrustsBackups,
    /// Limits are reset by a restore from backup.
    ForgetsWindows,
    /// A signer reserves only `1 / N` of a request, whether or not all other holders reserve it.
    SignsUnreserved,
    /// A reservation proof is sent before its reservation is on disk.
    ProvesBeforeSync,
    /// After losing its disk, a node joins sessions that it may have joined before.
    JoinsAgain,
}

impl Bug {
    /// Every rule that can be broken.
    pub(crate) const ALL: [Self; 16] = [
        Self::JoinsAgain,
        Self::ForgetsWindows,
        Self::TrustsBackups,
        Self::SendsBeforeSync,
        Self::SignsBeforeSync,
        Self::SignsWithoutVerdict,
        Self::ForgetsDebits,
        Self::RepeatsNonces,
        Self::KeepsOldShare,
        Self::SignsTwoSharings,
        Self::TakesLowerAttempts,
        Self::MovesDown,
        Self::IgnoresApprovals,
        Self::ErasesEarly,
        Self::SignsUnreserved,
        Self::ProvesBeforeSync,
    ];

    /// Returns substrings of violation messages. The bug counts as detected if one of them matches.
    pub(crate) const fn expected_violations(self) -> &'static [&'static str] {
        match self {
            Self::None => &[],
            Self::SendsBeforeSync => &["is not on its disk", "that is not recorded on its disk"],
            Self::SignsBeforeSync => &["without a ledger row on its disk"],
            Self::SignsWithoutVerdict => &[", which is "],
            Self::ForgetsDebits => &["within the window"],
            Self::RepeatsNonces => &["used a nonce twice"],
            Self::KeepsOldShare => &["was active"],
            Self::SignsTwoSharings => {
                &["two sharings for one epoch and attempt", "a certificate for that epoch"]
            }
            Self::TakesLowerAttempts => &["after a higher attempt"],
            Self::MovesDown => &["went back to"],
            Self::IgnoresApprovals => &["an unapproved reshare"],
            Self::ErasesEarly => &["has lost its share", "erased its share"],
            Self::TrustsBackups => &["from a backup"],
            Self::ForgetsWindows => &["while its quota counts as exhausted"],
            Self::SignsUnreserved => &["is reserved of"],
            Self::ProvesBeforeSync => &["proved a larger reservation than its disk holds"],
            Self::JoinsAgain => &["is blamed by"],
        }
    }

    /// Returns the seed of a schedule that detects the bug.
    pub(crate) const fn detecting_seed(self) -> u64 {
        match self {
            Self::None
            | Self::SendsBeforeSync
            | Self::SignsBeforeSync
            | Self::ForgetsDebits
            | Self::ErasesEarly
            | Self::SignsUnreserved
            | Self::ProvesBeforeSync => 1,
            Self::ForgetsWindows => 3,
            Self::KeepsOldShare => 5,
            Self::SignsWithoutVerdict | Self::IgnoresApprovals => 6,
            Self::TrustsBackups => 15,
            Self::RepeatsNonces => 23,
            Self::SignsTwoSharings => 26,
            Self::JoinsAgain => 38,
            Self::MovesDown => 40,
            Self::TakesLowerAttempts => 41,
        }
    }

    /// Adjusts a schedule to trigger this bug, where few random schedules would.
    pub(crate) fn favour(self, schedule: &mut Schedule) {
        let pay = Operation::Sign(RequestKind::Small);
        match self {
            Self::TrustsBackups => {
                schedule.simplify();
                schedule.malicious_coordinator = true;
                schedule.operations = vec![pay, Operation::Refresh, Operation::Restore, pay, pay];
            }
            Self::KeepsOldShare => {
                schedule.malicious_coordinator = true;
                schedule.operations = vec![pay, Operation::Refresh, pay, pay];
            }
            Self::TakesLowerAttempts => {
                schedule.malicious_coordinator = true;
                schedule.operations = vec![Operation::Refresh; 2];
            }
            // A restored node signs only requests that were created after its peers confirmed it.
            Self::ForgetsWindows => {
                schedule.operations = vec![Operation::Restore, Operation::Wait(600_000), pay, pay];
            }
            Self::ForgetsDebits | Self::SignsUnreserved | Self::ProvesBeforeSync => {
                schedule.operations = vec![Operation::Sign(RequestKind::Approved); 4];
            }
            Self::JoinsAgain => {
                schedule.simplify();
                // Lost messages keep a session open until the node is back.
                schedule.faults.drop = 200;
                schedule.operations = [Operation::Refresh, Operation::Restore].repeat(3);
            }
            _ => {}
        }
    }

    /// Returns whether a node with this bug ignores the refusal.
    pub(crate) const fn ignores_refusal(self, refusal: &LineageRefusal) -> bool {
        match self {
            Self::SignsTwoSharings => true,
            Self::TakesLowerAttempts => matches!(refusal, LineageRefusal::AttemptUsed { .. }),
            _ => false,
        }
    }
}
