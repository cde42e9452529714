//! Event counters of schedules.

use core::fmt;

macro_rules! counters {
    ($($(#[$doc:meta])* $name:ident),* $(,)?) => {
        /// The counters of one or more schedules.
        #[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
        pub(crate) struct Counters {
            $($(#[$doc])* pub(crate) $name: u64,)*
        }

        impl Counters {
            pub(crate) fn add(&mut self, other: &Self) {
                $(self.$name += other.$name;)*
            }
        }

        impl fmt::Display for Counters {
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
    vouchers,
    /// Nodes blamed.
    accused,
    /// Subsets of shares read from disks and tested by signing.
    subsets,
    /// Invariant checks.
    checks,
}
