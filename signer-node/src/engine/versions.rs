//! What the messages of a session between two nodes begin with, and which version the two use in it.
//!
//! | first byte | what follows | read in |
//! |---|---|---|
//! | 1 | a message of a ceremony | `dkg.rs` |
//! | 2 | a message of a run of preprocessing | `pools/wire.rs` |
//! | 3 | this start of the node, and its setup with the other | `pools/wire.rs` |
//! | 4 | what people have decided | `handing_on.rs` |
//! | 5 | `u32be` lowest, `u32be` highest version that the node speaks | here |
//! | 6 | a note by which a copy of a node is known, or its answer | `image/wire.rs` |
//!
//! Another first byte is a message of a later build: it is dropped, and nothing follows from it. A byte never gets another meaning, and
//! what follows 5 stays as it is, so that every build can read it.

use quorate_core::id::NodeId;
use quorate_proto::versions::Versions;

use super::Engine;
use crate::codec::{Malformed, Reader, Writer};

/// First byte of what a node says of its versions.
pub(super) const VERSIONS: u8 = 5;

/// Says which versions a node speaks.
pub(super) fn encode(versions: Versions) -> Vec<u8> {
    Writer::new().u8(VERSIONS).u32(versions.lowest()).u32(versions.highest()).finish()
}

fn decode(bytes: &[u8]) -> Result<Versions, Malformed> {
    let mut reader = Reader::new("versions", bytes);
    if reader.u8()? != VERSIONS {
        return Err(Malformed("versions"));
    }
    let versions = Versions::said(reader.u32()?, reader.u32()?);
    reader.finish()?;
    Ok(versions)
}

impl Engine {
    /// The version that this node and another use in their session: it says what the other one knows. `None` without a session, and for
    /// builds that have no version in common.
    #[must_use]
    pub fn peer_version(&self, node: &NodeId) -> Option<u32> {
        let theirs = self.tunnels().versions(node)?;
        Versions::OURS.common(theirs).ok()
    }

    /// Takes a peer's word on what it speaks.
    pub(super) fn on_versions(&self, from: NodeId, message: &[u8]) {
        let Ok(theirs) = decode(message) else {
            tracing::debug!(peer = %from, "what a peer says of its versions was dropped");
            return;
        };
        self.tunnels().note_versions(&from, theirs);
        self.repeat_notes(&from);
        if let Err(apart) = Versions::OURS.common(theirs) {
            let older = apart.older("this node", "the other node");
            tracing::warn!(peer = %from, reason = %apart, "two nodes cannot work together: upgrade {older}");
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn versions_are_nine_bytes_for_ever() {
        let bytes = [5, 0, 0, 0, 1, 0, 0, 0, 2];
        assert_eq!(encode(Versions::said(1, 2)), bytes);
        assert_eq!(decode(&bytes), Ok(Versions::said(1, 2)));
        for end in 0..bytes.len() {
            assert!(decode(&bytes[..end]).is_err());
        }
        assert!(decode(&[&bytes[..], &[0]].concat()).is_err());
    }
}
