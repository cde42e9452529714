//! Current balances on Solana, for proofs of reserves. Its RPC API serves no past state.

use std::collections::{BTreeMap, BTreeSet};

use quorate_policy::{
    amount::Amount,
    chain::{Address, Asset, token_address},
};

use super::{
    balances::{BalanceQuery, read_amounts},
    node::{CONFIRMED, MAX_ACCOUNTS, Node},
};
use crate::{
    holdings::{Comparison, Snapshot},
    rpc::{Endpoint, Endpoints, RpcError},
};

/// Reads finalized balances. The snapshot has the lowest slot at which any was read.
pub(crate) async fn read(
    endpoints: &Endpoints,
    pairs: &[(Address, Asset)],
) -> Result<Snapshot, RpcError> {
    let node = Node::new(endpoints.clone());
    let tokens: BTreeSet<Address> = pairs.iter().filter_map(|it| token_address(it.1)).collect();
    let mut mints = BTreeMap::new();
    for token in tokens {
        mints.extend(node.mint(token).await?.map(|mint| (token, mint.program)));
    }
    let queries = Vec::from_iter(pairs.iter().filter_map(|pair| BalanceQuery::of(*pair, &mints)));
    let mut snapshot = Snapshot::new(u64::MAX, None);
    for chunk in queries.chunks(MAX_ACCOUNTS) {
        let (slot, amounts) = read_chunk(endpoints, chunk).await?;
        snapshot.block = snapshot.block.min(slot);
        for (query, amount) in chunk.iter().zip(amounts) {
            snapshot.add(query.owner, query.asset, amount.into());
        }
    }
    Ok(snapshot)
}

/// Checks that each current balance is at least the stated one.
pub(crate) async fn compare(
    endpoints: &Endpoints,
    snapshot: &Snapshot,
) -> Result<Comparison, RpcError> {
    let pairs: Vec<_> = snapshot.balances().map(|(address, asset, _)| (address, asset)).collect();
    let current = read(endpoints, &pairs).await?;
    let mismatches = snapshot.balances().filter_map(|(address, asset, stated)| {
        let found = current.accounts.get(&address).and_then(|it| it.balances.get(&asset));
        let found = found.copied().unwrap_or(Amount::ZERO);
        (found < stated).then(|| {
            format!(
                "{address} now has {found} base units of {asset}, less than the stated {stated}"
            )
        })
    });
    let mismatches = mismatches.collect();
    Ok(Comparison { newest_block: Node::new(endpoints.clone()).slot(CONFIRMED).await?, mismatches })
}

/// Returns the highest slot and amounts that a quorum reaches. Endpoints answer at different slots,
/// so each number is ranked alone.
async fn read_chunk(
    endpoints: &Endpoints,
    queries: &[BalanceQuery],
) -> Result<(u64, Vec<u64>), RpcError> {
    let ask = |it: Endpoint| async move { read_amounts(&it, queries).await };
    let (mut answers, mut failure) = (Vec::new(), None);
    for answer in endpoints.all(ask).await {
        match answer {
            Ok(answer) => answers.push(answer),
            Err(error) => failure = Some(error),
        }
    }
    let ranked = |mut values: Vec<u64>| {
        values.sort_unstable();
        values.into_iter().nth_back(endpoints.quorum().saturating_sub(1))
    };
    let too_few = || RpcError::Unavailable("too few endpoints answered".to_owned());
    let slot = ranked(answers.iter().map(|(slot, _)| *slot).collect());
    let slot = slot.ok_or_else(|| failure.unwrap_or_else(too_few))?;
    let amount = |index: usize| {
        ranked(answers.iter().filter_map(|(_, all)| all.get(index).copied()).collect()).unwrap_or(0)
    };
    Ok((slot, (0..queries.len()).map(amount).collect()))
}
