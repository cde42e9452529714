//! Event counters. Tests require every kind of event to occur, so that runs in which nothing
//! happens do not pass.

use core::fmt;

macro_rules! counters {
    ($(#[$about:meta])* $counters:ident { $($(#[$doc:meta])* $name:ident),* $(,)? }) => {
        $(#[$about])*
        #[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
        pub(crate) struct $counters {
            $($(#[$doc])* pub(crate) $name: u64,)*
        }

        impl $counters {
            pub(crate) fn add(&mut self, other: &Self) {
                $(self.$name += other.$name;)*
            }

            /// Asserts that no counter is zero. Below full size, rare events may be missing.
            pub(crate) fn assert_coverage(&self) {
                if !super::is_full_size() {
                    assert!(self.signatures > 0, "no signatures in any run: {self}");
                    return;
                }
                $(assert!(self.$name > 0, "no {} in any run: {self}", stringify!($name));)*
            }
        }

        impl fmt::Display for $counters {
            fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
                let all = [$((stringify!($name), self.$name)),*];
                for (at, (name, count)) in all.iter().enumerate() {
                    let comma = if at == 0 { "" } else { ", " };
                    write!(f, "{comma}{} {count}", name.replace('_', " "))?;
                }
                Ok(())
            }
        }
    };
}

counters! {
    /// The counters of one or more schedules.
    Counters {
        /// Events: message deliveries, completed disk writes and timer ticks.
        steps,
        crashes,
        /// Messages that never arrive.
        drops,
        duplicates,
        partitions,
        lost_disks,
        /// Keys generated during a schedule.
        dkgs,
        signatures,
        refreshes,
        reshares,
        /// Restores from backup.
        restores,
        /// Requests that a node refused.
        refusals,
        /// Signature shares released.
        shares,
        /// Reservation proofs issued.
        proofs,
        /// Nodes blamed.
        accused,
        /// Subsets of shares read from disks and tested by signing.
        subsets,
        /// Invariant checks.
        checks,
    }
}

counters! {
    /// The counters of one or more runs of the limits model.
    LimitCounters {
        signatures,
        /// Requests for a signature share that a node refused.
        refusals,
        /// Reservation proofs of honest nodes.
        proofs,
        refunds,
        restarts,
        restores,
        reshares,
        /// Policies that name the quota holders anew.
        holder_changes,
    }
}

counters! {
    /// The counters of one or more runs of the transfer model.
    TransferCounters {
        signatures,
        /// Signed attempts with several transfers.
        batches,
        /// Signed attempts after the first round.
        later_rounds,
        refusals,
        confirmations,
        /// Rounds that every member has committed not to sign.
        unsigned_rounds,
        /// Transfers that every member has committed not to sign.
        void_transfers,
        /// Transfers that closed without observations.
        void_closings,
        /// Transfers that closed with observations.
        failed_closings,
        /// Transfers that closed after a change of the quota holders.
        closings_across_holders,
        /// Transfers that closed after their expiry.
        late_closings,
        /// Closing commitments that a node refused because of an open round.
        open_rounds,
        failed_writes,
        absences,
        /// Reshares of which only the new members learn.
        withheld_reshares,
        observations,
        retries,
        restarts,
        lost_stores,
        holder_changes,
        reshares,
    }
}
