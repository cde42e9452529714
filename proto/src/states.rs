//! Enums for the states that messages carry as strings.
//!
//! A message keeps its string, so a name from another build is stored and forwarded unchanged. Such
//! a name parses to `None`, which equals no state.
//!
//! A *sharing* is one set of shares of a key; every reshare creates another. Its *certificate*
//! holds the signatures of all participants, and activates it.

use crate::v1;

/// A message with a string field that holds a state, a stage or an outcome.
pub trait Stateful {
    /// The values of the field that this build knows.
    type State: PartialEq;

    /// Parses the field.
    fn state(&self) -> Option<Self::State>;

    /// Overwrites the field.
    fn set_state(&mut self, state: Self::State);

    /// Returns whether the field holds `state`.
    fn is(&self, state: Self::State) -> bool {
        self.state() == Some(state)
    }
}

/// The reason code of a relearnt transfer that gets no attempt until its initiator repeats it.
/// *Relearnt* means that the coordinator lost the transfer and recovered it from the nodes.
pub const AWAITS_REPETITION: &str = "awaits_repetition";

/// Defines an enum with its stable names, and implements [`Stateful`] for the listed fields.
macro_rules! states {
    (
        $(#[$about:meta])*
        enum $name:ident for $($message:ident.$field:ident),+ {
            $($(#[$variant_about:meta])* $variant:ident = $text:literal,)+
        }
    ) => {
        $(#[$about])*
        #[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
        pub enum $name {
            $($(#[$variant_about])* $variant,)+
        }

        impl $name {
            /// Every value, in the order of declaration.
            pub const ALL: [Self; [$($text),+].len()] = [$(Self::$variant),+];

            /// Returns the stable name.
            #[must_use]
            pub const fn as_str(self) -> &'static str {
                match self {
                    $(Self::$variant => $text,)+
                }
            }

            /// Parses a stable name.
            #[must_use]
            pub fn parse(name: &str) -> Option<Self> {
                Self::ALL.into_iter().find(|state| state.as_str() == name)
            }
        }

        impl std::fmt::Display for $name {
            fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
                f.pad(self.as_str())
            }
        }

        $(impl Stateful for v1::$message {
            type State = $name;

            fn state(&self) -> Option<$name> {
                $name::parse(&self.$field)
            }

            fn set_state(&mut self, state: $name) {
                state.as_str().clone_into(&mut self.$field);
            }
        })+
    };
}

#[cfg(not(quorate_node_only))]
mod api;

#[cfg(not(quorate_node_only))]
pub use self::api::{KeyStatus, OperationStage, OperationState, ReportOutcome, TransferState};

states! {
    /// The stage of a key generation, or of one attempt to reshare a key.
    enum CeremonyStage for DkgProgress.stage, ReshareProgress.stage {
        /// The first round is running.
        Round1 = "round1",
        /// The second round is running.
        Round2 = "round2",
        /// The node has signed its part of the certificate.
        Round3 = "round3",
        /// The message carries a node's broadcast for the dealer of an import.
        Import = "import",
        /// The node has stored the new sharing, and has no certificate for it.
        Prepared = "prepared",
        /// The coordinator has the certificate of a new key.
        Certified = "certified",
        /// The sharing is in use.
        Active = "active",
        /// The ceremony has failed.
        Aborted = "aborted",
    }
}

states! {
    /// The state of a key at one node.
    enum ShareState for KeyState.state {
        /// The key is generated, and the node has no certificate for it.
        Pending = "pending",
        /// The node has a share of the active sharing.
        Active = "active",
        /// The node is a member of the committee, and lacks its share.
        Lost = "lost",
        /// The node is not a member of the committee.
        Left = "left",
        /// Approvers have retired the key.
        Retired = "retired",
        /// The node has exported its share.
        Exported = "exported",
        /// Two sharings are certified for the same epoch and attempt of a reshare.
        Conflict = "conflict",
    }
}

states! {
    /// The state of a node's pair setup with one peer.
    enum PairSetupState for PairState.status {
        /// No setup is in use yet.
        Prepared = "prepared",
        /// The setup is in use.
        Active = "active",
        /// The two nodes have different setups, through no fault of either.
        Rekeying = "rekeying",
        /// A consistency check has failed, and the failure is not yet stored.
        Stopped = "stopped",
        /// A consistency check has failed, and the failure is stored.
        Poisoned = "poisoned",
    }
}

states! {
    /// The stage of a node that waits for others.
    enum RecoveryStage for RecoveryWait.stage {
        /// The node waits until its policy is confirmed as current.
        Governance = "governance",
        /// The node waits until its shares are confirmed.
        Sharing = "sharing",
        /// The node copies the earlier idempotency keys.
        IdempotencyKeys = "idempotency_keys",
        /// The node waits for the members of a replaced list of quota holders.
        QuotaHolders = "quota_holders",
    }
}

#[cfg(test)]
mod tests {
    use super::{
        CeremonyStage, KeyStatus, OperationStage, OperationState, PairSetupState, RecoveryStage,
        ReportOutcome, ShareState, Stateful as _, v1,
    };

    fn names<T: ToString>(all: &[T]) -> String {
        Vec::from_iter(all.iter().map(T::to_string)).join(" ")
    }

    #[test]
    fn the_released_names_do_not_change() {
        assert_eq!(
            names(&CeremonyStage::ALL),
            "round1 round2 round3 import prepared certified active aborted"
        );
        assert_eq!(names(&ShareState::ALL), "pending active lost left retired exported conflict");
        assert_eq!(names(&PairSetupState::ALL), "prepared active rekeying stopped poisoned");
        assert_eq!(names(&RecoveryStage::ALL), "governance sharing idempotency_keys quota_holders");
        assert_eq!(
            names(&KeyStatus::ALL),
            "running pending active aborted retired exported conflict"
        );
        assert_eq!(names(&OperationState::ALL), "waiting running done failed cancelled expired");
        assert_eq!(
            names(&OperationStage::ALL),
            "queued started round1 round2 round3 certified done failed"
        );
        assert_eq!(names(&ReportOutcome::ALL), "blocked sent unpaid included final");
    }

    #[test]
    fn an_unknown_name_equals_no_state() {
        for name in ["", "paused", "Running"] {
            let status = v1::OrderStatus { state: name.to_owned(), ..Default::default() };

            assert_eq!(status.state(), None);
            assert!(!OperationState::ALL.into_iter().any(|state| status.is(state)));
        }
    }
}
