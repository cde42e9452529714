//! Current balances on Solana, for proofs of reserves. Its RPC API serves no past state.

use std::collections::BTreeMap;

use quorate_policy::{
    amount::Amount,
    chain::{Address, Asset},
};

use super::{
    balances::{BalanceQuery, mints_of, read_amounts},
    node::{CONFIRMED, MAX_ACCOUNTS, Node},
};
use crate::{
    holdings::{Comparison, Snapshot},
    rpc::{Answers, Endpoint, Endpoints, RpcError, reached_by},
};

/// Reads finalized balances. The snapshot has the lowest slot at which any was read.
pub async fn read(endpoints: &Endpoints, pairs: &[(Address, Asset)]) -> Result<Snapshot, RpcError> {
    let node = Node::new(endpoints.clone());
    let mut programs = BTreeMap::new();
    for address in mints_of(pairs) {
        if let Some(mint) = node.mint(address).await? {
            programs.insert(address, mint.program);
        }
    }

    let queries =
        Vec::from_iter(pairs.iter().filter_map(|pair| BalanceQuery::of(*pair, &programs)));
    let mut snapshot = Snapshot::new(u64::MAX, None);
    for chunk in queries.chunks(MAX_ACCOUNTS) {
        add_balances(endpoints, chunk, &mut snapshot).await?;
    }
    Ok(snapshot)
}

/// Checks that each current balance is at least the stated one.
pub async fn compare(endpoints: &Endpoints, snapshot: &Snapshot) -> Result<Comparison, RpcError> {
    let pairs: Vec<_> = snapshot.balances().map(|(address, asset, _)| (address, asset)).collect();
    let current = read(endpoints, &pairs).await?;

    let mut mismatches = Vec::new();
    for (address, asset, stated) in snapshot.balances() {
        let found =
            current.accounts.get(&address).and_then(|holdings| holdings.balances.get(&asset));
        let found = found.copied().unwrap_or(Amount::ZERO);
        if found < stated {
            mismatches.push(format!(
                "{address} now has {found} base units of {asset}, less than the stated {stated}"
            ));
        }
    }
    Ok(Comparison { newest_block: Node::new(endpoints.clone()).slot(CONFIRMED).await?, mismatches })
}

/// Adds the highest amounts that a quorum reaches. Endpoints answer at different slots, so each
/// number is ranked alone.
async fn add_balances(
    endpoints: &Endpoints,
    queries: &[BalanceQuery],
    snapshot: &mut Snapshot,
) -> Result<(), RpcError> {
    let ask = |endpoint: Endpoint| async move { read_amounts(&endpoint, queries).await };
    let Answers { values: answers, mut errors } = endpoints.answers(ask).await;

    let quorum = endpoints.quorum();
    let Some(slot) = reached_by(quorum, answers.iter().map(|answer| answer.slot)) else {
        let too_few = || RpcError::Unavailable("too few endpoints answered".to_owned());
        return Err(errors.pop().unwrap_or_else(too_few));
    };
    snapshot.block = snapshot.block.min(slot);

    for &BalanceQuery { owner, asset, .. } in queries {
        let amounts =
            answers.iter().filter_map(|answer| answer.amounts.get(&(owner, asset)).copied());
        snapshot.add(owner, asset, reached_by(quorum, amounts).unwrap_or(0).into());
    }
    Ok(())
}
