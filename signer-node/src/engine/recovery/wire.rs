//! The messages with which a node that is catching up reads a peer's history. Their first byte is
//! [`HISTORY`], the second their kind. A `u32be` follows, which a reply repeats from its query.
//!
//! A restored or joining node is *catching up* until its peers or its operator vouch for its
//! governance records. A peer's *report* lists the ids of its records and its policy in force.
//!
//! | kind | contents |
//! |---|---|
//! | 1 | asks for a page of the report: the id after which it starts, or nothing |
//! | 2 | the page: `u8` 0 joining, 1 current, 2 restored or 3 current with an open vote, `u64be` version, its hash, the pending hash, list of records |
//! | 3 | asks for records: list of ids |
//! | 4 | `u16be` number of those ids that are answered, and `Records` with the ones that fit |
//!
//! An id that may be absent has a length prefix. A listed record is its id, its `u64be` time and
//! its `u8` class: 0 a policy version, 1 a record that only forbids, 2 one received while catching
//! up, 3 any other.

use std::collections::BTreeMap;

use prost::Message as _;
use quorate_node_state::codec::{Malformed, Reader, Writer};
use quorate_policy::records::book::catch_up::{
    HistoryReport, ListedRecord, PolicyReport, RecordClass,
};
use quorate_policy::records::{Moment, RecordId, RecordSet};
use quorate_proto::v1;
use quorate_tls::nested::MAX_MESSAGE;

/// First byte of a message about a node's history.
pub(crate) const HISTORY: u8 = 8;

/// The number of records in a page of a report. A shorter page is the last.
pub(super) const PAGE_RECORDS: usize = 8_192;

/// The most records that one query asks for.
pub(super) const MAX_WANTED: usize = 1_024;

const BAD: Malformed = Malformed("history");

const CLASSES: [RecordClass; 4] =
    [RecordClass::Version, RecordClass::Stop, RecordClass::Provisional, RecordClass::Other];

#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Query {
    Page(Option<RecordId>),
    Records(Vec<RecordId>),
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Reply {
    Page(HistoryReport),
    /// The number of ids that are answered, and the encoded records.
    Records(u16, Vec<u8>),
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Message {
    Query(u32, Query),
    Reply(u32, Reply),
}

fn optional(id: Option<&RecordId>) -> &[u8] {
    id.map_or(&[], |id| id.as_bytes())
}

fn read_id(bytes: &[u8]) -> Result<RecordId, Malformed> {
    bytes.try_into().map(RecordId::from_bytes).map_err(|_| BAD)
}

fn read_optional(reader: &mut Reader<'_>) -> Result<Option<RecordId>, Malformed> {
    Some(reader.bytes()?).filter(|bytes| !bytes.is_empty()).map(read_id).transpose()
}

fn write_page(writer: Writer, page: &HistoryReport) -> Writer {
    let listed = |(id, record): (&RecordId, &ListedRecord)| {
        let class = (0..).zip(CLASSES).find(|(_, class)| *class == record.class);
        Writer::new()
            .fixed(id.as_bytes())
            .u64(record.at_ms)
            .u8(class.map_or(0, |(code, _)| code))
            .finish()
    };

    let PolicyReport { is_current, is_restored, in_force, pending, has_voted } = page.policy;
    let stage = match (is_restored, is_current) {
        (true, _) => 2,
        (false, true) if has_voted => 3,
        (false, is_current) => is_current.into(),
    };

    writer
        .u8(stage)
        .u64(in_force.map_or(0, |(version, _)| version))
        .bytes(optional(in_force.as_ref().map(|(_, id)| id)))
        .bytes(optional(pending.as_ref()))
        .list(&page.records.iter().map(listed).collect::<Vec<_>>())
}

fn read_page(reader: &mut Reader<'_>) -> Result<HistoryReport, Malformed> {
    let stage = reader.u8()?;
    if stage > 3 {
        return Err(BAD);
    }
    let is_current = stage == 1 || stage == 3;
    let is_restored = stage == 2;
    let has_voted = stage == 3;
    let in_force = match (reader.u64()?, read_optional(reader)?) {
        (0, None) => None,
        (version, hash) => Some((version, hash.ok_or(BAD)?)),
    };
    let policy = PolicyReport {
        is_current,
        is_restored,
        in_force,
        pending: read_optional(reader)?,
        has_voted,
    };

    let mut records = BTreeMap::new();
    for bytes in reader.list()? {
        let mut reader = Reader::new("history", bytes);
        let id = RecordId::from_bytes(reader.array()?);
        let at_ms = reader.u64()?;
        let class = *CLASSES.get(usize::from(reader.u8()?)).ok_or(BAD)?;
        reader.finish()?;
        if records.last_key_value().is_some_and(|(last, _)| *last >= id) {
            return Err(BAD);
        }
        records.insert(id, ListedRecord { at_ms, class });
    }
    Ok(HistoryReport { policy, records })
}

impl Message {
    pub(crate) fn encode(&self) -> Vec<u8> {
        let start = |kind, number: &u32| Writer::new().u8(HISTORY).u8(kind).u32(*number);
        match self {
            Self::Query(number, Query::Page(after)) => {
                start(1, number).bytes(optional(after.as_ref()))
            }
            Self::Reply(number, Reply::Page(page)) => write_page(start(2, number), page),
            Self::Query(number, Query::Records(ids)) => {
                start(3, number).list(&ids.iter().map(RecordId::as_bytes).collect::<Vec<_>>())
            }
            Self::Reply(number, Reply::Records(answered, records)) => {
                start(4, number).u16(*answered).bytes(records)
            }
        }
        .finish()
    }

    pub(crate) fn decode(bytes: &[u8]) -> Result<Self, Malformed> {
        let mut reader = Reader::new("history", bytes);
        let start = reader.array()?;
        let number = reader.u32()?;

        let message = match start {
            [HISTORY, 1] => Self::Query(number, Query::Page(read_optional(&mut reader)?)),
            [HISTORY, 2] => Self::Reply(number, Reply::Page(read_page(&mut reader)?)),
            [HISTORY, 3] => {
                let ids = reader.list()?.into_iter().map(read_id);
                Self::Query(number, Query::Records(ids.collect::<Result<_, _>>()?))
            }
            [HISTORY, 4] => {
                Self::Reply(number, Reply::Records(reader.u16()?, reader.bytes()?.to_vec()))
            }
            _ => return Err(BAD),
        };
        reader.finish()?;
        Ok(message)
    }
}

/// Answers a peer's query. `base` is set while this node is catching up itself.
pub(super) fn answer_query(
    query: &Query,
    book: &RecordSet,
    base: Option<&RecordSet>,
    now: &Moment,
) -> Reply {
    let ids = match query {
        Query::Page(after) => return Reply::Page(book.report(base, (*after, PAGE_RECORDS), now)),
        Query::Records(ids) => ids,
    };

    let mut answered = 0_u16;
    let mut records = v1::Records::default();
    // 64 bytes are left for the message's header, and 8 for the framing of each record.
    let mut free_bytes = MAX_MESSAGE - 64;
    for id in ids.iter().take(MAX_WANTED) {
        if let Some(record) = book.accepted(id).map(|(record, _)| v1::Record::from(record)) {
            match free_bytes.checked_sub(record.encoded_len().saturating_add(8)) {
                Some(left) => {
                    free_bytes = left;
                    records.records.push(record);
                }
                // It fits no message, and must come from a coordinator or in a file.
                None if records.records.is_empty() => {}
                None => break,
            }
        }
        answered = answered.saturating_add(1);
    }
    Reply::Records(answered, records.encode_to_vec())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_message_has_one_encoding_and_a_full_page_fits_a_session() {
        let id = |number: usize| {
            let mut bytes = [0; 32];
            bytes[..8].copy_from_slice(&(number as u64).to_be_bytes());
            RecordId::from_bytes(bytes)
        };
        let page = |count: usize| {
            let is_current = count <= 5;
            let is_restored = count == 6;
            let in_force = Some((2, id(1)));
            let has_voted = count == 4;
            let policy =
                PolicyReport { is_current, is_restored, in_force, pending: None, has_voted };
            let listed = |n: usize| (id(n), ListedRecord { at_ms: 9, class: CLASSES[n % 4] });
            Reply::Page(HistoryReport { policy, records: (0..count).map(listed).collect() })
        };
        for message in [
            Message::Query(1, Query::Page(None)),
            Message::Query(2, Query::Page(Some(id(3)))),
            Message::Query(3, Query::Records(vec![id(1), id(2)])),
            Message::Reply(4, page(4)),
            Message::Reply(4, page(5)),
            Message::Reply(4, page(6)),
            Message::Reply(4, page(7)),
            Message::Reply(5, Reply::Records(2, vec![1, 2, 3])),
        ] {
            let bytes = message.encode();
            assert_eq!(Message::decode(&bytes), Ok(message));
            assert!((0..bytes.len()).all(|end| Message::decode(&bytes[..end]).is_err()));
        }
        assert!(Message::Reply(0, page(PAGE_RECORDS)).encode().len() <= MAX_MESSAGE);
    }
}
