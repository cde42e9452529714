//! The rows of the ledger, this node's record of spending under rolling limits, and their encoding.
//!
//! A node reserves quota before it releases a signature share for a signing *package*, or a
//! *reservation proof* that lets other nodes sign. A proof names one *sharing*, one split of the
//! key into shares. Its reservation is refunded once all members of that sharing have given
//! *non-signing commitments*: promises never to sign the request.
//!
//! Row keys and bodies each start with a byte for their kind. In a key, 1 is a reservation for a
//! share, 2 one for a proof, 3 a commitment and 4 a refund. In a body, 1 is either reservation, 2 a
//! commitment and 3 a refund. Decoding requires sets in ascending order, so that each row has one
//! encoding.

use std::collections::{BTreeMap, BTreeSet};

use quorate_core::id::{KeyId, NodeId};
use quorate_policy::chain::{Address, Asset, Chain};
use quorate_policy::id::WalletId;
use quorate_policy::ledger::Debit;
use quorate_policy::limit_counter::{CountedQuantity, LimitCounter};
use quorate_policy::quota_share::QuotaShare;
use quorate_policy::reservations::QuotaReservation;
use quorate_policy::time::Period;

use crate::codec::{Malformed, Reader, Writer};
use crate::id::{RequestDigest, SubjectId};
use crate::keyring::record::SharingPosition;
use crate::rows::{Change, Table};
use crate::time::{WallTime, WitnessedTime};

const BAD: Malformed = Malformed("ledger row");

/// A row of the ledger.
#[derive(Clone, Debug, PartialEq, Eq)]
#[expect(clippy::large_enum_variant, reason = "nearly all rows are reservations; none is kept")]
#[expect(missing_docs, reason = "each variant describes its fields")]
pub enum LedgerRow {
    /// Quota was reserved for a request.
    Reserved(Reservation),
    /// This node has committed not to sign a request or a round, which expires at `expires_at`.
    NonSigning { subject: SubjectId, expires_at: WallTime },
    /// A request's reservation was refunded. `number` is that of the row, as in [`Reservation`].
    Refunded { intent: RequestDigest, number: u32 },
}

/// A request's reservation. It replaces any earlier one.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Reservation {
    /// Digest of the intent.
    pub(crate) intent: RequestDigest,
    /// The sequence number of this row among the request's rows.
    pub(crate) number: u32,
    /// Hash of the exact package, if the reservation is for a share that may have been released.
    pub(crate) package: Option<[u8; 32]>,
    /// The witnessed time of the reservation.
    pub(crate) reserved_at: WitnessedTime,
    /// The intent's expiry.
    pub(crate) expires_at: WallTime,
    /// Digest of the raw transaction.
    pub(crate) raw: [u8; 32],
    /// The ids of the conflict keys that the transaction consumes on its chain.
    pub(crate) conflicts: Vec<[u8; 32]>,
    /// Identifies the requests of which the chain accepts at most one.
    pub(crate) version: [u8; 32],
    /// Gross outflow.
    pub(crate) debits: Vec<Debit>,
    /// The node reserved `1/divisor` of the debits in every scope; nothing if it is zero.
    pub(crate) divisor: u16,
    /// Limit counters on which it reserved another amount.
    pub(crate) quota_shares: BTreeMap<LimitCounter, QuotaShare>,
    /// The sharing for which it issued a reservation proof, if any.
    pub(crate) proof_scope: Option<ProofScope>,
}

/// The sharing that a reservation proof names, and its possible signers.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ProofScope {
    /// The key's id.
    pub key: KeyId,
    /// The sharing's position.
    pub position: SharingPosition,
    /// The ids of the nodes whose non-signing commitments a refund requires.
    pub members: BTreeSet<NodeId>,
}

impl LedgerRow {
    /// The request or round that the row is about.
    pub fn subject(&self) -> SubjectId {
        match self {
            Self::Reserved(Reservation { intent, .. }) | Self::Refunded { intent, .. } => {
                (*intent).into()
            }
            Self::NonSigning { subject, .. } => *subject,
        }
    }

    /// The row's key.
    pub fn key(&self) -> Vec<u8> {
        match self {
            Self::Reserved(reservation) => match &reservation.package {
                Some(package) => share_key(&reservation.intent, package),
                None => numbered(2, &reservation.intent, reservation.number),
            },
            Self::NonSigning { subject, .. } => {
                Writer::new().u8(3).fixed(subject.as_bytes()).finish()
            }
            Self::Refunded { intent, number } => numbered(4, intent, *number),
        }
    }

    /// The change that writes it.
    pub(crate) fn append(&self) -> Change {
        Change::Append { table: Table::Ledger, key: self.key(), body: self.encode() }
    }

    /// Encodes the body of the row.
    pub fn encode(&self) -> Vec<u8> {
        match self {
            Self::Reserved(reservation) => reservation.encode(),
            Self::NonSigning { subject, expires_at } => {
                Writer::new().u8(2).fixed(subject.as_bytes()).u64(expires_at.as_ms()).finish()
            }
            Self::Refunded { intent, number } => {
                Writer::new().u8(3).fixed(intent.as_bytes()).u32(*number).finish()
            }
        }
    }

    /// Decodes the body of a row.
    pub fn decode(bytes: &[u8]) -> Result<Self, Malformed> {
        let mut reader = Reader::new("ledger row", bytes);
        let row = match reader.u8()? {
            1 => Self::Reserved(Reservation::read(&mut reader)?),
            2 => Self::NonSigning {
                subject: SubjectId::from_bytes(reader.array()?),
                expires_at: WallTime::from_ms(reader.u64()?),
            },
            3 => Self::Refunded {
                intent: RequestDigest::from_bytes(reader.array()?),
                number: reader.u32()?,
            },
            _ => return Err(BAD),
        };
        reader.finish()?;
        Ok(row)
    }
}

/// The key of the row that permits one share.
pub fn share_key(intent: &RequestDigest, package: &[u8; 32]) -> Vec<u8> {
    Writer::new().u8(1).fixed(intent.as_bytes()).fixed(package).finish()
}

fn numbered(kind: u8, intent: &RequestDigest, number: u32) -> Vec<u8> {
    Writer::new().u8(kind).fixed(intent.as_bytes()).u32(number).finish()
}

impl Reservation {
    /// Returns one row for each package, or one row if there is none. They must be committed
    /// together, in this order.
    ///
    /// The ledger takes a request's conflict keys from its first row and its amounts from the last.
    /// The rows between omit both, or a transaction's rows would grow with the square of its
    /// inputs.
    pub(crate) fn into_rows(self, packages: &[[u8; 32]]) -> Vec<LedgerRow> {
        let Some((last, others)) = packages.split_last() else {
            return vec![LedgerRow::Reserved(self)];
        };

        let brief = |package: &[u8; 32]| Self {
            package: Some(*package),
            conflicts: Vec::new(),
            debits: Vec::new(),
            quota_shares: BTreeMap::new(),
            proof_scope: None,
            ..self
        };
        let mut rows: Vec<Self> = others.iter().map(brief).collect();
        if let Some(first) = rows.first_mut() {
            *first = Self { package: first.package, ..self.clone() };
        }

        let first_number = self.number;
        rows.push(Self { package: Some(*last), ..self });
        let numbered = (0..).zip(rows).map(|(offset, row): (u32, Self)| Self {
            number: first_number.saturating_add(offset),
            ..row
        });
        numbered.map(LedgerRow::Reserved).collect()
    }

    /// Returns the reservation as it counts towards limits.
    pub fn booking(&self) -> QuotaReservation {
        let shares = match self.divisor {
            0 => QuotaReservation::default(),
            divisor => QuotaReservation::of_debits(self.reserved_at.as_ms(), &self.debits, divisor),
        };
        QuotaReservation {
            at_ms: self.reserved_at.as_ms(),
            parts: self.quota_shares.clone(),
            ..shares
        }
    }

    fn encode(&self) -> Vec<u8> {
        let debits: Vec<Vec<u8>> = self.debits.iter().map(encode_debit).collect();
        let quota_shares: Vec<Vec<u8>> = self
            .quota_shares
            .iter()
            .map(|(counter, amount)| encode_quota_share(counter, amount))
            .collect();
        let proof_scope = self.proof_scope.as_ref().map(|proof_scope| {
            let members: Vec<&NodeId> = proof_scope.members.iter().collect();
            Writer::new()
                .fixed(proof_scope.key.as_bytes())
                .u32(proof_scope.position.0)
                .u32(proof_scope.position.1)
                .list(&members)
                .finish()
        });

        Writer::new()
            .u8(1)
            .fixed(self.intent.as_bytes())
            .u32(self.number)
            .bytes(self.package.as_ref().map_or(&[], <[u8; 32]>::as_slice))
            .u64(self.reserved_at.as_ms())
            .u64(self.expires_at.as_ms())
            .fixed(&self.raw)
            .list(&self.conflicts)
            .fixed(&self.version)
            .list(&debits)
            .u16(self.divisor)
            .list(&quota_shares)
            .bytes(&proof_scope.unwrap_or_default())
            .finish()
    }

    fn read(reader: &mut Reader<'_>) -> Result<Self, Malformed> {
        Ok(Self {
            intent: RequestDigest::from_bytes(reader.array()?),
            number: reader.u32()?,
            package: match reader.bytes()? {
                [] => None,
                package => Some(package.try_into().map_err(|_| BAD)?),
            },
            reserved_at: WitnessedTime::from_ms(reader.u64()?),
            expires_at: WallTime::from_ms(reader.u64()?),
            raw: reader.array()?,
            conflicts: digests(reader)?,
            version: reader.array()?,
            debits: debits(reader)?,
            divisor: reader.u16()?,
            quota_shares: quota_shares(reader)?,
            proof_scope: match reader.bytes()? {
                [] => None,
                bytes => Some(ProofScope::decode(bytes)?),
            },
        })
    }
}

impl ProofScope {
    fn decode(bytes: &[u8]) -> Result<Self, Malformed> {
        let mut reader = Reader::new("ledger row", bytes);
        let key = KeyId::from_bytes(reader.array()?);
        let position = (reader.u32()?, reader.u32()?);
        let listed = digests(&mut reader)?;
        reader.finish()?;
        let ascending = listed.is_sorted_by(|previous, next| previous < next);
        if !ascending {
            return Err(BAD);
        }
        Ok(Self { key, position, members: listed.into_iter().map(NodeId::from_bytes).collect() })
    }
}

pub(crate) fn digests(reader: &mut Reader<'_>) -> Result<Vec<[u8; 32]>, Malformed> {
    let listed = reader.list()?.into_iter();
    listed.map(|digest| digest.try_into().map_err(|_| BAD)).collect()
}

pub(crate) fn debits(reader: &mut Reader<'_>) -> Result<Vec<Debit>, Malformed> {
    reader.list()?.into_iter().map(decode_debit).collect()
}

fn quota_shares(reader: &mut Reader<'_>) -> Result<BTreeMap<LimitCounter, QuotaShare>, Malformed> {
    let listed = reader.list()?.into_iter().map(decode_quota_share);
    let listed: Vec<(LimitCounter, QuotaShare)> = listed.collect::<Result<_, _>>()?;
    let ascending = listed.is_sorted_by(|(previous, _), (next, _)| previous < next);
    if ascending { Ok(listed.into_iter().collect()) } else { Err(BAD) }
}

fn encode_quota_share(counter: &LimitCounter, quota_share: &QuotaShare) -> Vec<u8> {
    Writer::new()
        .bytes(counter.scope().as_bytes())
        .u64(counter.window().as_ms())
        .u8(u8::from(counter.counted() == CountedQuantity::Requests))
        .fixed(&quota_share.to_be_bytes())
        .finish()
}

fn decode_quota_share(bytes: &[u8]) -> Result<(LimitCounter, QuotaShare), Malformed> {
    let mut reader = Reader::new("ledger row", bytes);
    let scope = reader.text()?;
    let window = Period::from_ms(reader.u64()?);
    let counted = match reader.u8()? {
        0 => CountedQuantity::Amounts,
        1 => CountedQuantity::Requests,
        _ => return Err(BAD),
    };
    let quota_share = QuotaShare::from_be_bytes(reader.array()?);
    reader.finish()?;
    let counter = LimitCounter::named(&scope, window, counted).ok_or(BAD)?;
    Ok((counter, quota_share))
}

fn encode_debit(debit: &Debit) -> Vec<u8> {
    let to = debit.destination.map(|to| to.to_string()).unwrap_or_default();
    Writer::new()
        .bytes(debit.wallet.as_str().as_bytes())
        .bytes(debit.chain.to_string().as_bytes())
        .bytes(to.as_bytes())
        .bytes(debit.asset.to_string().as_bytes())
        .fixed(&debit.amount.to_be_bytes())
        .finish()
}

fn decode_debit(bytes: &[u8]) -> Result<Debit, Malformed> {
    let mut reader = Reader::new("ledger row", bytes);
    let wallet = WalletId::parse(&reader.text()?).map_err(|_| BAD)?;
    let chain = Chain::parse(&reader.text()?).map_err(|_| BAD)?;
    let to = reader.text()?;
    let destination =
        if to.is_empty() { None } else { Some(Address::parse(&to).map_err(|_| BAD)?) };
    let asset = Asset::parse(&reader.text()?).map_err(|_| BAD)?;
    let amount = quorate_policy::amount::Amount::from_be_bytes(reader.array()?);
    reader.finish()?;
    Ok(Debit { wallet, chain, destination, asset, amount })
}
