//! Which time this node believes. The rules are those of [`quorate_proto::clock`]; here is what the operator of the node's host can say to it: that the
//! host's clock is right.

use quorate_core::id::NodeId;
pub use quorate_proto::clock::{
    Clock, ClockFault, Forgotten, MalformedMark, Mark, Now, Reading, SettleFault, Wait, Witnesses,
    check_namespace,
};

use crate::codec::{Malformed, Reader, Writer};

impl From<MalformedMark> for Malformed {
    fn from(_: MalformedMark) -> Self {
        Self("clock mark")
    }
}

/// An operator's word that the clock of a node's host was right at one reading, for that node alone.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Settlement {
    /// For which node.
    pub node: NodeId,
    /// What the host's clocks said.
    pub reading: Reading,
}

impl Settlement {
    /// The ending of the file that hands it to the node, in the folder of [`host`](crate::host).
    pub const ENDING: &'static str = "clock";

    /// Encodes it for that file.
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

    /// Decodes it; total on any bytes.
    ///
    /// # Errors
    /// [`Malformed`] for bytes that are not exactly one encoding.
    pub fn decode(bytes: &[u8]) -> Result<Self, Malformed> {
        let mut reader = Reader::new("word about the clock", bytes);
        if reader.u8()? != 1 {
            return Err(Malformed("word about the clock"));
        }
        let node = NodeId::from_bytes(reader.array()?);
        let reading = Reading::new(reader.u64()?, reader.u64()?, reader.array()?);
        reader.finish()?;
        Ok(Self { node, reading })
    }
}
