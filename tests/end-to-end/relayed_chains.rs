//! Transfers on Bitcoin, Solana and Tron, through one cluster, relayer and observer.

pub(crate) mod bitcoin;
mod books;
mod budgets;
mod reserves;
pub(crate) mod server;
pub(crate) mod solana;
mod tron;
mod watcher;

use std::{fmt::Write as _, fs, path::PathBuf};

use cli::people;
use ed25519_dalek::SigningKey;
use quorate_client::{Client, Transfer, TransferState, TransferStatus};
use quorate_demo::local::{LocalCluster, relayer::LocalRelayer};
use quorate_founding::sample;

use self::server::Server;
use crate::{
    chain_services::{create_observer, create_relayer},
    world::{WAIT_TIMEOUT, poll, start_cluster},
};

/// Further keys of a relayer's entry in the policy, with which an observer can end a round.
const OBSERVED: &str = "observers = 1\ncancellations = { count = 30, window = \"1d\" }\n";

/// The initiator of all transfers.
struct Backend {
    client: Client,
    key: SigningKey,
    relayer_log: PathBuf,
}

/// A wallet that may pay its assets to anybody.
struct TestWallet<'a> {
    id: &'a str,
    scheme: &'a str,
    chain: &'a str,
    max_fee: &'a str,
    /// The transfer kind of its tokens, and their assets and names.
    tokens: Option<(&'a str, Vec<(String, &'a str)>)>,
}

fn transfer(wallet: &str, amount: &str, recipient: &str, name: &str) -> Transfer {
    Transfer::new(wallet, amount, recipient, name, sample::INITIATOR)
}

impl Backend {
    /// Creates a relayer with these keys in its entry, and installs the sample policy with that
    /// entry and these tables. The relayer is neither configured nor started.
    async fn with_relayer(
        cluster: &LocalCluster,
        relayer_keys: &str,
        tables: &str,
    ) -> (Self, LocalRelayer) {
        let relayer = create_relayer(cluster);
        let policy = format!(
            "{}{tables}[[relayer]]\nid = \"relayer-1\"\nkey = \"{}\"\n{relayer_keys}\n",
            cluster.made().sample.render(),
            relayer.public_key()
        );
        cluster.install_text(&cluster.made().sample, &policy).await.expect("the policy");

        let client = cluster.client("client").await.expect("a client");
        let key = people::read_key(&cluster.layout().initiator_key()).expect("the initiator");
        (Self { client, key, relayer_log: relayer.log() }, relayer)
    }

    async fn address(&self, wallet: &str) -> String {
        self.client.confirmed_wallet(wallet).await.expect("a wallet").address
    }

    async fn send(&self, transfer: &Transfer) -> TransferStatus {
        let status = self.client.send_transfer(transfer, &self.key).await.expect("a transfer");
        assert_eq!(status.state, TransferState::Approved, "{status:#?}");
        status
    }

    async fn until(
        &self,
        transfer: &TransferStatus,
        condition: impl Fn(&TransferStatus) -> bool,
    ) -> TransferStatus {
        let status = self.client.watch_transfer(transfer.id, WAIT_TIMEOUT, &condition).await;
        let status = status.expect("a status");
        let log = || fs::read_to_string(&self.relayer_log).unwrap_or_default();
        assert!(condition(&status), "{status:?}\n{}", log());
        status
    }

    async fn reaches(&self, transfer: &TransferStatus, state: TransferState) -> TransferStatus {
        self.until(transfer, |it| it.state == state).await
    }

    async fn is_blocked(&self, transfer: &TransferStatus, problem: &str) {
        let status = self.until(transfer, |it| it.problem.as_deref() == Some(problem)).await;
        assert!(status.attempts.is_empty() && !status.next_step.is_empty(), "{status:#?}");
    }

    async fn has_balance(&self, wallet: &str, asset: &str, amount: u64) {
        let amount = amount.to_string();
        let balances = async || self.client.balances(wallet).await.expect("balances");
        poll(balances, |all| all.iter().any(|it| it.asset == asset && it.amount == amount)).await;
    }
}

impl TestWallet<'_> {
    async fn policy(&self, cluster: &LocalCluster) -> String {
        let Self { id, scheme, chain, max_fee, tokens } = self;
        let key = hex::encode(cluster.create_key_of(id, scheme).await.expect("a key").id);
        let kinds = tokens.as_ref().map_or_else(String::new, |(kind, _)| format!(", \"{kind}\""));
        let mut text = format!(
            "[[wallet]]\nid = \"{id}\"\nkey_id = \"{key}\"\npath = \"m/0\"\nchildren = \"m/0/0/0-99\"\n\
             chain = \"{chain}\"\nkinds = [\"transfer\"{kinds}]\nmax_fee = \"{max_fee}\"\n"
        );
        let limit = |asset: &str| {
            format!(
                "{{ scope = \"wallet\", window = \"24h\", asset = \"{asset}\", max = \"1000000000000\" }}"
            )
        };
        let mut limits = vec![limit("native")];
        for (asset, name) in tokens.iter().flat_map(|(_, tokens)| tokens) {
            limits.push(limit(asset));
            writeln!(text, "[[asset]]\nchain = \"{chain}\"\nasset = \"{asset}\"\nname = \"{name}\"\ndecimals = 6")
                .expect("text");
        }
        text + &format!(
            "[[rule]]\nid = \"{id}\"\neffect = \"allow\"\nlimits = [{}]\n\
             match = {{ wallet = \"{id}\", to = \"any\", initiator = \"{}\" }}\n",
            limits.join(", "),
            sample::INITIATOR
        )
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn each_transfer_is_paid_once_on_bitcoin_solana_and_tron() {
    let Some(litecoind) = Server::bitcoin().await else { return };
    let Some(solana) = Server::solana() else { return };
    let Some(tron) = Server::tron() else { return };
    let (cluster, _dir) = start_cluster().await;

    let mut wallets = Vec::from(bitcoin::wallets());
    wallets.extend([solana::wallet(), tron::wallet()]);
    let (mut observer, mut policy) = create_observer(&cluster);
    for wallet in &wallets {
        policy += &wallet.policy(&cluster).await;
    }
    let ids: Vec<&str> = wallets.iter().map(|wallet| wallet.id).collect();
    let relayer_keys = format!("{OBSERVED}wallets = {ids:?}");
    let (backend, mut relayer) = Backend::with_relayer(&cluster, &relayer_keys, &policy).await;
    bitcoin::fund(&backend, &litecoind).await;

    // The pauses between an account's polls double up to `replace_after`.
    let short_pauses = "replace_after = \"1s\"";
    let tables = litecoind.tables(bitcoin::SETTINGS)
        + &solana.tables(short_pauses)
        + &tron.tables(short_pauses);
    for service in [&mut relayer, &mut observer] {
        service.configure(&tables).expect("a configuration");
        service.start().expect("a process");
    }

    // The relayer is killed during the Bitcoin payments, whatever the others are doing then.
    tokio::join!(
        Box::pin(bitcoin::pay(&backend, &litecoind, &mut relayer)),
        Box::pin(solana::pay(&backend, &solana)),
        Box::pin(tron::pay(&backend, &tron)),
    );
}
