//! The node's trusted time. The rules are in [`quorate_clock`]; this module adds the
//! operator's confirmation that the host's clock is right.
//!
//! A node stops trusting a clock that jumps, because a jump could shorten a delay. The operator's
//! confirmation, a [`Settlement`], ends that fault.

pub use quorate_clock::{
    Clock, ClockCheckpoint, ClockFault, ClockSample, ExpiredRange, MalformedMark, Now, SettleFault,
    Wait, Witnesses, check_namespace,
};
use quorate_core::id::NodeId;
use quorate_node_state::codec::{Malformed, Reader, Writer};

/// An operator's confirmation that a host's clock was right at one reading. It is valid for one
/// node only.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Settlement {
    /// The node that it is for.
    pub node: NodeId,
    /// The reading of the host's clocks.
    pub reading: ClockSample,
}

impl Settlement {
    /// The extension of the file that submits it to the node, in the folder of
    /// [`host`](crate::host).
    pub const ENDING: &'static str = "clock";

    /// Encodes the contents of that file, in format version 1.
    #[must_use]
    pub fn encode(&self) -> Vec<u8> {
        Writer::new()
            .u8(1)
            .fixed(self.node.as_bytes())
            .u64(self.reading.wall_ms)
            .u64(self.reading.boot_ms)
            .fixed(&self.reading.boot)
            .finish()
    }

    /// Decodes a confirmation. Never panics.
    ///
    /// # Errors
    /// [`Malformed`] for bytes that are not exactly one encoding.
    pub fn decode(bytes: &[u8]) -> Result<Self, Malformed> {
        let mut reader = Reader::new("word about the clock", bytes);
        if reader.u8()? != 1 {
            return Err(Malformed("word about the clock"));
        }
        let node = NodeId::from_bytes(reader.array()?);
        let reading = ClockSample::new(reader.u64()?, reader.u64()?, reader.array()?);
        reader.finish()?;
        Ok(Self { node, reading })
    }
}
