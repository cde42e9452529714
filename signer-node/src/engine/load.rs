//! Putting the state together from the store; whatever does not fit stops the start.

use std::collections::BTreeMap;
use std::path::Path;
use std::sync::{Arc, Mutex, RwLock};

use quorate_core::id::{NodeId, PartyIndex};
use quorate_core::identity::{IdentityKey, IdentityPublic};
use quorate_core::roster::{Member, Roster};
use quorate_policy::cluster::{ClusterFile, MIN_THRESHOLD};
use quorate_policy::governance::GovernanceError;
use quorate_policy::records::{self as decided, Acceptance, Book, RecordError};
use quorate_proto::channel::nested::TunnelIdentity;
use quorate_proto::evidence_files::EvidenceFiles;

use super::dkg::{Ceremonies, Record as Ceremony};
use super::inherit::Inherited;
use super::ledger::Row as Booked;
use super::pairs::{self, Pairs, Record as PairRow};
use super::sharings::{self, Record};
use super::tunnels::Tunnels;
use super::{Engine, Inner, State, TimeSource, Who};
use crate::clock::{Clock, ClockFault, Mark};
use crate::codec::Malformed;
use crate::config::Config;
use crate::init::open_identity;
use crate::seal::{self, Label, Owner, SealError, Vault, random};
use crate::store::{Change, Contents, Row, Store, StoreError, Table};

/// Why a node did not start.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum OpenError {
    /// The clock cannot be read.
    #[error(transparent)]
    Clock(#[from] ClockFault),
    /// The cluster file is unreadable, or does not name this node.
    #[error("{path}: {reason}")]
    Cluster {
        /// The file.
        path: String,
        /// What is wrong.
        reason: String,
    },
    /// The store is damaged, locked, or belongs to somebody else.
    #[error(transparent)]
    Store(#[from] StoreError),
    /// The audit log was edited or cut, or cannot be written.
    #[error(transparent)]
    Record(#[from] quorate_service::record::OpenError),
}

impl From<SealError> for OpenError {
    fn from(error: SealError) -> Self {
        Self::Store(error.into())
    }
}

impl Engine {
    /// The seals of the store, and how they are.
    #[must_use]
    pub fn seals(&self) -> &seal::Watch {
        &self.0.seals
    }

    /// Opens the store and takes up where the node stopped. Nonces and sessions of an earlier start are gone.
    ///
    /// # Errors
    /// [`OpenError`].
    pub fn open(config: &Config, time: TimeSource) -> Result<Self, OpenError> {
        let (cluster, roster) = read_cluster(&config.cluster)?;
        let refuse = |reason: String| OpenError::Cluster {
            path: config.cluster.display().to_string(),
            reason,
        };
        let index = PartyIndex::new(config.index).map_err(|error| refuse(error.to_string()))?;
        let node =
            roster.node_id(index).ok_or_else(|| refuse(format!("there is no node {index}")))?;
        super::image::check_confirmations(&config.snapshots, &cluster).map_err(refuse)?;
        let owner = Owner::new(cluster.cluster_id.as_str(), *node.as_bytes());
        let ((store, contents, vault), seals) = seal::start(config, &owner)?;
        let seed = open_identity(&contents, &vault)?;
        let tunnel = TunnelIdentity::from_seed(&seed).map_err(|error| refuse(error.to_string()))?;
        let identity = IdentityKey::from_seed(seed);
        if identity.public().node_id() != node {
            return Err(refuse(format!("node {index} has another identity than this store")));
        }
        let mut boot = [0; 16];
        random(&mut boot)?;
        let mut challenge = [0; 32];
        random(&mut challenge)?;
        let who = Who { cluster, roster, node, index, identity: Arc::new(identity), tunnel, boot };
        let clock = Clock::resume(config.clock, contents.mark, time()?);
        let born_ms = clock.mark().witnessed_ms;
        let (nodes, mut new) = super::keepers::Nodes::read(&contents, &who.cluster, born_ms)?;
        let mark = clock.mark();
        let state = State {
            clock,
            image: super::image::Image::new(&config.snapshots)?,
            policies: super::authority::Authority::new(book(&contents, &who.cluster)?),
            heard: super::handing_on::Heard::default(),
            copying: super::names::Copying::default(),
            intents: super::intents::Intents::default(),
            ledger: super::ledger::Ledger::default(),
            nodes,
            keepers: quorate_policy::keepers::Keepers::default(),
            keys: BTreeMap::new(),
            sharings: sharings::Sharings::new(),
            turns: BTreeMap::new(),
            origin: sharings::origin(&contents)?,
            lost: {
                let numbers = sharings::lost(&contents)?.into_iter();
                let index = numbers.filter_map(|number| PartyIndex::new(number).ok());
                index.filter_map(|index| who.roster.node_id(index)).collect()
            },
            challenge,
            ceremonies: Ceremonies::default(),
            spent: std::collections::BTreeSet::new(),
            last_order: super::reshare::LastOrder::default(),
            decoded: quorate_policy::transaction::Memory::default(),
        };
        let mut state = fill(state, &contents, &vault)?;
        state.ledger.recall(store.clone())?;
        if !new.is_empty() && super::keepers::was_not_told(&state) {
            let before_ms = born_ms;
            new.push(sharings::append(&Record::Late { before_ms }));
            state.ledger.late(before_ms);
        }
        write_first(&store, new, mark)?;
        let mut pairs = fill_pairs(&contents, &vault)?;
        let stops = pairs::Stops::beside(&config.store);
        stops.bring_back(&who.roster, &mut pairs);
        super::checks::repeat(&who, &contents, &vault, &mut pairs)?;
        let tunnels = Mutex::new(Tunnels::new(who.node, who.tunnel.clone(), &who.roster));
        let recorder = super::record::open(config, &who, &time)?;
        Ok(Self(Arc::new(Inner {
            who,
            certificate: config.tls.cert.clone(),
            limits: config.limits.clone(),
            import: config.import.to_ascii_lowercase(),
            export: super::export::Consents {
                operators: config.export_operators.clone(),
                folder: config.export_consents.clone(),
            },
            recorder,
            store,
            orders: super::host::folder(&config.store),
            left_entries: super::record::left_entries(&config.store),
            evidence: EvidenceFiles::beside(&config.store),
            vault,
            seals,
            stops,
            time,
            state: Mutex::new(state),
            pairs: RwLock::new(pairs),
            pools: Mutex::default(),
            tunnels,
            witnesses: Mutex::default(),
            governance: tokio::sync::Mutex::new(()),
            starting: [tokio::sync::Mutex::new(()), tokio::sync::Mutex::new(())],
            activation: tokio::sync::Mutex::new(()),
            putting_away: tokio::sync::Mutex::new(()),
            outboxes: Mutex::default(),
            figures: super::metrics::Figures::default(),
        })))
    }
}

/// Writes what must be on disk before this start of the node writes anything else: a later start would take the store for a new one.
fn write_first(store: &Store, changes: Vec<Change>, mark: Mark) -> Result<(), StoreError> {
    if changes.is_empty() {
        return Ok(());
    }
    let pending = store.commit(changes, mark);
    // The caller may be a task of the runtime, which must not block on a channel.
    let written =
        std::thread::scope(|scope| scope.spawn(|| pending.durable_blocking().map(|_| ())).join());
    written.unwrap_or_else(|_| {
        Err(StoreError::Unavailable { reason: "the writer has stopped".to_owned() })
    })
}

pub(super) fn read_cluster(path: &Path) -> Result<(ClusterFile, Roster), OpenError> {
    let refuse = |reason: String| OpenError::Cluster { path: path.display().to_string(), reason };
    let text =
        quorate_proto::settings::read_text(path).map_err(|problem| refuse(problem.message))?;
    let cluster = ClusterFile::parse(text.as_bytes()).map_err(|error| refuse(error.to_string()))?;
    let members = cluster.nodes.iter().map(|entry| {
        let index = PartyIndex::new(entry.index).map_err(|error| refuse(error.to_string()))?;
        let identity = IdentityPublic::from_bytes(&entry.identity)
            .map_err(|error| refuse(error.to_string()))?;
        Ok(Member { index, identity, exchange: entry.exchange })
    });
    let members = members.collect::<Result<Vec<_>, OpenError>>()?;
    let roster = Roster::new(members).map_err(|error| refuse(error.to_string()))?;
    Ok((cluster, roster))
}

/// A row whose bytes are authentic and still do not decode was written by other software.
pub(super) fn bad(table: Table, row: &Row) -> impl Fn(Malformed) -> StoreError {
    let number = row.number;
    move |error| StoreError::Damaged { table: table.name(), row: number, what: error.to_string() }
}

/// The stored governance records, applied as they were decided.
fn book(contents: &Contents, cluster: &ClusterFile) -> Result<Book, StoreError> {
    let acceptance = |bytes| Acceptance::decode(bytes).map_err(|_| Malformed("acceptance"));
    let mut records = Vec::new();
    for row in contents.rows(Table::Policies) {
        let damaged = bad(Table::Policies, row);
        let (signed, at, decision) = super::policy::decode(&row.body).map_err(&damaged)?;
        let decision = acceptance(decision).map_err(damaged)?;
        records.push((decided::Record::Policy(signed), at, decision));
    }
    for row in contents.rows(Table::Freezes) {
        let damaged = bad(Table::Freezes, row);
        let (statements, at, decision) = super::freeze::decode(&row.body).map_err(&damaged)?;
        let decision = acceptance(decision).map_err(&damaged)?;
        let orders = decided::Record::stored(statements);
        if orders.is_empty() {
            return Err(damaged(Malformed("order")));
        }
        records.extend(orders.into_iter().map(|order| (order, at, decision.clone())));
    }
    for row in contents.rows(Table::Sharings) {
        let record = Record::decode(&row.body).map_err(bad(Table::Sharings, row))?;
        records.extend(super::retire::order_of(&record).map(|(order, at)| (order, at, None)));
    }
    let book = Book::restore(cluster.clone(), records);
    check_policies(&book, contents)?;
    Ok(book)
}

/// Software that cannot read a document any more must not go on under the one before, which may permit more.
fn check_policies(book: &Book, contents: &Contents) -> Result<(), StoreError> {
    let mut left_out = book.left_out();
    let unreadable = left_out.find_map(|(id, error)| match error {
        RecordError::Policy(GovernanceError::Document(_)) => Some((id, error)),
        _ => None,
    });
    let Some((id, error)) = unreadable else {
        return Ok(());
    };
    let mut rows = contents.rows(Table::Policies).iter();
    let row = rows.find(|row| row.key == id.as_bytes());
    Err(StoreError::Damaged {
        table: Table::Policies.name(),
        row: row.map_or(0, |row| row.number),
        what: format!("the policy no longer reads: {error}"),
    })
}

fn fill(mut state: State, contents: &Contents, vault: &Vault) -> Result<State, StoreError> {
    for row in contents.rows(Table::Intents) {
        state
            .intents
            .record(super::intents::Record::decode(&row.body).map_err(bad(Table::Intents, row))?);
    }
    (state.sharings, state.keys) = sharings::load(contents, vault)?;
    let of_key = |key: &[u8; 32]| lowest_threshold(&state, key);
    let inherited = Inherited::read(contents, of_key)?;
    // Earlier builds did not write down with which key a wallet signed.
    let lowest = state.sharings.keys().map(of_key).min();
    let lowest = lowest.unwrap_or(MIN_THRESHOLD);
    for row in contents.rows(Table::Ledger) {
        let booked = Booked::of_store(&row.key, &row.body, lowest);
        let booked = booked.map_err(bad(Table::Ledger, row))?;
        state.ledger.load(row.key.clone(), &booked);
    }
    state.ledger.inherit(inherited.bookings);
    state.ledger.late(inherited.blind_ms);
    super::keepers::follow(&mut state);
    let mut active = Vec::new();
    for row in contents.rows(Table::Ceremonies) {
        let (record, digest) = Ceremony::decode(&row.body).map_err(bad(Table::Ceremonies, row))?;
        match record {
            Ceremony::Stored(mut stored) => {
                let label = stored.order.pending_label();
                match sealed_as(contents, &label, &digest) {
                    Some(sealed) => {
                        stored.sealed = sealed.to_vec();
                        state.ceremonies.restore(stored);
                    }
                    // Erased in the step that made the key active; the row of that step follows.
                    None => active.push((stored.order.request, None)),
                }
            }
            Ceremony::Active(certified, _) => {
                state.ceremonies.certified(&certified.order);
                active.push((certified.order.request, Some(())));
            }
        }
    }
    if let Some(origin) = state.origin {
        state.ledger.blind_before(origin.settled.unwrap_or(u64::MAX));
    }
    let lost = active
        .iter()
        .find(|(request, done)| done.is_none() && !active.contains(&(*request, Some(()))));
    match lost {
        Some((request, _)) => Err(StoreError::Damaged {
            table: "sealed",
            row: 0,
            what: format!(
                "the pending share of request {} is missing or was replaced",
                hex::encode(request)
            ),
        }),
        None => Ok(state),
    }
}

/// Of how many signers this node was at least one when an earlier build booked whole amounts: the lowest threshold that a key has had, where
/// all of its history is here; otherwise the lowest there is.
fn lowest_threshold(state: &State, key: &[u8; 32]) -> u16 {
    let Some(held) = state.sharings.get(key) else {
        return MIN_THRESHOLD;
    };
    let (base, chain) = (held.lineage.base(), held.lineage.chain());
    let epochs = usize::try_from(held.lineage.active().epoch().0);
    if epochs != Ok(chain.len()) {
        return MIN_THRESHOLD;
    }
    let later = chain.iter();
    let later = later.map(|certificate| certificate.request().params().threshold());
    later.fold(base.params().threshold(), u16::min)
}

/// The pairs as the log has them, with the newest active setup of each opened.
fn fill_pairs(contents: &Contents, vault: &Vault) -> Result<Pairs, StoreError> {
    let mut pairs = Pairs::default();
    let rows = contents.rows(Table::Pairs);
    let mut newest: BTreeMap<NodeId, (u32, [u8; 32], &Row)> = BTreeMap::new();
    for row in rows {
        let record = PairRow::decode(&row.body).map_err(bad(Table::Pairs, row))?;
        pairs.follow(&record);
        if let PairRow::Active { peer, generation, sealed, .. } = record {
            let held = newest.entry(peer).or_insert((generation, sealed, row));
            if held.0 <= generation {
                *held = (generation, sealed, row);
            }
        }
    }
    for (peer, (generation, digest, row)) in newest {
        if !pairs.wants(&peer, generation) {
            continue;
        }
        let label = pairs::label(&peer, generation);
        let sealed = sealed_as(contents, &label, &digest);
        let sealed = sealed.ok_or_else(|| StoreError::Damaged {
            table: "sealed",
            row: row.number,
            what: format!("the setup {label} is missing or was replaced"),
        })?;
        pairs.install(vault.open_pair(&label, sealed)?);
    }
    Ok(pairs)
}

/// The sealed record of a label, if it is the one that a row was written with.
fn sealed_as<'a>(contents: &'a Contents, label: &Label, digest: &[u8; 32]) -> Option<&'a [u8]> {
    contents.sealed(label).filter(|sealed| super::dkg::sealed_digest(sealed) == *digest)
}
