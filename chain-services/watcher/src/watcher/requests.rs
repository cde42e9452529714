//! Finds the request that explains an outflow. The coordinator only supplies candidates: their
//! content is checked against their ids here, and the nodes' logs decide afterwards.

use std::time::{Duration, Instant};

use futures_util::{StreamExt as _, stream};
use quorate_chain_access::{
    driver::Digest,
    movement::{MovementKind, fingerprint, transfer_fingerprint},
    time::now_ms,
};
use quorate_client::{
    Client, Error, RequestId, State, Status, admin::Wallet, list::Query, transfer::TransferQuery,
};
use quorate_policy::{
    chain::{Address, Chain, Family, Kind},
    intent::{Intent, SignedIntent},
    message::{is_message, is_text},
    payload::{PayloadKind, transaction_of},
    transaction,
    transaction_hash::transaction_hash,
    wallet_selector::{WalletSelector, wallet_id},
};

use super::{
    StepError, Task, Wait, Watcher,
    store::{
        MovementState,
        outflows::{self, Finding, Outflow},
        request_index::{self, IndexedRequest},
    },
};

const INDEX_INTERVAL: Duration = Duration::from_secs(5);
/// Requests can be stored out of order, so each pass reads this many milliseconds again.
const OVERLAP_MS: u64 = 2_000;
/// The overlap of the pass that precedes an alert. It also covers the clocks of other coordinators.
const ALERT_OVERLAP_MS: u64 = 120_000;
const MIN_PAUSE_MS: u64 = 1_000;
const PAGE_SIZE: u32 = 500;
const CONCURRENT_LOOKUPS: usize = 8;

/// Turns a permanent refusal, such as an unknown wallet, into `None`.
fn optional<T>(result: Result<T, Error>) -> Result<Option<T>, Error> {
    match result {
        Err(Error::Fix(fix)) if !matches!(fix, quorate_client::Fix::NotAuthorised { .. }) => {
            Ok(None)
        }
        other => other.map(Some),
    }
}

/// Returns the txid of a PSBT. It does not cover witnesses, so any well-formed signatures do.
fn txid_of(chain: Chain, wallet: &Wallet, psbt: &[u8]) -> Option<String> {
    let signatures = vec![vec![1; 64]; wallet.decode(psbt).ok()?.tasks.len()];
    let signed = transaction::assemble(chain, psbt, wallet, wallet.path.indices(), &signatures);
    transaction_hash(chain, &signed.ok()?)
}

/// Returns the fingerprint of the transaction that a request's signature allows.
async fn fingerprint_of(client: &Client, intent: &Intent) -> Result<Option<Digest>, Error> {
    let Ok(chain) = Chain::parse(&intent.chain) else { return Ok(None) };
    let (family, raw) = (chain.family(), transaction_of(&intent.raw_tx));
    let is_unsigned = PayloadKind::of(&intent.raw_tx).is_some_and(|it| it != PayloadKind::Attempt);
    if is_unsigned || is_text(family, raw) {
        return Ok(None);
    }

    Ok(match family {
        Family::Ethereum if is_message(family, raw) => {
            let wallet = optional(client.reported_wallet(&intent.wallet).await)?;
            let transfers = wallet.and_then(|it| it.decode(raw).ok()).map(|it| it.transfers);
            match transfers.as_deref() {
                Some([it]) if it.kind == Kind::Erc20Transfer => {
                    Some(transfer_fingerprint(chain, (it.asset, it.amount), (it.from, it.to)))
                }
                _ => None,
            }
        }
        Family::Ethereum => Some(fingerprint(chain, alloy_primitives::keccak256(raw).as_slice())),
        Family::Bitcoin => {
            let id = wallet_id(&intent.wallet);
            let mut txid =
                optional(client.reported_wallet(id).await)?.and_then(|it| txid_of(chain, &it, raw));
            if txid.is_none() {
                // The client keeps a wallet's first key and path.
                let current = client.reported_wallets().await?.into_iter().find(|it| it.id == id);
                txid = current.and_then(|it| txid_of(chain, &it, raw));
            }
            txid.map(|txid| fingerprint(chain, txid.as_bytes()))
        }
        _ => Some(fingerprint(chain, raw)),
    })
}

async fn index_entry(client: &Client, status: &Status) -> Result<Option<IndexedRequest>, Error> {
    let signed = SignedIntent::decode(&status.signed_intent);
    let (Ok(signed), false) = (signed, status.state == State::Denied) else { return Ok(None) };
    let (id, sender) = (signed.digest(), signed.intent().wallet.clone());
    let &Intent { key_id, created_ms, .. } = signed.intent();
    let fingerprint = fingerprint_of(client, signed.intent()).await?;
    Ok(fingerprint.map(|fingerprint| IndexedRequest {
        fingerprint,
        id,
        sender,
        key_id,
        created_ms,
    }))
}

/// Indexes the requests since the last pass; the first pass reads all.
async fn index_requests(watcher: &Watcher, overlap_ms: u64) -> Result<(), StepError> {
    let (client, database) = (&watcher.cluster.client, &watcher.database);
    let mut newest_ms = database.transact(|tx| request_index::indexed_until(tx, 0)).await?;
    let mut query = Query::default();
    (query.from_ms, query.limit) = (newest_ms.saturating_sub(overlap_ms), PAGE_SIZE);
    loop {
        let (page, mut entries) = (client.list_page(&query).await?, Vec::new());
        for status in &page.requests {
            newest_ms = newest_ms.max(status.created_ms.min(now_ms()));
            entries.extend(index_entry(client, status).await?);
        }
        database.transact(move |tx| request_index::add(tx, &entries)).await?;
        if page.next.is_empty() {
            database.transact(move |tx| request_index::indexed_until(tx, newest_ms)).await?;
            return Ok(());
        }
        query.page = page.next;
    }
}

/// Indexes the attempts with an outflow's transaction hash. Lists of requests omit attempts.
async fn index_attempts(watcher: &Watcher, outflow: &Outflow) -> Result<(), StepError> {
    let (client, hash) = (&watcher.cluster.client, &outflow.movement.transaction);
    let mut query = TransferQuery::default();
    // Every transfer of a batch lists the attempt.
    (query.transaction_hash, query.limit) = (hash.clone(), 1);
    let transfers = optional(client.list_transfers(&query).await)?.map(|page| page.transfers);
    let mut entries = Vec::new();
    for attempt in transfers.into_iter().flatten().flat_map(|transfer| transfer.attempts) {
        // A guardian is not told hashes that are signatures.
        let may_match = attempt.transaction_hash.is_empty() || attempt.transaction_hash == *hash;
        if may_match && let Some(status) = optional(client.status(attempt.id).await)? {
            entries.extend(index_entry(client, &status).await?);
        }
    }
    Ok(watcher.database.transact(move |tx| request_index::add(tx, &entries)).await?)
}

/// Returns whether a request is for an outflow's address. An EVM transaction does not name its
/// sender, and a Solana message may have several.
async fn is_sender(watcher: &Watcher, outflow: &Outflow, selector: &str) -> Result<bool, Error> {
    let address = &outflow.movement.address;
    let directory = watcher.directories.get(outflow.chain);
    let own = directory.as_ref().and_then(|it| WalletSelector::parse(it.account(address)?).ok());
    let named = WalletSelector::parse(selector).ok();
    let is_same = own.zip(named).is_some_and(|(a, b)| (a.wallet, a.child) == (b.wallet, b.child));
    if is_same || outflow.chain.family() == Family::Bitcoin {
        return Ok(true);
    }
    // The wallet may have another id by now.
    Ok(optional(watcher.cluster.client.reported_wallet(selector).await)?
        .is_some_and(|it| it.address == *address))
}

/// Returns the indexed request that is most likely to have been signed.
async fn best_match(watcher: &Watcher, outflow: &Outflow) -> Result<Option<Finding>, StepError> {
    let Some(directory) = watcher.directories.get(outflow.chain) else { return Ok(None) };
    let (owned, quorum) = (outflow.clone(), directory.quorum);
    let candidates =
        watcher.database.transact(move |tx| request_index::candidates(tx, &owned, quorum)).await?;
    let mut fallback = None;
    for IndexedRequest { fingerprint, id, sender, .. } in candidates.requests {
        if !is_sender(watcher, outflow, &sender).await? {
            continue;
        }
        let is_partial = Some(fingerprint) != outflow.movement.exact;
        let finding = Some(Finding::Matched { request: id, is_partial });
        let status = optional(watcher.cluster.client.status(RequestId::from_bytes(id)).await)?;
        match status.map(|status| status.state) {
            Some(State::Released) => return Ok(finding),
            // The nodes' logs outlive an archived request.
            None | Some(State::Signing | State::Failed) => fallback = fallback.or(finding),
            Some(_) => {}
        }
    }
    // A contested request may be the released retry of a failed one.
    Ok(if candidates.is_contested { Some(postponed(outflow)) } else { fallback })
}

/// Postpones an undecided outflow by half its age.
pub(super) fn postponed(outflow: &Outflow) -> Finding {
    let now_ms = now_ms();
    let pause_ms =
        (now_ms.saturating_sub(outflow.seen_ms) / 2).clamp(MIN_PAUSE_MS, outflows::MAX_PAUSE_MS);
    Finding::Postponed(now_ms.saturating_add(pause_ms))
}

/// Returns a finding from the configuration, the index or the transfers.
async fn look_up(watcher: &Watcher, outflow: &Outflow) -> Result<Option<Finding>, StepError> {
    let movement = &outflow.movement;
    let expected = &watcher.settings.expected_spenders;
    let is_expected =
        |caller: &String| Address::parse(caller).is_ok_and(|it| expected.contains(&it));
    match movement.kind {
        MovementKind::Opaque => return Ok(Some(Finding::Opaque)),
        // Nodes never sign an authorisation.
        MovementKind::Delegation => return Ok(Some(Finding::Unsigned)),
        _ if movement.callers.iter().any(is_expected) => return Ok(Some(Finding::Expected)),
        _ => {}
    }
    let found = best_match(watcher, outflow).await?;
    if matches!(found, Some(Finding::Matched { .. })) || movement.kind != MovementKind::Transaction
    {
        return Ok(found);
    }
    index_attempts(watcher, outflow).await?;
    best_match(watcher, outflow).await
}

/// Stores a finding, unless the outflow's chain has no directory yet.
pub(super) async fn record(
    watcher: &Watcher,
    outflow: Outflow,
    finding: Finding,
) -> Result<(), StepError> {
    let Some(directory) = watcher.directories.get(outflow.chain) else { return Ok(()) };
    Ok(watcher
        .write(move |tx| outflows::record(tx, &directory, &outflow, finding, now_ms()))
        .await?)
}

/// Reads the due outflows in a state. Those of chains without a directory wait.
pub(super) async fn due(
    watcher: &Watcher,
    state: MovementState,
) -> Result<Vec<Outflow>, StepError> {
    let mut all = watcher.database.transact(move |tx| outflows::due(tx, state, now_ms())).await?;
    all.retain(|outflow| watcher.directories.get(outflow.chain).is_some());
    Ok(all)
}

/// Matches new outflows to requests. It never waits for the nodes, so that a theft is not queued
/// behind the verification of ordinary payments.
#[derive(Default)]
pub(super) struct Matcher {
    indexed_at: Option<Instant>,
}

impl Task for Matcher {
    fn name(&self) -> String {
        "requests".to_owned()
    }

    async fn step(&mut self, watcher: &Watcher) -> Result<Wait, StepError> {
        let new = due(watcher, MovementState::New).await?;
        if !new.is_empty() || self.indexed_at.is_none_or(|at| at.elapsed() > INDEX_INTERVAL) {
            index_requests(watcher, OVERLAP_MS).await?;
            self.indexed_at = Some(Instant::now());
        }
        if new.is_empty() {
            return Ok(Wait::ForChange);
        }

        let lookups: Vec<_> = new.iter().map(|outflow| look_up(watcher, outflow)).collect();
        let mut results = stream::iter(lookups).buffered(CONCURRENT_LOOKUPS);
        let (mut unmatched, mut failure) = (Vec::new(), None);
        for outflow in &new {
            match results.next().await {
                Some(Ok(Some(finding))) => record(watcher, outflow.clone(), finding).await?,
                Some(Err(error)) => failure = Some(error),
                _ => unmatched.push(outflow),
            }
        }

        if !unmatched.is_empty() {
            index_requests(watcher, ALERT_OVERLAP_MS).await?;
        }
        for outflow in unmatched {
            let finding = best_match(watcher, outflow).await?.unwrap_or(Finding::Unsigned);
            record(watcher, outflow.clone(), finding).await?;
        }
        failure.map_or(Ok(Wait::None), Err)
    }
}
