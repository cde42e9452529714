//! Finds the request that explains an outflow. The coordinator only supplies candidates: their
//! content is checked against their ids here, and the nodes' logs decide afterwards.
//!
//! A request and an outflow find each other by a *fingerprint*, a hash of the transaction. The
//! journal has an index of the requests' fingerprints, which a *listing* of the newest requests
//! brings up to date. A *finding* is the result of one check of an outflow.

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
/// Requests can be stored out of order, so each listing reads this many milliseconds again.
const OVERLAP_MS: u64 = 2_000;
/// The overlap of the listing before an alert. It also covers the clocks of other coordinators.
const ALERT_OVERLAP_MS: u64 = 120_000;
const MIN_PAUSE_MS: u64 = 1_000;
const PAGE_SIZE: u32 = 500;
const CONCURRENT_LOOKUPS: usize = 8;

/// Turns a permanent refusal, such as an unknown wallet, into `None`.
fn unless_refused<T>(result: Result<T, Error>) -> Result<Option<T>, Error> {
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
    let family = chain.family();
    let raw = transaction_of(&intent.raw_tx);
    // The nodes sign no transaction for a transfer or a retry, only for an attempt.
    let is_unsigned =
        PayloadKind::of(&intent.raw_tx).is_some_and(|kind| kind != PayloadKind::Attempt);
    if is_unsigned || is_text(family, raw) {
        return Ok(None);
    }

    Ok(match family {
        Family::Ethereum if is_message(family, raw) => {
            let wallet = unless_refused(client.reported_wallet(&intent.wallet).await)?;
            wallet.and_then(|wallet| token_transfer_in(chain, &wallet, raw))
        }
        Family::Ethereum => Some(fingerprint(chain, alloy_primitives::keccak256(raw).as_slice())),
        Family::Bitcoin => {
            let txid = find_txid(client, chain, wallet_id(&intent.wallet), raw).await?;
            txid.map(|txid| fingerprint(chain, txid.as_bytes()))
        }
        _ => Some(fingerprint(chain, raw)),
    })
}

/// Returns the fingerprint of the token transfer that a message lets another account send.
fn token_transfer_in(chain: Chain, wallet: &Wallet, message: &[u8]) -> Option<Digest> {
    match wallet.decode(message).ok()?.transfers.as_slice() {
        [transfer] if transfer.kind == Kind::Erc20Transfer => {
            let value = (transfer.asset, transfer.amount);
            Some(transfer_fingerprint(chain, value, (transfer.from, transfer.to)))
        }
        _ => None,
    }
}

/// Returns the txid of a PSBT of the wallet with this id.
async fn find_txid(
    client: &Client,
    chain: Chain,
    id: &str,
    psbt: &[u8],
) -> Result<Option<String>, Error> {
    if let Some(cached) = unless_refused(client.reported_wallet(id).await)?
        && let Some(txid) = txid_of(chain, &cached, psbt)
    {
        return Ok(Some(txid));
    }

    // The client keeps a wallet's first key and path, which may have changed.
    let current = client.reported_wallets().await?.into_iter().find(|wallet| wallet.id == id);
    Ok(current.and_then(|wallet| txid_of(chain, &wallet, psbt)))
}

/// Returns a request's entry in the index, if it can cause an outflow.
async fn index_entry(client: &Client, status: &Status) -> Result<Option<IndexedRequest>, Error> {
    if status.state == State::Denied {
        return Ok(None);
    }
    let Ok(signed) = SignedIntent::decode(&status.signed_intent) else { return Ok(None) };
    let intent = signed.intent();
    let Some(fingerprint) = fingerprint_of(client, intent).await? else { return Ok(None) };

    Ok(Some(IndexedRequest {
        fingerprint,
        id: signed.digest(),
        sender: intent.wallet.clone(),
        key_id: intent.key_id,
        created_ms: intent.created_ms,
    }))
}

/// Indexes the requests since the last listing; the first one reads all.
async fn index_requests(watcher: &Watcher, overlap_ms: u64) -> Result<(), StepError> {
    let client = &watcher.cluster.client;
    let database = &watcher.database;
    let mut newest_ms = database.transact(request_index::indexed_ms).await?;
    let mut query = Query::default();
    query.from_ms = newest_ms.saturating_sub(overlap_ms);
    query.limit = PAGE_SIZE;

    loop {
        let page = client.list_page(&query).await?;
        let mut entries = Vec::new();
        for status in &page.requests {
            newest_ms = newest_ms.max(status.created_ms.min(now_ms()));
            entries.extend(index_entry(client, status).await?);
        }
        database.transact(move |tx| request_index::add(tx, &entries)).await?;
        if page.next.is_empty() {
            database.transact(move |tx| request_index::raise_indexed_ms(tx, newest_ms)).await?;
            return Ok(());
        }
        query.page = page.next;
    }
}

/// Indexes the attempts with an outflow's transaction hash, and returns the ids of the released
/// ones. Lists of requests omit attempts.
async fn index_attempts(watcher: &Watcher, outflow: &Outflow) -> Result<Vec<RequestId>, StepError> {
    let client = &watcher.cluster.client;
    let hash = &outflow.movement.transaction;
    let mut query = TransferQuery::default();
    query.transaction_hash.clone_from(hash);
    // Every transfer of a batch lists the attempt.
    query.limit = 1;
    let transfers = unless_refused(client.list_transfers(&query).await)?.map(|page| page.transfers);

    let mut entries = Vec::new();
    let mut released = Vec::new();
    for attempt in transfers.into_iter().flatten().flat_map(|transfer| transfer.attempts) {
        // A guardian is not told hashes that are signatures.
        let may_match = attempt.transaction_hash.is_empty() || attempt.transaction_hash == *hash;
        if may_match && let Some(status) = unless_refused(client.status(attempt.id).await)? {
            entries.extend(index_entry(client, &status).await?);
            if status.state == State::Released {
                released.push(attempt.id);
            }
        }
    }
    watcher.database.transact(move |tx| request_index::add(tx, &entries)).await?;
    Ok(released)
}

/// Returns whether a request is for an outflow's address. An EVM transaction does not name its
/// sender, and a Solana message may have several.
async fn is_sender(watcher: &Watcher, outflow: &Outflow, selector: &str) -> Result<bool, Error> {
    // A txid covers the coins that it spends.
    if outflow.chain.family() == Family::Bitcoin {
        return Ok(true);
    }

    let address = &outflow.movement.address;
    if let Some(directory) = watcher.directories.get(outflow.chain)
        && let Some(account) = directory.account(address)
        && let Ok(own) = WalletSelector::parse(account)
        && let Ok(named) = WalletSelector::parse(selector)
        && own.wallet == named.wallet
        && own.child == named.child
    {
        return Ok(true);
    }

    // The wallet may have another id by now.
    let wallet = unless_refused(watcher.cluster.client.reported_wallet(selector).await)?;
    Ok(wallet.is_some_and(|wallet| wallet.address == *address))
}

/// Returns the indexed request that is most likely to have been signed. The coordinator is not
/// asked again about those in `released`.
async fn best_match(
    watcher: &Watcher,
    outflow: &Outflow,
    released: &[RequestId],
) -> Result<Option<Finding>, StepError> {
    let Some(directory) = watcher.directories.get(outflow.chain) else { return Ok(None) };
    let owned = outflow.clone();
    let quorum = directory.quorum;
    let candidates =
        watcher.database.transact(move |tx| request_index::candidates(tx, &owned, quorum)).await?;

    let mut fallback = None;
    for IndexedRequest { fingerprint, id, sender, .. } in candidates.requests {
        if !is_sender(watcher, outflow, &sender).await? {
            continue;
        }
        let is_partial = Some(fingerprint) != outflow.movement.exact;
        let finding = Some(Finding::Matched { request: id, is_partial });
        if released.contains(&RequestId::from_bytes(id)) {
            return Ok(finding);
        }
        let status = watcher.cluster.client.status(RequestId::from_bytes(id)).await;
        match unless_refused(status)?.map(|status| status.state) {
            Some(State::Released) => return Ok(finding),
            // The nodes' logs outlive an archived request.
            None | Some(State::Signing | State::Failed) => fallback = fallback.or(finding),
            Some(_) => {}
        }
    }

    // A request that another outflow has claimed may be the released retry of a failed one.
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
        |caller: &String| Address::parse(caller).is_ok_and(|address| expected.contains(&address));
    match movement.kind {
        MovementKind::Opaque => return Ok(Some(Finding::Opaque)),
        // Nodes never sign an authorisation.
        MovementKind::Delegation => return Ok(Some(Finding::Unsigned)),
        _ if movement.callers.iter().any(is_expected) => return Ok(Some(Finding::Expected)),
        _ => {}
    }

    let found = best_match(watcher, outflow, &[]).await?;
    if matches!(found, Some(Finding::Matched { .. })) || movement.kind != MovementKind::Transaction
    {
        return Ok(found);
    }
    let released = index_attempts(watcher, outflow).await?;
    best_match(watcher, outflow, &released).await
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
        let mut unmatched = Vec::new();
        let mut failure = None;
        for outflow in &new {
            match results.next().await {
                Some(Ok(Some(finding))) => record(watcher, outflow.clone(), finding).await?,
                Some(Err(error)) => failure = Some(error),
                _ => unmatched.push(outflow),
            }
        }

        // No alert is raised before a wider listing has looked for a request that was stored late.
        if !unmatched.is_empty() {
            index_requests(watcher, ALERT_OVERLAP_MS).await?;
        }
        for outflow in unmatched {
            let finding = best_match(watcher, outflow, &[]).await?.unwrap_or(Finding::Unsigned);
            record(watcher, outflow.clone(), finding).await?;
        }

        match failure {
            Some(error) => Err(error),
            None => Ok(Wait::None),
        }
    }
}
