//! Contract calls, on every family that has them: the calls that a payload makes, and the functions
//! that a policy defines.
//!
//! Calls nest: the wallet may call a Safe, which calls a token. A decoder records each call as a
//! *frame* in a *trace*, so that rules can be checked against every call that leads to a transfer.
//! A *transfer* here is one effect that rules match and limits count.

pub(crate) mod definition;
pub mod embedded;
pub mod signature;

use std::collections::{BTreeMap, BTreeSet};

use super::message::Field;
use super::types::{Address, Selector};

/// The selector of `setApprovalForAll`, the one function of an NFT collection that names no item.
pub(crate) const SET_APPROVAL_FOR_ALL: [u8; 4] = [0xa2, 0x2c, 0xb4, 0x65];

/// The index of a call in its [`CallTrace`].
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct FrameId(usize);

/// One call, at any nesting level.
#[derive(Clone, Debug)]
pub(crate) struct CallFrame {
    /// The call that makes this one.
    pub(crate) parent: Option<FrameId>,
    pub(crate) caller: Address,
    /// The called contract, or the one that is created.
    pub(crate) contract: Address,
    /// The first four bytes of the calldata.
    pub(crate) selector: Option<Selector>,
    /// The name of the function, if it is known.
    pub(crate) function: Option<String>,
    pub(crate) decoding: Decoding,
}

/// The way in which a call was decoded. It decides which rules can allow its transfers.
#[derive(Clone, Debug, PartialEq, Eq)]
#[cfg_attr(not(feature = "ethereum"), expect(dead_code, reason = "no decoder reads calls"))]
pub(crate) enum Decoding {
    /// A payment, an ERC-20 function or a call that only wraps others in EIP-712 typed data. No
    /// rule allows it by selector.
    Token,
    /// A function that the decoder knows, and that a rule may also allow by its selector.
    BuiltIn,
    /// A function with an unknown effect.
    Unknown,
    /// A function that the policy defines, with its arguments.
    Defined(Vec<Field>),
    /// A contract creation, with the Keccak-256 hash of its init code.
    Creation([u8; 32]),
}

/// The calls of a payload, and the data in it that was not decoded.
#[derive(Clone, Debug, Default)]
pub(crate) struct CallTrace {
    frames: Vec<CallFrame>,
    /// The innermost call of each transfer, by the transfer's index.
    origins: BTreeMap<usize, FrameId>,
    /// The indices of the transfers that limits do not count.
    exempt: BTreeSet<usize>,
    /// Undecoded bytes, each with a description of their place.
    opaque: Vec<(String, Vec<u8>)>,
    /// The first argument that may hold an embedded call and that no definition decodes, in words.
    pub(crate) undecoded_argument: Option<String>,
}

#[cfg_attr(not(feature = "ethereum"), expect(dead_code, reason = "no decoder reads calls"))]
impl CallTrace {
    /// Records a call. Its parent must have been recorded before.
    pub(crate) fn push(&mut self, frame: CallFrame) -> FrameId {
        let id = FrameId(self.frames.len());
        self.frames.push(frame);
        id
    }

    /// Records the call that makes the transfer with this index.
    pub(crate) fn attribute(&mut self, transfer: usize, frame: FrameId) {
        self.origins.insert(transfer, frame);
    }

    /// Records that a transfer stays with its sender, so that limits do not count it.
    pub(crate) fn exempt(&mut self, transfer: usize) {
        self.exempt.insert(transfer);
    }
}

impl CallTrace {
    /// Records bytes or text in which block-listed addresses are searched.
    pub(crate) fn mention(&mut self, place: impl Into<String>, bytes: &[u8]) {
        if !bytes.is_empty() {
            self.opaque.push((place.into(), bytes.to_vec()));
        }
    }

    pub(crate) fn is_exempt(&self, transfer: usize) -> bool {
        self.exempt.contains(&transfer)
    }

    pub(crate) fn frames(&self) -> &[CallFrame] {
        &self.frames
    }

    /// Returns the calls that lead to a transfer with their indices, the innermost first.
    pub(crate) fn path(&self, transfer: usize) -> impl Iterator<Item = (usize, &CallFrame)> {
        let get = |FrameId(index)| Some((index, self.frames.get(index)?));
        let innermost = self.origins.get(&transfer).copied().and_then(get);
        core::iter::successors(innermost, move |(_, frame)| frame.parent.and_then(get))
    }

    /// Returns the data that was not decoded, with a description of its place.
    pub(crate) fn opaque(&self) -> &[(String, Vec<u8>)] {
        &self.opaque
    }
}
