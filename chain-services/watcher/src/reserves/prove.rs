//! Finds the funded addresses of wallets and has them sign ownership messages under the policy.

use std::{
    collections::BTreeMap,
    time::{Duration, Instant},
};

use futures_util::{StreamExt as _, TryStreamExt as _, future::BoxFuture, stream};
use quorate_chain_access::{
    access::{ChainAccess, ChainError},
    holdings::{CONCURRENCY, Holdings},
    tokens::known_tokens,
};
use quorate_chain_common::initiator::{Initiator, RepeatableRequest};
use quorate_client::{
    Ask, Client, DepositAddresses, Error, Fix, Released, RequestId, Retry, State, admin::Wallet,
};
use quorate_policy::{
    chain::{Address, Chain},
    document::{Document, children::children_of},
    id::WalletId,
};

use super::{
    format::{
        MAX_ACCOUNTS, ProofAccount, ProofCoin, ProofHolding, ReserveProof, ownership_message,
    },
    is_provable,
};

#[derive(Debug)]
struct FundedAddress {
    /// The wallet's id, with the child index for a deposit address.
    selector: String,
    chain: Chain,
    block: u64,
    block_hash: Option<String>,
    holdings: Holdings,
}

/// The addresses of some wallets that hold assets.
#[derive(Debug)]
pub struct FundedAddresses {
    addresses: Vec<FundedAddress>,
    /// The wallets that were not read, each with the reason.
    pub left_out: Vec<(String, String)>,
    /// The wallets with deposit addresses beyond those that were read.
    pub partly_read: Vec<String>,
}

/// A request for an ownership message that is not signed yet.
#[derive(Debug)]
pub struct PendingSignature {
    /// The wallet, with the child index for a deposit address.
    pub wallet: String,
    /// The request.
    pub request: RequestId,
}

/// The result of requesting the signatures of a proof.
#[derive(Debug)]
pub enum ProofOutcome {
    /// Every address has signed. Has the proof, and the first of its requests.
    Complete(ReserveProof, Option<RequestId>),
    /// These requests are still open. A later call with the same challenge resumes them.
    Pending(Vec<PendingSignature>),
    /// The policy or an approver denied the message of this wallet.
    Denied(String, Error),
}

/// The wallet selector of each address of one chain.
type Selectors = BTreeMap<Address, String>;

impl FundedAddresses {
    /// Reads the balances of the wallets' main addresses and of their first `deposits` deposit
    /// addresses. `on_chain` is called before a chain is read, with its number of addresses.
    ///
    /// # Errors
    /// A chain or the coordinator cannot be read, or too many addresses are funded.
    pub fn read<'a>(
        client: &'a Client,
        policy: &'a Document,
        access: &'a ChainAccess,
        (wallets, deposits): (&'a [Wallet], usize),
        on_chain: &'a (dyn Fn(Chain, usize) + Sync),
    ) -> BoxFuture<'a, Result<Self, ChainError>> {
        Box::pin(async move {
            let mut found =
                Self { addresses: Vec::new(), left_out: Vec::new(), partly_read: Vec::new() };
            let mut candidates = BTreeMap::<Chain, Selectors>::new();
            for wallet in wallets {
                match readable_chain(wallet, access) {
                    Ok(chain) => {
                        let selectors = candidates.entry(chain).or_default();
                        let has_more =
                            add_addresses(client, policy, wallet, deposits, selectors).await?;
                        if has_more {
                            found.partly_read.push(wallet.id.clone());
                        }
                    }
                    Err(reason) => found.left_out.push((wallet.id.clone(), reason)),
                }
            }

            for (chain, mut selectors) in candidates {
                on_chain(chain, selectors.len());
                let addresses: Vec<Address> = selectors.keys().copied().collect();
                let snapshot =
                    super::read(access, chain, &addresses, known_tokens(policy, chain)).await?;
                for (address, holdings) in snapshot.accounts {
                    let Some(selector) = selectors.remove(&address) else { continue };
                    found.addresses.push(FundedAddress {
                        selector,
                        chain,
                        block: snapshot.block,
                        block_hash: snapshot.block_hash.clone(),
                        holdings,
                    });
                }
            }

            if found.addresses.len() > MAX_ACCOUNTS {
                return Err(ChainError::Invalid(format!(
                    "more than {MAX_ACCOUNTS} addresses are funded; select fewer wallets, or sweep first"
                )));
            }
            Ok(found)
        })
    }

    /// Returns the number of funded addresses.
    #[must_use]
    pub const fn count(&self) -> usize {
        self.addresses.len()
    }

    /// Submits a message for every address, then waits up to `patience` for all signatures.
    /// `on_step` is called twice for each address.
    ///
    /// # Errors
    /// A call to the coordinator fails, or a request ends unsigned without being denied.
    pub fn sign<'a>(
        &'a self,
        client: &'a Client,
        initiator: &'a Initiator,
        (challenge, patience): (&'a str, Duration),
        on_step: &'a (dyn Fn() + Sync),
    ) -> BoxFuture<'a, Result<ProofOutcome, Error>> {
        Box::pin(async move {
            let submit = async |address: &FundedAddress| {
                let submitted = address.submit(client, initiator, challenge).await;
                on_step();
                submitted.map_err(|error| (address.selector.clone(), error))
            };
            let mut submissions = Vec::new();
            for address in &self.addresses {
                submissions.push(submit(address));
            }

            let submitted = stream::iter(submissions).buffered(CONCURRENCY).try_collect().await;
            let submitted: Vec<(Wallet, RequestId)> = match submitted {
                Ok(submitted) => submitted,
                Err((selector, error)) => return denial(selector, error),
            };

            let first = submitted.first().map(|(_, request)| *request);
            let started = Instant::now();
            let mut accounts = Vec::new();
            let mut pending = Vec::new();
            for (address, (wallet, request)) in self.addresses.iter().zip(submitted) {
                match signature(client, request, patience.saturating_sub(started.elapsed())).await {
                    Ok(released) => accounts.push(address.account(&wallet, challenge, &released)),
                    Err(
                        Error::Ask(Ask::Approvals { .. }) | Error::Retry(Retry::Deadline { .. }),
                    ) => {
                        pending.push(PendingSignature { wallet: wallet.id, request });
                    }
                    Err(error) => return denial(wallet.id, error),
                }
                on_step();
            }

            if pending.is_empty() {
                return Ok(ProofOutcome::Complete(ReserveProof::new(challenge, accounts), first));
            }
            Ok(ProofOutcome::Pending(pending))
        })
    }
}

impl FundedAddress {
    /// Requests the signature of its ownership message.
    async fn submit(
        &self,
        client: &Client,
        initiator: &Initiator,
        challenge: &str,
    ) -> Result<(Wallet, RequestId), Error> {
        let wallet = client.reported_wallet(&self.selector).await?;
        let purpose = ownership_message(challenge, self.chain, &wallet.address);
        let raw_tx = wallet.message(&purpose)?;
        let request =
            RepeatableRequest { wallet: &self.selector, raw_tx, kind: "reserves", purpose };
        let id = initiator.submit_or_resume(client, request).await?;

        // The first denial stops the run, so that a missing rule does not cause thousands.
        let status = client.status(id).await?;
        if status.state == State::Denied
            && let Some(error) = status.obstacle()
        {
            return Err(error);
        }
        Ok((wallet, id))
    }

    fn account(&self, wallet: &Wallet, challenge: &str, released: &Released) -> ProofAccount {
        let holdings = self.holdings.balances.iter().map(|(asset, amount)| ProofHolding {
            asset: asset.to_string(),
            amount: amount.to_string(),
        });
        let coins = self.holdings.coins.iter().map(|coin| ProofCoin {
            txid: coin.outpoint.txid.to_string(),
            vout: coin.outpoint.vout,
            amount: coin.value.to_string(),
            height: coin.height,
        });
        ProofAccount {
            chain: self.chain.to_string(),
            address: wallet.address.clone(),
            scheme: wallet.scheme.clone(),
            public_key: hex::encode(&wallet.public_key),
            message: ownership_message(challenge, self.chain, &wallet.address),
            signature: released.message_signature().unwrap_or_default(),
            raw_signature: hex::encode(released.signature()),
            block: self.block,
            block_hash: self.block_hash.clone(),
            holdings: holdings.collect(),
            coins: coins.collect(),
        }
    }
}

/// Adds a wallet's main address and its first `deposits` deposit addresses, and returns whether it
/// has more. Wallets may share an address, which keeps its first selector so that it counts once.
async fn add_addresses(
    client: &Client,
    policy: &Document,
    wallet: &Wallet,
    deposits: usize,
    selectors: &mut Selectors,
) -> Result<bool, ChainError> {
    selectors.entry(parse_address(&wallet.address)?).or_insert_with(|| wallet.id.clone());

    let Ok(id) = WalletId::parse(&wallet.id) else { return Ok(false) };
    let Some(children) = children_of(policy, &id) else { return Ok(false) };
    let Some(key) = client.confirmed_wallet(&wallet.id).await?.key else { return Ok(false) };

    // Funds beyond the watched range are reserves too.
    let range = DepositAddresses::new(key, &wallet.chain, &children.to_string())?;
    for index in range.indices().take(deposits) {
        let address = parse_address(&range.address(index)?)?;
        selectors.entry(address).or_insert_with(|| format!("{}/{index}", wallet.id));
    }
    Ok(range.indices().nth(deposits).is_some())
}

/// Returns a wallet's chain, or the reason to leave the wallet out.
fn readable_chain(wallet: &Wallet, access: &ChainAccess) -> Result<Chain, String> {
    match Chain::parse(&wallet.chain).ok().filter(|chain| is_provable(*chain)) {
        None => Err(format!("proofs of reserves do not support {}", wallet.chain)),
        Some(_) if wallet.address.is_empty() => Err("its key is not active".to_owned()),
        Some(chain) if !access.has(chain) => Err(format!("no RPC endpoint for {chain}")),
        Some(chain) => Ok(chain),
    }
}

fn parse_address(text: &str) -> Result<Address, ChainError> {
    Address::parse(text).map_err(|error| ChainError::Invalid(format!("address {text}: {error}")))
}

/// Waits for a signature. Afterwards, returns the request's current state as an error.
async fn signature(client: &Client, id: RequestId, patience: Duration) -> Result<Released, Error> {
    if !patience.is_zero() {
        match client.wait(id, patience).await {
            Err(Error::Retry(_)) => {}
            result => return result,
        }
    }
    client.fetch(id).await
}

/// Turns a denial of a wallet's request into an outcome, and passes other errors on.
fn denial(wallet: String, error: Error) -> Result<ProofOutcome, Error> {
    match error {
        Error::Fix(Fix::Denied { .. }) => Ok(ProofOutcome::Denied(wallet, error)),
        other => Err(other),
    }
}
