//! The message kinds and the version negotiation of a peer session.
//!
//! | first byte | contents | decoded in |
//! |---|---|---|
//! | 1 | a message of a ceremony | `ceremony_table/wire.rs` |
//! | 2 | a preprocessing message | `pools/wire.rs` |
//! | 3 | the node's boot id, and its setup with the peer | `pools/wire.rs` |
//! | 4 | governance records | `governance/replication.rs` |
//! | 5 | `u32be` lowest, `u32be` highest version that the node speaks | here |
//! | 6 | a liveness marker, or its answer | `clone_detection/wire.rs` |
//! | 7 | a preprocessing message of a run with several entries | `pools/wire.rs` |
//! | 8 | a node's history, for a peer that is catching up | `recovery/wire.rs` |
//! | 9 | a query for a cosigned checkpoint, or its answer | `revert.rs` |
//!
//! Any other first byte is a message of a later build, and is ignored. A byte never changes its
//! meaning, and the format of kind 5 is fixed, so that every build can read it.

use quorate_node_state::codec::{Malformed, Reader, Writer};
use quorate_proto::versions::{TooFarApart, UPGRADE_PATHS, Versions};

/// First byte of a version announcement.
pub(crate) const VERSIONS: u8 = 5;

/// Describes why this node refuses `other`, and which of the two to upgrade.
pub(crate) fn describe_mismatch(apart: &TooFarApart, other: &str) -> String {
    format!("{apart}: upgrade {}; {UPGRADE_PATHS}", apart.older("this node", other))
}

/// Encodes a node's supported versions.
pub(crate) fn encode_versions(versions: Versions) -> Vec<u8> {
    Writer::new().u8(VERSIONS).u32(versions.lowest()).u32(versions.highest()).finish()
}

pub(crate) fn decode_versions(bytes: &[u8]) -> Result<Versions, Malformed> {
    let mut reader = Reader::new("versions", bytes);
    if reader.u8()? != VERSIONS {
        return Err(Malformed("versions"));
    }
    let versions = Versions::said(reader.u32()?, reader.u32()?);
    reader.finish()?;
    Ok(versions)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_mismatch_names_the_side_to_upgrade_and_the_paths() {
        let ours = Versions::said(15, 16);
        for (theirs, side) in [(14, "the coordinator"), (17, "this node")] {
            let apart = ours.common(Versions::said(theirs, theirs)).unwrap_err();
            let message = describe_mismatch(&apart, "the coordinator");
            assert!(message.ends_with(&format!("upgrade {side}; {UPGRADE_PATHS}")), "{message}");
        }
    }

    #[test]
    fn versions_are_nine_bytes_for_ever() {
        let bytes = [5, 0, 0, 0, 1, 0, 0, 0, 2];
        assert_eq!(encode_versions(Versions::said(1, 2)), bytes);
        assert_eq!(decode_versions(&bytes), Ok(Versions::said(1, 2)));
        for end in 0..bytes.len() {
            assert!(decode_versions(&bytes[..end]).is_err());
        }
        assert!(decode_versions(&[&bytes[..], &[0]].concat()).is_err());
    }
}
