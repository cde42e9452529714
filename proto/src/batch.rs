//! Batches of signing calls from the coordinator to a node.
//!
//! A batch is a run of calls that share the node's commits to disk. Both ends count its size in the
//! same way. Calls for the same request, such as the inputs of one transaction, need not repeat
//! that request. `link.proto` describes the format.

use crate::{limits, v1::coordinator_frame::Body};

/// Maximum number of calls in a batch.
pub const MAX_CALLS: usize = 128;

/// Returns the factor by which the timeout of a single call grows for a batch of this many.
#[must_use]
pub fn timeout_factor(calls: usize) -> u32 {
    u32::try_from(calls.div_ceil(32)).unwrap_or(u32::MAX)
}

/// Returns whether a call can be part of a batch.
#[must_use]
pub fn is_signing_call(body: &Body) -> bool {
    match body {
        Body::Sign(_) | Body::EcdsaOpen(_) | Body::EcdsaFinish(_) => true,
        // It asks for a reservation proof.
        Body::Announce(call) => !call.parts.is_empty(),
        _ => false,
    }
}

/// The size of a batch that is being sent or received.
#[derive(Clone, Copy, Debug, Default)]
pub struct BatchSize {
    calls: usize,
    bytes: usize,
}

impl BatchSize {
    /// Counts another call.
    pub fn add(&mut self, call: &Body) {
        self.calls = self.calls.saturating_add(1);
        self.bytes = self.bytes.saturating_add(call.encoded_len());
    }

    /// Returns whether the batch ends with the last call added.
    #[must_use]
    pub const fn is_full(&self) -> bool {
        self.calls >= MAX_CALLS || self.bytes >= limits::SIGN
    }
}

/// Removes the request from `call` if `first` presents the same one, and returns whether it did.
pub fn omit_request(first: &Body, call: &mut Body) -> bool {
    // The two kinds of call are different types with the same request fields, hence the macro.
    macro_rules! omit {
        ($first:ident, $call:ident: $($field:ident),*) => {{
            let is_same = $($first.$field == $call.$field)&&*;
            if is_same {
                $($call.$field = Default::default();)*
            }
            is_same
        }};
        ($first:ident, $call:ident) => {
            omit!($first, $call: signed_intent, approvals, receipts, replaced, epoch, sharing, vouchers, turn)
        };
    }

    match (first, call) {
        (Body::Sign(first), Body::Sign(call)) => omit!(first, call),
        (Body::EcdsaOpen(first), Body::EcdsaOpen(call)) => omit!(first, call),
        _ => false,
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::v1::{EcdsaOpen, Sign};

    fn sign(task: u32) -> Sign {
        Sign {
            signed_intent: vec![1; 300].into(),
            approvals: vec![vec![2; 100].into()],
            epoch: 3,
            commitments: vec![task.to_be_bytes().to_vec().into()],
            attempt: task,
            task,
            ..Sign::default()
        }
    }

    #[test]
    fn only_an_identical_request_is_omitted() {
        let first = Body::Sign(sign(0));
        let mut same = Body::Sign(sign(7));
        assert!(omit_request(&first, &mut same));
        let rest =
            Sign { commitments: sign(7).commitments, attempt: 7, task: 7, ..Sign::default() };
        assert_eq!(same, Body::Sign(rest));

        let others = [
            Body::Sign(Sign { signed_intent: vec![9; 300].into(), ..sign(7) }),
            Body::Sign(Sign { approvals: Vec::new(), ..sign(7) }),
            Body::Sign(Sign { vouchers: vec![vec![4].into()], ..sign(7) }),
            Body::Sign(Sign { turn: 1, ..sign(7) }),
            Body::EcdsaOpen(EcdsaOpen {
                signed_intent: sign(7).signed_intent,
                ..EcdsaOpen::default()
            }),
        ];
        for other in others {
            let mut call = other.clone();
            assert!(!omit_request(&first, &mut call));
            assert_eq!(call, other);
        }
    }

    #[test]
    fn a_batch_is_bounded_in_calls_and_in_bytes() {
        let calls_until_full = |call: Sign| {
            let mut size = BatchSize::default();
            let call = Body::Sign(call);
            (1..).find(|_| {
                size.add(&call);
                size.is_full()
            })
        };
        assert_eq!(calls_until_full(sign(0)), Some(128));
        let large = Sign { signed_intent: vec![1; 1 << 20].into(), ..sign(0) };
        assert_eq!(calls_until_full(large), Some(2));
    }
}
