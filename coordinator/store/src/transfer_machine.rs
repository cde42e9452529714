//! The rules of transfers, as a pure state machine.
//!
//! `apply` takes a [`TransferRecord`], a `TransferEvent` and the time. It returns the changed
//! transfer with the `StoreWrite`s that store it, or a `TransitionError`, after which nothing is
//! written. The store loads, applies and writes in one transaction. The engine verifies signatures
//! and talks to the nodes. This module uses no database, clock, runtime or stored encoding.
//!
//! A transfer is paid by *attempts*. All attempts of one *round* have the same conflict key (a
//! nonce, coin or marker), so the chain confirms at most one. A *stopped* transfer accepts no more
//! attempts. A *closed* one is stopped, and the nodes have committed never to sign it.
//!
//! | Term | Meaning |
//! |---|---|
//! | report | the relayer's account of the chain |
//! | observation | an independent observer's signed statement that a round can never pay |
//! | non-signing commitment | a node's promise that it has not signed in a round, and never will |
//! | retry | a request that approvers allow the next round without either proof |
//! | ending | a request that approvers declare a round of a stopped transfer unpaid |
//! | marker | a Solana account that only one payment can create |
//! | quota holders | the nodes among which limits are divided |
//! | relearning | copying what the store lacks from the nodes, since it may have been restored |
//! | repetition | the initiator's new submission of a payment that the store has lost |
//!
//! # Invariants
//!
//! 1. **Only a closed transfer becomes `void` or `failed`**, the states in which a caller may refund
//!    it or pay again. No timeout, report or refusal closes a transfer.
//! 2. **No transfer is closed while the store knows that it can be paid**: while it accepts
//!    attempts, is reported in a block, or has an attempt that is signed or being signed in a round
//!    that is not proven unpaid. Observations, non-signing commitments and approved endings are
//!    proof; a retry is not.
//! 3. **Only the request of a `void` transfer becomes denied, cancelled or expired**, because callers
//!    refund such requests too.
//! 4. **Stopping is permanent, and so are `final`, `void` and `failed`.** The one exception is a
//!    `void` or `failed` that an earlier release set without closing, if the nodes contradict it.
//! 5. **A round has one conflict key, and the relayer alone cannot begin another round.** That takes
//!    proof that the round is unpaid, or an approved retry.
//! 6. **A report counts only if it is the latest issued and a stored attempt supports it**, so a
//!    late or repeated one changes nothing. `blocked` needs no attempt, and changes no state. An
//!    attempt whose signature is lost supports any transaction hash. `unpaid` must be about the
//!    round's own conflict key.
//! 7. **A transfer is `approved` only after a majority of quota holders has bound its idempotency
//!    key**, so a repetition that the nodes will refuse takes no nonce.
//! 8. **A relearnt transfer gets no attempt until its initiator repeats it**, because the store may
//!    have lost its cancellation too.
//!
//! # Transitions
//!
//! An event records a fact:
//!
//! | Event | Condition | Fact |
//! |---|---|---|
//! | `Announced` | | the idempotency key is bound |
//! | `RequestChanged` | | its request, an attempt or a retry has changed; an approved ending makes closing due |
//! | `AttemptAdmitted` | `admission::check` passed | the round's conflict key |
//! | `AttemptSigned` | | an earlier `blocked` report is outdated; logs the transaction hash |
//! | `AttemptRelearnt` | no other conflict key; not terminal | the round's conflict key, the ends of earlier rounds, and a lost signature |
//! | `Relearnt` | | the store has all attempts that the nodes have |
//! | `RelearntUnrepeated` | | it awaits its repetition |
//! | `Repeated` | | it no longer does |
//! | `Reported` | invariant 6; not terminal | the outcome on the chain |
//! | `Observed` | the round's conflict key; not terminal | with enough observers, the round is unpaid |
//! | `RoundUnsigned` | the current round; not terminal | the round is unpaid |
//! | `Stopped`, `RefusedByNodes` | not stopped | stopped |
//! | `ClosingAnswered` | invariant 2; not closed or abandoned | closed, or the obstacle and the next try |
//! | `ClosingSkipped` | | none; corrects the schedule |
//!
//! The next round begins when the current one is unpaid, or is reported unpaid and has an approved
//! retry. A transfer whose last round is unpaid stops. Unless the state is terminal, the first
//! matching row then gives the new one:
//!
//! | Facts | State |
//! |---|---|
//! | any round is reported in a final block | `final` |
//! | any round is reported in a block | `included` |
//! | closed, and an attempt was signed or a round was observed | `failed` |
//! | closed | `void` |
//! | the current round is reported unpaid | `unknown` |
//! | the current round is reported sent | `sent` |
//! | the current round has a signed attempt that can pay | `signed` |
//! | stopped, and already `unknown`, or payable, or the nodes did not close it | `unknown` |
//! | the policy allows it, it awaits no repetition, and its idempotency key is bound | `approved` |
//! | otherwise | `waiting` |
//!
//! Before an event reaches the store, [`announcement`] and [`closing_run`] decide what the nodes'
//! answers amount to.

pub(crate) mod admission;
pub mod announcement;
mod closing;
mod closing_answers;
pub mod closing_run;
mod endings;
pub mod node_refusals;
mod payment_events;
mod progress;
mod record;
mod relearning;
mod reports;
mod rounds;
mod state;
mod stopping;
#[cfg(test)]
mod tests;
mod text;
mod transition;

pub use quorate_proto::states::{ReportOutcome, TransferState};

pub use self::{
    closing::{
        CLOSING_GRACE_MS, Closing, ClosingObstacle, ClosingOutcome, ClosingProof, UnknownReason,
    },
    progress::{ReportOrigin, TransferProgress},
    record::{
        LinkedRequest, TRANSFER_CLOSED, TransferRecord, is_being_closed, is_ready,
        is_transaction_hash, kind_of, payload_of,
    },
    relearning::RelearntAttempt,
    reports::NewReport,
    rounds::RoundSigning,
    state::Source,
    text::TOO_FEW_HOLDERS,
};
pub(crate) use self::{
    closing::{PublishedObstacle, Stop},
    closing_answers::non_signing_detail,
    payment_events::delay_end,
    progress::{EndedBy, Round},
    reports::latest_report_ms,
    rounds::ObserverRules,
    stopping::{RetryStop, reason_codes, stop_retry},
    text::describe_needs,
    transition::{LogEntry, StoreWrite, TransferEvent, Transition, TransitionError, apply},
};
