//! Transfers on Bitcoin, Solana and Tron, through one cluster, relayer and observer.

pub(crate) mod bitcoin;
mod books;
mod budgets;
mod reserves;
pub(crate) mod server;
pub(crate) mod solana;
mod tron;
mod watcher;

use std::{
    env,
    fmt::Write as _,
    fs,
    os::unix::fs::PermissionsExt as _,
    path::{Path, PathBuf},
    time::Instant,
};

use cli::{
    internal::{LocalRelayer, install_policy},
    local::LocalCluster,
    people, sample,
};
use ed25519_dalek::SigningKey;
use quorate_client::{Client, Transfer, TransferState, TransferStatus};
use quorate_policy::chain::Chain;
use quorate_testkit::skip;

use self::server::Server;
use crate::end_to_end::world::{QUORATE, WAIT_TIMEOUT, start_cluster};

/// Debian's wrapper in `/usr/bin` writes to the home directory.
pub(crate) const LITECOIND: &str = "/usr/lib/litecoin/litecoind";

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
    async fn address(&self, wallet: &str) -> String {
        self.client.wallet(wallet).await.expect("a wallet").address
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
        let started = Instant::now();
        loop {
            let all = self.client.balances(wallet).await.expect("balances");
            if all.iter().any(|it| it.asset == asset && it.amount == amount.to_string()) {
                return;
            }
            assert!(started.elapsed() < WAIT_TIMEOUT, "not {amount} of {asset}: {all:?}");
            server::pause().await;
        }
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

fn chain_tables(name: &str, id: &str, server: &Server, settings: &str) -> String {
    format!(
        "[chain.{name}]\nid = \"{id}\"\npoll_interval = \"200ms\"\n{settings}\n\
         [endpoint.{name}]\nchain = \"{name}\"\nurl = \"{}\"\ncalls_per_second = 1000\n",
        server.url()
    )
}

#[tokio::test(flavor = "multi_thread")]
async fn each_transfer_is_paid_once_on_bitcoin_solana_and_tron() {
    let Some(python) = env::var_os("QUORATE_PYTHON") else {
        return skip::report("python", "set QUORATE_PYTHON to a Python with solders and tronpy");
    };
    if !Path::new(LITECOIND).exists() {
        return skip::report("litecoind", "install Debian's package litecoind");
    }
    let (cluster, dir) = start_cluster().await;
    let litecoind = Server::bitcoin(&dir.path().join("bitcoin")).await;
    let solana = Server::python(&python, "solana_rpc.py");
    let tron = Chain::parse(tron::CHAIN).is_ok().then(|| Server::python(&python, "tron_api.py"));

    let mut wallets = Vec::from(bitcoin::wallets());
    wallets.push(solana::wallet());
    let mut tables = chain_tables("solana", solana::CHAIN, &solana, "");
    if let Some(tron) = &tron {
        wallets.push(tron::wallet());
        tables += &chain_tables("tron", tron::CHAIN, tron, "");
    }
    let password = dir.path().join("rpc-password");
    fs::write(&password, server::CREDENTIALS).expect("a file");
    fs::set_permissions(&password, fs::Permissions::from_mode(0o600)).expect("a private file");
    tables += &chain_tables("bitcoin", bitcoin::CHAIN, &litecoind, bitcoin::SETTINGS);
    tables += &format!("basic_auth_file = \"{}\"\n", password.display());

    let executable = Path::new(QUORATE);
    let mut relayer = LocalRelayer::create(executable, &cluster, "relayer-1").expect("a relayer");
    let mut observer =
        LocalRelayer::observer(executable, &cluster, "observer-1").expect("an observer");
    let mut policy = cluster.made().sample.render();
    for wallet in &wallets {
        policy += &wallet.policy(&cluster).await;
    }
    let ids: Vec<&str> = wallets.iter().map(|wallet| wallet.id).collect();
    policy += &format!(
        "[[relayer]]\nid = \"relayer-1\"\nkey = \"{}\"\nwallets = {ids:?}\nobservers = 1\n\
         cancellations = {{ count = 30, window = \"1d\" }}\n\
         [[observer]]\nid = \"observer-1\"\nkey = \"{}\"\n",
        relayer.public_key(),
        observer.public_key()
    );
    install_policy(&cluster, &policy).await.expect("the policy");
    let backend = Backend {
        client: cluster.client("client").await.expect("a client"),
        key: people::read_key(&cluster.layout().initiator_key()).expect("the initiator"),
        relayer_log: relayer.log(),
    };
    bitcoin::fund(&backend, &litecoind).await;
    for service in [&mut relayer, &mut observer] {
        service.configure(&tables).expect("a configuration");
        service.start().expect("a process");
    }

    // The relayer is killed during the Bitcoin payments, whatever the others are doing then.
    let on_tron = async {
        if let Some(tron) = &tron {
            tron::pay(&backend, tron).await;
        }
    };
    tokio::join!(
        Box::pin(bitcoin::pay(&backend, &litecoind, &mut relayer)),
        Box::pin(solana::pay(&backend, &solana)),
        Box::pin(on_tron),
    );
}
