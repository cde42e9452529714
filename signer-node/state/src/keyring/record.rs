//! The rows of the *sharing log*, which holds the history of this node's keys and of its store.
//!
//! A *sharing* is one split of a key into shares. It becomes active with its *certificate*, which
//! its participants sign. A key's *lineage* is the chain of those certificates. Shares and lineages
//! are stored apart from this log, as *sealed* (encrypted) records.
//!
//! A row that changes a key's record carries the digest of the sealed lineage written with it. A
//! key's last row identifies the lineage that must be in the store.
//!
//! Each body starts with a byte for its kind and a key id, which is zeros if the row concerns no
//! key; `CatchingUp` and `HolderListClosed` have a policy hash there instead. The kinds are numbered
//! as in `decode`. Times are Unix milliseconds, unless they are marked as *witnessed*: taken from the
//! node's clock that cannot be set.
//!
//! A restored or joining node is *catching up* until its peers or its operator confirm which policy
//! is in force. An *order* is a key operation that approvers have signed.

use quorate_core::id::{KeyId, RequestId, SharingId};

use crate::codec::{Malformed, Reader, Writer};
use crate::id::CeremonyId;
use crate::rows::{Change, Table};

const BAD: Malformed = Malformed("sharing");

/// The key id in a row that concerns no key.
const NO_KEY: KeyId = KeyId::from_bytes([0; 32]);

/// The position of a sharing in a key's history: epoch, then attempt.
pub type SharingPosition = (u32, u32);

/// A row of the sharing log.
///
/// In every variant, `key` is a key id and `position` names a sharing of it. `sealed` and `lineage`
/// are digests of sealed records, and `statements` are the encoded statements of an order.
#[expect(missing_docs, reason = "the recurring fields are described once, above")]
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum SharingRecord {
    /// A key became known to this node: by its generation, as a new member, or from a backup.
    Known {
        key: KeyId,
        name: String,
        /// The request of the key's generation.
        request: CeremonyId,
        /// This node's part of the certificate of that generation, if it took part.
        part: Vec<u8>,
        /// All parts of that certificate; empty if they were not received.
        parts: Vec<Vec<u8>>,
        at_ms: u64,
        lineage: [u8; 32],
    },
    /// This node's part of a sharing is stored, so the node may sign its certificate.
    Prepared {
        key: KeyId,
        position: SharingPosition,
        /// The sharing's id.
        sharing: SharingId,
        /// Digest of the reshare's request.
        request: CeremonyId,
        /// Set if the sealed record contains a share. A dealer that leaves the committee has none.
        holds: bool,
        /// This node's signature over the result.
        part: Vec<u8>,
        sealed: [u8; 32],
        lineage: [u8; 32],
    },
    /// A certificate arrived, and its sharing is active.
    Active {
        key: KeyId,
        position: SharingPosition,
        at_ms: u64,
        /// Digest of the sealed share; zeros if this node holds none.
        sealed: [u8; 32],
        lineage: [u8; 32],
    },
    /// An operator made a sharing active again whose share this node holds. This also lifts an
    /// earlier [`Self::Conflict`].
    Resumed {
        key: KeyId,
        position: SharingPosition,
        at_ms: u64,
        /// Digest of the sealed share.
        sealed: [u8; 32],
        lineage: [u8; 32],
    },
    /// The lineage changed but the active sharing did not: the certificate of a lower sharing on
    /// another branch arrived, or an operator erased the share of an inactive sharing.
    Noted { key: KeyId, position: SharingPosition, lineage: [u8; 32] },
    /// Approvers ordered the key's retirement.
    Retired { key: KeyId, at_ms: u64, statements: Vec<Vec<u8>> },
    /// The key was restored from a backup. It may sign once peers have confirmed its sharing.
    Restored { key: KeyId, position: SharingPosition, at_ms: u64 },
    /// Peers confirmed, against the challenge of one start, that they know no higher sharing.
    Confirmed { key: KeyId, challenge: [u8; 32], at_ms: u64 },
    /// This node exports its share to the recipient named in the order, and no longer signs with
    /// the key.
    Exported {
        key: KeyId,
        /// The order.
        request: RequestId,
        at_ms: u64,
        statements: Vec<Vec<u8>>,
    },
    /// A second sharing is certified for the position of a known one. Both certificates are kept;
    /// that of the key's generation is empty.
    Conflict { key: KeyId, at_ms: u64, one: Vec<u8>, other: Vec<u8> },
    /// Written by earlier builds: this sharing changed the committee or the threshold, and the node
    /// had to be told the spending before `before_ms` (witnessed time).
    Joined { key: KeyId, position: SharingPosition, before_ms: u64 },
    /// Written by earlier builds: the spending that this node inherited from the previous members,
    /// in its own witnessed milliseconds.
    Inherited { key: KeyId, position: SharingPosition, totals: Vec<u8> },
    /// The store was restored from a backup, and spending before `before_ms` (witnessed time) is
    /// unknown. A restore without keys writes wall time, at which the witnessed time of a new store
    /// starts.
    Blind { before_ms: u64 },
    /// From `from_ms` (witnessed time) on, the cluster file lists these node numbers.
    Nodes { from_ms: u64, nodes: Vec<u16> },
    /// Other nodes' spending before `before_ms` (witnessed time) is unknown, because this node was
    /// absent or not informed. [`u64::MAX`] stands for its first start.
    Late { before_ms: u64 },
    /// The operator who restored the store declared the nodes with these numbers permanently lost.
    Lost { nodes: Vec<u16> },
    /// This node is catching up. Its policy history must contain the policy version `anchor`,
    /// unless that is all zeros.
    CatchingUp { anchor: [u8; 32] },
    /// Catching up ended at `at_ms` (Unix milliseconds), or the store never needed it.
    CaughtUp { at_ms: u64 },
    /// From `at_ms` (witnessed time) on, the operator declares these nodes lost too, in addition to
    /// those of `Lost`. The row replaces any earlier one of its kind.
    Discounted { at_ms: u64, nodes: Vec<u16> },
    /// From `at_ms` (Unix milliseconds) on, the store keeps the history of transfers. Zero in a
    /// store that always has.
    Upgraded { at_ms: u64 },
    /// At `at_ms`, the node learnt that it was reverted. Its audit log had the id `log`. From this
    /// row on, the store counts as restored from a backup at that time.
    Reverted { log: [u8; 16], at_ms: u64 },
    /// At `at_ms` (witnessed time), the node closed the list of quota holders that the policy version
    /// `replaced_by` has replaced.
    HolderListClosed { replaced_by: [u8; 32], at_ms: u64 },
}

impl SharingRecord {
    /// Returns the row's unique key in the table, which is not a key id. It starts with the same
    /// kind byte as the body.
    pub(crate) fn key(&self) -> Vec<u8> {
        match self {
            Self::Known { key, .. } => Writer::new().u8(1).fixed(key.as_bytes()).finish(),
            Self::Prepared { key, position, .. } => sharing_header(2, key, *position).finish(),
            Self::Active { key, position, .. } => sharing_header(3, key, *position).finish(),
            // A side-branch certificate that was dropped can be recorded again.
            Self::Noted { key, position, lineage } => {
                sharing_header(7, key, *position).fixed(lineage).finish()
            }
            Self::Resumed { key, position, .. } => sharing_header(16, key, *position).finish(),
            Self::Blind { before_ms } => Writer::new().u8(8).u64(*before_ms).finish(),
            Self::Nodes { from_ms, .. } => Writer::new().u8(13).u64(*from_ms).finish(),
            Self::Late { .. } => Writer::new().u8(14).finish(),
            Self::Lost { .. } => Writer::new().u8(15).finish(),
            Self::CatchingUp { .. } => Writer::new().u8(17).finish(),
            Self::CaughtUp { at_ms } => Writer::new().u8(18).u64(*at_ms).finish(),
            Self::Upgraded { .. } => Writer::new().u8(20).finish(),
            Self::Discounted { .. } | Self::Reverted { .. } | Self::HolderListClosed { .. } => {
                self.encode()
            }
            Self::Joined { key, position, .. } => sharing_header(11, key, *position).finish(),
            Self::Inherited { key, position, .. } => sharing_header(12, key, *position).finish(),
            Self::Retired { key, .. } => Writer::new().u8(4).fixed(key.as_bytes()).finish(),
            Self::Exported { key, request, .. } => {
                Writer::new().u8(9).fixed(key.as_bytes()).fixed(request.as_bytes()).finish()
            }
            Self::Conflict { key, .. } => Writer::new().u8(10).fixed(key.as_bytes()).finish(),
            Self::Restored { key, position, .. } => sharing_header(5, key, *position).finish(),
            Self::Confirmed { key, challenge, .. } => {
                Writer::new().u8(6).fixed(key.as_bytes()).fixed(challenge).finish()
            }
        }
    }

    pub(crate) fn encode(&self) -> Vec<u8> {
        match self {
            Self::Known { key, name, request, part, parts, at_ms, lineage } => Writer::new()
                .u8(1)
                .fixed(key.as_bytes())
                .bytes(name.as_bytes())
                .fixed(request.as_bytes())
                .bytes(part)
                .list(parts)
                .u64(*at_ms)
                .fixed(lineage),
            Self::Prepared { key, position, sharing, request, holds, part, sealed, lineage } => {
                sharing_header(2, key, *position)
                    .fixed(sharing.as_bytes())
                    .fixed(request.as_bytes())
                    .u8(u8::from(*holds))
                    .bytes(part)
                    .fixed(sealed)
                    .fixed(lineage)
            }
            Self::Active { key, position, at_ms, sealed, lineage } => {
                sharing_header(3, key, *position).u64(*at_ms).fixed(sealed).fixed(lineage)
            }
            Self::Noted { key, position, lineage } => {
                sharing_header(7, key, *position).fixed(lineage)
            }
            Self::Retired { key, at_ms, statements } => {
                Writer::new().u8(4).fixed(key.as_bytes()).u64(*at_ms).list(statements)
            }
            Self::Exported { key, request, at_ms, statements } => Writer::new()
                .u8(9)
                .fixed(key.as_bytes())
                .fixed(request.as_bytes())
                .u64(*at_ms)
                .list(statements),
            Self::Conflict { key, at_ms, one, other } => {
                Writer::new().u8(10).fixed(key.as_bytes()).u64(*at_ms).bytes(one).bytes(other)
            }
            Self::Joined { key, position, before_ms } => {
                sharing_header(11, key, *position).u64(*before_ms)
            }
            Self::Inherited { key, position, totals } => {
                sharing_header(12, key, *position).bytes(totals)
            }
            Self::Restored { key, position, at_ms } => {
                sharing_header(5, key, *position).u64(*at_ms)
            }
            Self::Confirmed { key, challenge, at_ms } => {
                Writer::new().u8(6).fixed(key.as_bytes()).fixed(challenge).u64(*at_ms)
            }
            Self::Resumed { key, position, at_ms, sealed, lineage } => {
                sharing_header(16, key, *position).u64(*at_ms).fixed(sealed).fixed(lineage)
            }
            Self::Blind { before_ms } => Writer::new().u8(8).fixed(&[0; 32]).u64(*before_ms),
            Self::Late { before_ms } => Writer::new().u8(14).fixed(&[0; 32]).u64(*before_ms),
            Self::Nodes { from_ms, nodes } => {
                Writer::new().u8(13).fixed(&[0; 32]).u64(*from_ms).list(&encode_numbers(nodes))
            }
            Self::Lost { nodes } => {
                Writer::new().u8(15).fixed(&[0; 32]).list(&encode_numbers(nodes))
            }
            Self::CatchingUp { anchor } => Writer::new().u8(17).fixed(anchor),
            Self::CaughtUp { at_ms } => Writer::new().u8(18).fixed(&[0; 32]).u64(*at_ms),
            Self::Upgraded { at_ms } => Writer::new().u8(20).fixed(&[0; 32]).u64(*at_ms),
            Self::Reverted { log, at_ms } => {
                Writer::new().u8(21).fixed(&[0; 32]).fixed(log).u64(*at_ms)
            }
            Self::HolderListClosed { replaced_by, at_ms } => {
                Writer::new().u8(22).fixed(replaced_by).u64(*at_ms)
            }
            Self::Discounted { at_ms, nodes } => {
                Writer::new().u8(19).fixed(&[0; 32]).u64(*at_ms).list(&encode_numbers(nodes))
            }
        }
        .finish()
    }

    /// Decodes the body of a row.
    pub fn decode(bytes: &[u8]) -> Result<Self, Malformed> {
        let mut reader = Reader::new("sharing", bytes);
        let kind = reader.u8()?;
        let key = KeyId::from_bytes(reader.array()?);
        let record = match kind {
            1 => Self::Known {
                key,
                name: reader.text()?,
                request: CeremonyId::from_bytes(reader.array()?),
                part: reader.bytes()?.to_vec(),
                parts: read_list(&mut reader)?,
                at_ms: reader.u64()?,
                lineage: reader.array()?,
            },
            2 => Self::Prepared {
                key,
                position: read_position(&mut reader)?,
                sharing: SharingId::from_bytes(reader.array()?),
                request: CeremonyId::from_bytes(reader.array()?),
                holds: match reader.u8()? {
                    0 => false,
                    1 => true,
                    _ => return Err(BAD),
                },
                part: reader.bytes()?.to_vec(),
                sealed: reader.array()?,
                lineage: reader.array()?,
            },
            3 => Self::Active {
                key,
                position: read_position(&mut reader)?,
                at_ms: reader.u64()?,
                sealed: reader.array()?,
                lineage: reader.array()?,
            },
            4 => Self::Retired { key, at_ms: reader.u64()?, statements: read_list(&mut reader)? },
            5 => {
                Self::Restored { key, position: read_position(&mut reader)?, at_ms: reader.u64()? }
            }
            6 => Self::Confirmed { key, challenge: reader.array()?, at_ms: reader.u64()? },
            8 if key == NO_KEY => Self::Blind { before_ms: reader.u64()? },
            9 => Self::Exported {
                key,
                request: RequestId::from_bytes(reader.array()?),
                at_ms: reader.u64()?,
                statements: read_list(&mut reader)?,
            },
            10 => Self::Conflict {
                key,
                at_ms: reader.u64()?,
                one: reader.bytes()?.to_vec(),
                other: reader.bytes()?.to_vec(),
            },
            11 => Self::Joined {
                key,
                position: read_position(&mut reader)?,
                before_ms: reader.u64()?,
            },
            12 => Self::Inherited {
                key,
                position: read_position(&mut reader)?,
                totals: reader.bytes()?.to_vec(),
            },
            7 => {
                Self::Noted { key, position: read_position(&mut reader)?, lineage: reader.array()? }
            }
            13 if key == NO_KEY => {
                Self::Nodes { from_ms: reader.u64()?, nodes: read_numbers(&mut reader)? }
            }
            15 if key == NO_KEY => Self::Lost { nodes: read_numbers(&mut reader)? },
            14 if key == NO_KEY => Self::Late { before_ms: reader.u64()? },
            16 => Self::Resumed {
                key,
                position: read_position(&mut reader)?,
                at_ms: reader.u64()?,
                sealed: reader.array()?,
                lineage: reader.array()?,
            },
            17 => Self::CatchingUp { anchor: *key.as_bytes() },
            18 if key == NO_KEY => Self::CaughtUp { at_ms: reader.u64()? },
            19 if key == NO_KEY => {
                Self::Discounted { at_ms: reader.u64()?, nodes: read_numbers(&mut reader)? }
            }
            20 if key == NO_KEY => Self::Upgraded { at_ms: reader.u64()? },
            21 if key == NO_KEY => Self::Reverted { log: reader.array()?, at_ms: reader.u64()? },
            22 => Self::HolderListClosed { replaced_by: *key.as_bytes(), at_ms: reader.u64()? },
            _ => return Err(BAD),
        };

        reader.finish()?;
        Ok(record)
    }
}

fn sharing_header(kind: u8, key: &KeyId, position: SharingPosition) -> Writer {
    Writer::new().u8(kind).fixed(key.as_bytes()).u32(position.0).u32(position.1)
}

fn read_position(reader: &mut Reader<'_>) -> Result<SharingPosition, Malformed> {
    Ok((reader.u32()?, reader.u32()?))
}

fn encode_numbers(nodes: &[u16]) -> Vec<[u8; 2]> {
    nodes.iter().map(|node| node.to_be_bytes()).collect()
}

fn read_numbers(reader: &mut Reader<'_>) -> Result<Vec<u16>, Malformed> {
    let number = |bytes: &[u8]| bytes.try_into().map(u16::from_be_bytes);
    let nodes = reader.list()?.into_iter().map(number);
    nodes.collect::<Result<_, _>>().map_err(|_| BAD)
}

fn read_list(reader: &mut Reader<'_>) -> Result<Vec<Vec<u8>>, Malformed> {
    Ok(reader.list()?.into_iter().map(<[u8]>::to_vec).collect())
}

/// Builds a row of the sharing log.
pub fn append_sharing_record(record: &SharingRecord) -> Change {
    Change::Append { table: Table::Sharings, key: record.key(), body: record.encode() }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_row_has_one_encoding() {
        let key = KeyId::from_bytes([1; 32]);
        let position = (2, 3);
        let all = [
            SharingRecord::Known {
                key,
                name: "hot".to_owned(),
                request: CeremonyId::from_bytes([2; 32]),
                part: vec![7],
                parts: vec![vec![1], vec![]],
                at_ms: 5,
                lineage: [3; 32],
            },
            SharingRecord::Prepared {
                key,
                position,
                sharing: SharingId::from_bytes([4; 32]),
                request: CeremonyId::from_bytes([5; 32]),
                holds: true,
                part: vec![8, 8],
                sealed: [6; 32],
                lineage: [7; 32],
            },
            SharingRecord::Active { key, position, at_ms: 9, sealed: [0; 32], lineage: [8; 32] },
            SharingRecord::Resumed { key, position, at_ms: 9, sealed: [1; 32], lineage: [8; 32] },
            SharingRecord::Noted { key, position, lineage: [8; 32] },
            SharingRecord::Retired { key, at_ms: 9, statements: vec![vec![4]] },
            SharingRecord::Restored { key, position, at_ms: 9 },
            SharingRecord::Reverted { log: [7; 16], at_ms: 9 },
            SharingRecord::Confirmed { key, challenge: [9; 32], at_ms: 9 },
            SharingRecord::Blind { before_ms: 8 },
            SharingRecord::Late { before_ms: 8 },
            SharingRecord::Nodes { from_ms: 8, nodes: vec![1, 2] },
            SharingRecord::HolderListClosed { replaced_by: [4; 32], at_ms: 9 },
            SharingRecord::Lost { nodes: vec![3] },
            SharingRecord::Upgraded { at_ms: 9 },
            SharingRecord::CatchingUp { anchor: [4; 32] },
            SharingRecord::CaughtUp { at_ms: 9 },
            SharingRecord::Discounted { at_ms: 9, nodes: vec![3] },
            SharingRecord::Exported {
                key,
                request: RequestId::from_bytes([3; 32]),
                at_ms: 9,
                statements: vec![vec![4]],
            },
            SharingRecord::Joined { key, position, before_ms: 8 },
            SharingRecord::Inherited { key, position, totals: vec![1] },
            SharingRecord::Conflict { key, at_ms: 9, one: Vec::new(), other: vec![1, 2] },
        ];
        let mut keys = std::collections::BTreeSet::new();
        for record in all {
            let bytes = record.encode();
            assert_eq!(SharingRecord::decode(&bytes).as_ref(), Ok(&record));
            assert!(keys.insert(record.key()));
            for end in 0..bytes.len() {
                assert!(SharingRecord::decode(&bytes[..end]).is_err());
            }
        }
    }
}
