//! This node's quota reservations and first-seen times, in memory and on disk.

use std::cell::Cell;
use std::collections::BTreeMap;

use quorate_policy::amount::Amount;
use quorate_policy::bookings::Booking;
use quorate_policy::conflict::ConflictKey;
use quorate_policy::division::{most_believed, own_part};
use quorate_policy::ledger::{LedgerView, ScopeKey};
use quorate_policy::meter::{Counted, Meter, Metered, Weighed};
use quorate_policy::part::Part;
use quorate_policy::time::Period;
use quorate_proto::link::Voucher;

use super::Memory;
use crate::simulator::bug::Bug;
use crate::simulator::disk::{Change, DiskImage, Table};
use crate::simulator::quota::{LimitQuery, QuotaState, told};

/// A request's reservation, which replaces any earlier one.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Entry {
    pub(super) at_ms: u64,
    /// The sequence number of this row among the request's rows.
    pub(super) number: u32,
    pub(super) raw_digest: [u8; 32],
    pub(super) parts: BTreeMap<Meter, Part>,
}

/// All reservations of this node.
pub(super) struct Ledger {
    pub(super) keeper: QuotaState,
    by_raw: BTreeMap<[u8; 32], [u8; 32]>,
    rows: BTreeMap<[u8; 32], u32>,
}

impl Ledger {
    pub(super) fn new(keeper: QuotaState) -> Self {
        Self { keeper, by_raw: BTreeMap::new(), rows: BTreeMap::new() }
    }

    pub(super) fn record(&mut self, digest: [u8; 32], entry: Entry) {
        self.rows.insert(digest, entry.number + 1);
        self.by_raw.entry(entry.raw_digest).or_insert(digest);
        let booking = Booking { at_ms: entry.at_ms, parts: entry.parts, ..Booking::default() };
        // No two simulated requests are mutually exclusive.
        self.keeper.bookings.book(digest, digest, booking);
    }

    pub(super) fn next_number(&self, digest: &[u8; 32]) -> u32 {
        self.rows.get(digest).copied().unwrap_or_default()
    }
}

/// This node's role in a request.
#[derive(Clone, Copy)]
pub(super) enum Role<'a> {
    /// A signer, with the reservation proofs of other nodes.
    Signer(&'a [Voucher]),
    /// A node that reserves this part for the signers to rely on.
    Voucher(Part),
}

/// The ledger as one request sees it.
pub(super) struct View<'a> {
    pub(super) ledger: &'a Ledger,
    pub(super) digest: [u8; 32],
    pub(super) now_ms: u64,
    /// The key's signing threshold.
    pub(super) threshold: u16,
    /// The higher threshold of key and cluster.
    pub(super) highest: u16,
    pub(super) role: Role<'a>,
    pub(super) bug: Bug,
    /// Set if the remaining quota was insufficient.
    pub(super) lacks_quota: Cell<bool>,
}

impl View<'_> {
    fn asked<'a>(&'a self, meter: &'a Meter) -> LimitQuery<'a> {
        LimitQuery { request: &self.digest, version: &self.digest, meter, now_ms: self.now_ms }
    }

    /// Returns the part that this node must reserve, or its earlier reservation if that is larger.
    fn part(&self, metered: &Metered) -> Part {
        let (keeper, asked) = (&self.ledger.keeper, self.asked(&metered.meter));
        let most = most_believed(metered.asked, self.highest);
        let needed = match self.role {
            Role::Signer(vouchers) => {
                let told = told(vouchers, &metered.meter.digest(), most);
                own_part(metered.asked, self.threshold, told)
            }
            Role::Voucher(part) => part.min(most),
        };
        let needed = match self.bug {
            Bug::SignsUnreserved => needed.min(keeper.room(&asked, self.share(metered))),
            _ => needed,
        };
        needed.max(keeper.booked(&asked))
    }

    fn share(&self, metered: &Metered) -> Part {
        let asked = self.asked(&metered.meter);
        self.ledger.keeper.share(metered.limit, &asked)
    }

    /// Returns the ledger entry to write.
    pub(super) fn entry(&self, raw_digest: &[u8; 32], metered: &[Metered]) -> Entry {
        let parts = metered.iter().map(|one| (one.meter.clone(), self.part(one)));
        Entry {
            at_ms: self.now_ms,
            number: self.ledger.next_number(&self.digest),
            raw_digest: *raw_digest,
            parts: parts.collect(),
        }
    }
}

impl LedgerView for View<'_> {
    fn sum(&self, _scope: &ScopeKey, _since_ms: u64) -> Amount {
        panic!("shared limits are checked with `weigh`")
    }

    fn count(&self, _scope: &ScopeKey, _since_ms: u64) -> u64 {
        panic!("shared limits are checked with `weigh`")
    }

    fn conflict(&self, raw_digest: &[u8; 32]) -> Option<[u8; 32]> {
        let by_raw = self.ledger.by_raw.get(raw_digest).copied();
        by_raw.filter(|other| *other != self.digest)
    }

    fn holder(&self, _key: &[u8; 32], _now_ms: u64) -> Option<[u8; 32]> {
        None
    }

    fn weigh(&self, metered: &Metered, _uses: &[ConflictKey]) -> Option<Weighed> {
        let (part, share) = (self.part(metered), self.share(metered));
        let asked = self.asked(&metered.meter);
        if part.is_zero() || self.ledger.keeper.fits(&asked, part, share) {
            return Some(Weighed::Fits);
        }
        self.lacks_quota.set(true);
        Some(Weighed::Exceeds {
            message: format!("{}: insufficient quota for {part}", metered.name),
            remedy: None,
        })
    }
}

/// Returns the key of the row that permits one signature share.
pub(super) fn row_key(digest: &[u8; 32], package: &[u8; 32]) -> Vec<u8> {
    [digest.as_slice(), package].concat()
}

/// Returns the row for a reservation that backs a proof.
pub(super) fn vouched(digest: &[u8; 32], entry: &Entry) -> Change {
    let key = [digest.as_slice(), &entry.number.to_be_bytes()].concat();
    Change::Append(Table::Ledger, key, encode(entry))
}

/// Loads reservations and first-seen times at startup.
pub(super) fn load(image: &DiskImage, memory: &mut Memory) {
    let mut booked = Vec::new();
    for (row, body) in image.rows(Table::Ledger) {
        let (digest, _) = row.split_first_chunk::<32>().expect("an intent's digest");
        booked.push((*digest, decode(body)));
        memory.released.insert(row.to_vec());
    }
    booked.sort_by_key(|(_, entry)| entry.number);
    for (digest, entry) in booked {
        memory.ledger.record(digest, entry);
    }
    for (digest, body) in image.rows(Table::Seen) {
        let at = u64::from_be_bytes(body.try_into().expect("8 bytes"));
        memory.seen.insert(digest.try_into().expect("32 bytes"), at);
    }
}

/// Returns a request's reservation on a limit counter, as stored on a disk.
pub(crate) fn booked(disk: &DiskImage, digest: &[u8; 32], meter: &Meter) -> Part {
    let rows = disk.rows(Table::Ledger);
    let rows = rows.filter(|(row, _)| row.starts_with(digest));
    let last = rows.map(|(_, body)| decode(body)).max_by_key(|entry| entry.number);
    let part = last.and_then(|entry| entry.parts.get(meter).copied());
    part.unwrap_or_default()
}

/// Encodes an entry as text: one line for the request and one per limit counter.
pub(super) fn encode(entry: &Entry) -> Vec<u8> {
    let raw = hex::encode(entry.raw_digest);
    let mut text = format!("{} {} {raw}\n", entry.at_ms, entry.number);
    for (meter, part) in &entry.parts {
        let (scope, window) = (meter.scope(), meter.window().as_ms());
        text += &format!("{scope} {window} {}\n", hex::encode(part.to_be_bytes()));
    }
    text.into_bytes()
}

fn decode(body: &[u8]) -> Entry {
    fn fields(line: &str) -> [&str; 3] {
        let fields: Vec<&str> = line.split(' ').collect();
        fields.try_into().expect("three fields")
    }
    fn bytes(text: &str) -> [u8; 32] {
        hex::decode(text).unwrap().try_into().unwrap()
    }
    let text = std::str::from_utf8(body).expect("text");
    let mut lines = text.lines().map(fields);
    let [at, number, raw] = lines.next().expect("a first line");
    let part = |[scope, window, part]: [&str; 3]| {
        let window = Period::from_ms(window.parse().unwrap());
        let meter = Meter::named(scope, window, Counted::Amounts);
        (meter.unwrap(), Part::from_be_bytes(bytes(part)))
    };
    Entry {
        at_ms: at.parse().unwrap(),
        number: number.parse().unwrap(),
        raw_digest: bytes(raw),
        parts: lines.map(part).collect(),
    }
}
