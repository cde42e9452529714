//! A member of a key's *committee*, the nodes that hold its shares, as a reshare statement lists
//! it.

/// One member of a committee.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct CommitteeMember {
    /// The party index, from 1.
    pub index: u16,
    /// The node's index in the cluster file.
    pub node: u16,
    /// The node id, 32 bytes.
    pub id: [u8; 32],
}
