//! Runs a family's driver, readers and probes against arbitrary replies, for the fuzz targets.
#![expect(clippy::expect_used, clippy::indexing_slicing, reason = "a panic is a failed test")]

mod script;

use std::{collections::HashMap, sync::Arc, time::Duration};

use alloy_primitives::{B256, Bytes, U256};
use quorate_client::admin::Wallet;
use quorate_policy::{
    amount::Amount,
    chain::{Address, Asset},
};
use quorate_proto::keys::DerivationPath;

use self::script::ReplyScript;
use crate::{
    balances::{BalanceReader, BlockRef},
    bitcoin::{self, BitcoinBlocks},
    capabilities::{self, Service},
    changes::BalanceChange,
    driver::{Account, AttemptState, Blocked, DriverFactory, Job, Progress, SignedTransaction},
    evm::{self, Allowances, EvmBlocks, nonce_use},
    families, fixtures,
    holdings::Snapshot,
    movement::{Block, MovementKind},
    rpc::{Endpoint, RpcError, scripted},
    scripted_chain::{abandoned, job, workload},
    solana::{self, SolanaBlocks},
    tracker::ChainTracker,
    tron::TronBlocks,
};

/// A wallet, and the payment that it makes.
struct Scenario {
    chain: &'static str,
    sender: &'static str,
    recipient: &'static str,
    assets: &'static [&'static str],
}

const SCENARIOS: [Scenario; 4] = [
    Scenario {
        chain: "bitcoin:regtest",
        sender: "bcrt1pmfr3p9j00pfxjh0zmgp99y8zftmd3s5pmedqhyptwy6lm87hf5ssm803es",
        recipient: "bcrt1pet7ep3czdu9k4wvdlz2fp5p8x2yp7t6ttyqg2c6cmh0lgeuu9laspse7la",
        assets: &["native"],
    },
    Scenario {
        chain: "ethereum:1",
        sender: "0x1111111111111111111111111111111111111111",
        recipient: "0x2222222222222222222222222222222222222222",
        assets: &["native", "erc20:0x3333333333333333333333333333333333333333"],
    },
    Scenario {
        chain: "solana:localnet",
        sender: "AKnL4NNf3DGWZJS6cPknBuEGnVsV4A4m5tgebLHaRSZ9",
        recipient: "9hSR6S7WPtxmTojgo6GG3k4yDPecgJY292j7xrsUGWBu",
        assets: &["native", "spl:GyGKxMyg1p9SsHfm15MkNUu1u9TN2JtTspcdmrtGUdse"],
    },
    Scenario {
        chain: "tron:nile",
        sender: "TMVQGm1qAQYVdetCeGRRkTWYYrLXuHK2HC",
        recipient: "TD5gsCwxykWsLN9aPrq2TAfNjByuZKYp4E",
        assets: &["native", "trc20:TEdvoHEatmDKvTh3o9vBRB9Vdtbhn4QFhy"],
    },
];

/// The key of the Bitcoin and Tron senders: the generator of secp256k1.
const PUBLIC_KEY: &str = "0279be667ef9dcbbac55a06295ce870b07029bfcdb2dce28d959f2815b16f81798";

/// The results of one input.
#[derive(Debug, Default)]
struct Outcome {
    progress: Vec<Progress>,
    movements: usize,
    changes: usize,
    balances: usize,
    inner_transfers: usize,
    reserves: usize,
    allowances: usize,
    blocked: Vec<Blocked>,
    errors: Vec<String>,
}

impl Outcome {
    fn note<T>(&mut self, result: Result<T, impl ToString>) -> Option<T> {
        result.map_err(|error| self.errors.push(error.to_string())).ok()
    }
}

/// Pays and watches on a chain of this family, whose only endpoint answers from `input`.
///
/// # Panics
/// If the replies cause a fault.
pub fn fuzz_replies(family: &str, input: &[u8]) {
    for message in run(family, input).errors {
        assert!(message.len() < 4096 && !message.contains(char::is_control), "{message:?}");
    }
}

fn run(family: &str, input: &[u8]) -> Outcome {
    let scenario = SCENARIOS.iter().find(|it| it.chain.starts_with(family)).expect("a family");
    let mut builder = tokio::runtime::Builder::new_current_thread();
    let runtime = builder.enable_time().start_paused(true).build().expect("a runtime");
    let mut outcome = Outcome::default();
    runtime.block_on(async {
        // An endpoint may delay the work without end.
        let work = scenario.run(Arc::new(ReplyScript::new(input)), &mut outcome);
        let _ = tokio::time::timeout(Duration::from_secs(600), work).await;
    });
    outcome
}

impl Scenario {
    async fn run(&self, script: Arc<ReplyScript>, outcome: &mut Outcome) {
        let (account, factory) = self.open(Arc::clone(&script));
        let endpoint = account.endpoints.iter().next().expect("an endpoint");
        outcome.note((factory.identify)(endpoint.clone(), account.chain).await);
        for asset in self.assets() {
            script.set_sent(false);
            self.pay(asset, &script, outcome).await;
        }
        script.set_sent(true);
        let block = outcome.note(self.read_newest_block(&account, endpoint.clone()).await);
        let block = block.unwrap_or_default();
        (outcome.movements, outcome.changes) = (block.movements.len(), block.changes.len());
        assert_deposits_have_changes(&block);
        self.reconcile(&account, &block, outcome).await;
        let policy = fixtures::directory(&account, &[]).policy;
        for service in [Service::Relayer, Service::Watcher] {
            let check = capabilities::check(endpoint, &account.settings, service, Some(&policy));
            outcome.note(Box::pin(check).await);
        }
        let reserves = outcome.note(self.read_and_compare_reserves(&account).await).flatten();
        outcome.reserves = reserves.map_or(0, |it| it.balances().count());
        self.read_evm_history(&account, outcome).await;
    }

    fn assets(&self) -> impl Iterator<Item = Asset> {
        self.assets.iter().map(|it| Asset::parse(it).expect("an asset"))
    }

    fn open(&self, script: Arc<ReplyScript>) -> (Account, DriverFactory) {
        let (mut settings, endpoints) =
            scripted::chain(self.chain, &[1_000], move |_, method, params| {
                let (status, body) = script.answer(method, params);
                scripted::reply(status, body)
            });
        // Nothing is cached then, and one block settles a transfer.
        (settings.poll_interval, settings.replace_after) = (Duration::ZERO, Duration::ZERO);
        settings.confirmations = Some(1);

        let (scheme, public_key) = match address(self.sender).solana() {
            Some(key) => ("ed25519", key.to_vec()),
            None => ("ecdsa", hex::decode(PUBLIC_KEY).expect("hex")),
        };
        let wallet = Wallet {
            id: "hot".to_owned(),
            chain: self.chain.to_owned(),
            key_id: [1; 32],
            scheme: scheme.to_owned(),
            path: DerivationPath::default(),
            key: None,
            public_key,
            address: self.sender.to_owned(),
            ready: true,
        };

        let (chain, settings) = (settings.chain, Arc::new(settings));
        let factory = families::factory(chain).expect("a driver");
        let tracker = Arc::new(ChainTracker::new(endpoints.clone(), factory.head, Duration::ZERO));
        (Account { main: wallet.clone(), wallet, chain, endpoints, settings, tracker }, factory)
    }

    /// Plans a transfer, sends it, tracks it and plans its replacement.
    async fn pay(
        &self,
        asset: Asset,
        script: &Arc<ReplyScript>,
        outcome: &mut Outcome,
    ) -> Option<()> {
        let (account, factory) = self.open(Arc::clone(script));
        let mut driver = (factory.create)(account.clone()).expect("a driver");
        let fee_cap = Amount::from_u64(1 << 32);
        let job = Job { fee_cap, ..job(asset, address(self.recipient), 0) };
        outcome.note(driver.balance(&asset).await);
        outcome.note(driver.inspect(&[]).await)?;
        let plan = outcome.note(driver.plan(&workload(vec![job.clone()])).await)?;
        outcome.blocked.extend(plan.blocked);
        let draft = plan.drafts.iter().find(|it| !it.claims.is_empty())?;

        let signed = SignedTransaction { bytes: draft.transaction.clone(), hash: "44".repeat(32) };
        let sent = account.endpoints.any(|it| (factory.broadcast)(it, signed.bytes.clone())).await;
        script.set_sent(true);
        let job = abandoned(&job, draft, AttemptState::Signed(signed));
        let mut job = Job { may_attempt: true, is_abandoned: false, ..job };
        Arc::make_mut(&mut job.attempts[0]).rejection = sent.clone().err();
        outcome.note(sent);
        let progress = outcome.note(driver.inspect(std::slice::from_ref(&job)).await)?;
        [job.progress] = progress.try_into().expect("one result for each job");
        outcome.progress.push(job.progress.clone());
        if !matches!(job.progress, Progress::Final(_) | Progress::Unpaid(..)) {
            outcome.note(driver.plan(&workload(vec![job.clone()])).await);
        }
        outcome.note(driver.observe(&job).await).map(drop)
    }

    /// Reads the wallet's balances, and the transfers of contracts in a block.
    async fn reconcile(&self, account: &Account, block: &Block, outcome: &mut Outcome) {
        let endpoint = account.endpoints.iter().next().expect("an endpoint");
        let reader = BalanceReader::new(endpoint.clone(), &account.settings);
        let pairs = Vec::from_iter(self.assets().map(|asset| (address(self.sender), asset)));
        let at = BlockRef { height: block.height, hash: Some(block.hash.clone()) };
        if let Some(reading) = outcome.note(reader.read(&pairs, &at).await) {
            assert!(reading.amounts.len() == pairs.len() && !reading.heights.is_empty());
            outcome.balances = reading.amounts.iter().flatten().count();
        }
        let directory = fixtures::directory(account, &[]);
        let found = reader.inner_transfers(block.height, &block.hash, &directory).await;
        outcome.inner_transfers = outcome.note(found).flatten().map_or(0, |all| all.len());
    }

    /// Reads a snapshot as a prover does, and compares it with the chain as a verifier does.
    async fn read_and_compare_reserves(
        &self,
        account: &Account,
    ) -> Result<Option<Snapshot>, RpcError> {
        let (endpoints, sender) = (account.endpoints.clone(), address(self.sender));
        let pairs = Vec::from_iter(self.assets().map(|asset| (sender, asset)));
        let (comparison, snapshot) = match families::name(account.chain) {
            "bitcoin" => {
                let snapshot = bitcoin::holdings::read(endpoints.clone(), &[sender]).await?;
                (bitcoin::holdings::compare(endpoints, &snapshot).await?, snapshot)
            }
            "solana" => {
                let snapshot = solana::holdings::read(&endpoints, &pairs).await?;
                (solana::holdings::compare(&endpoints, &snapshot).await?, snapshot)
            }
            "tron" => return Ok(None),
            _ => {
                let snapshot = evm::holdings::read(endpoints.clone(), Some(1), &pairs).await?;
                (evm::holdings::compare(endpoints, &snapshot).await?, snapshot)
            }
        };
        assert!(snapshot.balances().all(|(owner, asset, _)| pairs.contains(&(owner, asset))));
        assert!(!comparison.mismatches.concat().contains(char::is_control), "{comparison:?}");
        Ok(Some(snapshot))
    }

    /// Finds the use of the first nonce and the wallet's allowances, and drafts a revocation.
    async fn read_evm_history(&self, account: &Account, outcome: &mut Outcome) -> Option<()> {
        let mut search = Allowances::new(account.chain, &account.endpoints, 0)?;
        let nonce = (self.sender.parse().expect("an address"), 0);
        let call = (self.recipient.parse().expect("an address"), U256::from(10_000), Bytes::new());
        let hash = Some(B256::repeat_byte(0x44));
        outcome.note(nonce_use::find(account.endpoints.clone(), nonce, call, hash).await);

        let policy = fixtures::directory(account, &[]).policy;
        let list = outcome.note(search.list(&account.wallet, &policy, &|_, _| ()).await)?;
        assert!(list.allowances.iter().all(|it| !it.amount.is_zero()));
        outcome.allowances = list.allowances.len();
        outcome.note(search.draft_revocation(&policy, list.allowances.first()?).await).map(drop)
    }

    async fn read_newest_block(
        &self,
        account: &Account,
        endpoint: Endpoint,
    ) -> Result<Block, RpcError> {
        let directory = &fixtures::directory(account, &Vec::from_iter(self.assets().skip(1)));
        match families::name(account.chain) {
            "bitcoin" => {
                let blocks = BitcoinBlocks::new(endpoint, None);
                let block = blocks.block(blocks.head().await?.height).await?;
                Ok(block.with_movements(directory, &HashMap::new()))
            }
            "solana" => {
                let blocks = SolanaBlocks::new(endpoint);
                let slot = blocks.head().await?.height;
                blocks.block(blocks.slots(slot, slot).await?.pop().unwrap_or(slot), directory).await
            }
            "tron" => {
                let blocks = TronBlocks::new(endpoint);
                blocks.block(blocks.head().await?.height, directory).await
            }
            _ => {
                let blocks = EvmBlocks::new(endpoint, &account.settings);
                blocks.block(blocks.head().await?.height, directory).await
            }
        }
    }
}

/// Checks that exactly one change names each deposit, and that it is of the same address and asset.
pub(crate) fn assert_deposits_have_changes(block: &Block) {
    let key =
        |it: &BalanceChange| Some((it.deposit?, it.address.to_string(), it.asset.to_string()));
    let mut named = Vec::from_iter(block.changes.iter().filter_map(key));
    named.sort();
    let deposits =
        block.movements.iter().enumerate().filter(|it| it.1.kind == MovementKind::Deposit);
    let deposits = deposits.map(|(index, it)| (index, it.address.clone(), it.asset.clone()));
    assert_eq!(named, Vec::from_iter(deposits));
}

fn address(text: &str) -> Address {
    Address::parse(text).expect("an address")
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Returns whether the check blames a required capability when a seed's node refuses a method.
    async fn check_reports(family: &str, service: Service, method: &str) -> bool {
        let seed =
            std::fs::read_to_string(format!("../../fuzz/corpus/rpc_{family}/mined")).unwrap();
        let refusal = r#"{"error": {"code": -32602, "message": "planted"}, "Error": "planted"}"#;
        let script = ReplyScript::new(format!("{seed}\n{method} 200 {refusal}").as_bytes());
        script.set_sent(true);

        let scenario = SCENARIOS.iter().find(|scenario| scenario.chain.starts_with(family));
        let (account, _) = scenario.unwrap().open(Arc::new(script));
        let endpoint = account.endpoints.iter().next().unwrap();
        let found = capabilities::check(endpoint, &account.settings, service, None).await.unwrap();
        found.iter().any(|capability| capability.required && capability.detail.contains("planted"))
    }

    #[tokio::test(start_paused = true)]
    async fn the_check_reports_a_refusal_of_a_call_that_the_service_needs() {
        for (family, service, method) in [
            ("bitcoin", Service::Relayer, "getmempoolinfo"),
            ("bitcoin", Service::Relayer, "gettxout"),
            ("bitcoin", Service::Relayer, "getrawtransaction"),
            ("bitcoin", Service::Watcher, "scantxoutset"),
            ("ethereum", Service::Relayer, "eth_getTransactionCount"),
            ("ethereum", Service::Relayer, "eth_getTransactionReceipt"),
            ("solana", Service::Relayer, "isBlockhashValid"),
            ("solana", Service::Relayer, "simulateTransaction"),
            ("solana", Service::Relayer, "getSignatureStatuses"),
            ("solana", Service::Watcher, "getMultipleAccounts"),
            ("solana", Service::Watcher, "getTransaction"),
            ("tron", Service::Relayer, "wallet/getchainparameters"),
            ("tron", Service::Relayer, "wallet/getaccountresource"),
            ("tron", Service::Watcher, "walletsolidity/getaccount"),
        ] {
            assert!(check_reports(family, service, method).await, "{method}");
        }
    }

    /// A seed that fails at its first call would leave the rest of the code unfuzzed.
    #[test]
    fn the_seeds_reach_payments_and_deposits() {
        for Scenario { chain, assets, .. } in SCENARIOS {
            let (family, _) = chain.split_once(':').unwrap();
            for seed in ["mined", "rejected"] {
                let input =
                    std::fs::read(format!("../../fuzz/corpus/rpc_{family}/{seed}")).unwrap();
                let outcome = run(family, &input);
                let is_expected =
                    |it: &&Progress| (**it == Progress::Pending) == (seed == "rejected");
                let reached = outcome.progress.iter().filter(is_expected).count();
                let is_complete = reached == assets.len()
                    && outcome.movements.min(outcome.changes) > 0
                    && outcome.balances == assets.len()
                    && (outcome.inner_transfers > 0) == ["ethereum", "tron"].contains(&family);
                assert!(is_complete, "{family} {seed}: {outcome:?}");
                if seed == "mined" {
                    assert_eq!(outcome.reserves > 0, family != "tron", "{outcome:?}");
                    assert_eq!(outcome.allowances > 0, family == "ethereum", "{outcome:?}");
                }
            }
        }
    }
}
