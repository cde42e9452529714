//! The relayer on anvil: bad endpoints, bad tokens, missing funds, nonce gaps and a second instance.

mod decimals;
pub(crate) mod proxy;
mod watcher;

use std::{fs, net::SocketAddr, path::Path, time::Duration};

use quorate_client::{Order, RequestId, Transfer, TransferState, TransferStatus};
use quorate_demo::{
    demo::chain::ChainCluster,
    local::{free_address, relayer::LocalRelayer, scrape},
    transactions::{TRANSFER_GAS, ethereum},
};
use quorate_founding::sample::INITIATOR;
use quorate_testkit::{edit::EditText as _, wait::Deadline};
use serde_json::{Value, json};

use self::proxy::{API_KEY, Profile, Proxy};
use crate::{
    chain_services::{create_observer, install_second_policy, start_chain_cluster},
    verbs::{json_of, ok, run_json},
    world::{QUORATE, WAIT_TIMEOUT, stopped_cluster},
};

const USDC: u64 = 1_000_000;
const ETHER: u128 = 1_000_000_000_000_000_000;
/// Contract code that reverts every call.
const REVERTS: &str = "0x60006000fd";
/// Contract code that returns false from `transfer` and a large number from any other function,
/// which it tells apart by the size of the input.
const RETURNS_FALSE: &str = "0x604436141560641b60005260206000f3";

struct Fixture {
    chain: ChainCluster,
    observer: LocalRelayer,
    proxies: [Proxy; 2],
    hot: String,
    tables: String,
    metrics: [SocketAddr; 2],
    customers: u8,
    _dir: tempfile::TempDir,
}

impl Fixture {
    /// Starts a cluster whose relayer needs two of three endpoints: anvil and two proxies.
    async fn start() -> Option<Self> {
        let (cluster, dir) = stopped_cluster();
        let coordinator = cluster.serve_metrics().expect("ports").coordinators[0];
        let (observer, entry) = create_observer(&cluster);
        let edit = |text: String| {
            let text = text.edit("delay = \"24h\"", "delay = \"0s\"");
            text.edit("retry_approvals", "observers = 1\nretry_approvals") + "\n" + &entry
        };
        let mut chain = start_chain_cluster(cluster, edit).await?;

        let url = chain.anvil.url();
        let proxies = [Proxy::start(url).await, Proxy::start(url).await];
        let mut tables = "[chain.local]\nid = \"ethereum:31337\"\npoll_interval = \"100ms\"\n\
                          replace_after = \"3s\"\ncancel_after = \"2s\"\n"
            .to_owned();
        for (name, url) in [("anvil", url), ("first", &proxies[0].url), ("second", &proxies[1].url)]
        {
            tables += &format!("[endpoint.{name}]\nchain = \"local\"\nurl = \"{url}\"\n");
        }
        observer.configure(&tables).expect("written");
        let metrics = free_address().expect("a port");
        let own = format!(
            "{tables}[metrics]\nlisten = \"{metrics}\"\n[top_up]\ninitiator = \"gas-station\"\nkey = \"gas.key\"\n"
        );
        chain.relayer.configure(&own).expect("written");
        chain.relayer.start().expect("a restart");
        let hot = chain.client.wallet("eth-hot").await.expect("the wallet").address;
        let metrics = [metrics, coordinator];
        Some(Self { chain, observer, proxies, hot, tables, metrics, customers: 0, _dir: dir })
    }

    /// Describes a transfer to a customer who has received nothing yet.
    fn withdrawal(&mut self, amount: &str) -> Transfer {
        self.customers += 1;
        ChainCluster::withdrawal(amount, self.customers, &format!("wd-{}", self.customers))
    }

    async fn send(&mut self, amount: &str) -> RequestId {
        let transfer = self.withdrawal(amount);
        self.chain.send(&transfer).await.expect("a transfer")
    }

    /// Stops mining, and returns a transfer that is in the mempool.
    async fn send_unmined(&mut self, transfer: &Transfer) -> RequestId {
        self.mine(false).await;
        let id = self.chain.send(transfer).await.expect("a transfer");
        self.reaches(id, TransferState::Sent).await;
        id
    }

    async fn mine(&self, is_on: bool) {
        self.chain.anvil.set_mining(false).await.expect("anvil");
        if is_on {
            self.rpc("evm_mine", json!([])).await;
            self.chain.anvil.set_mining(true).await.expect("anvil");
        }
    }

    async fn rpc(&self, method: &str, params: Value) -> Value {
        self.chain.anvil.call(method, params).await.expect("anvil")
    }

    async fn nonce(&self) -> u64 {
        let count =
            self.chain.anvil.number("eth_getTransactionCount", json!([self.hot, "pending"]));
        count.await.expect("anvil").to()
    }

    async fn until(
        &self,
        id: RequestId,
        condition: impl Fn(&TransferStatus) -> bool + Send + Sync,
    ) -> TransferStatus {
        let status = self.chain.wait_until(id, condition).await;
        status.map_err(|fail| eprintln!("{}\n{fail}", self.log())).expect("the expected status")
    }

    fn log(&self) -> String {
        fs::read_to_string(self.chain.relayer.log()).expect("the log")
    }

    async fn reaches(&self, id: RequestId, state: TransferState) -> TransferStatus {
        self.until(id, |status| status.state == state).await
    }

    async fn has_problem(&self, id: RequestId, problem: &str) -> TransferStatus {
        self.until(id, |status| status.problem.as_deref() == Some(problem)).await
    }

    /// Waits until a transfer of USDC is final, and checks that its recipient has it exactly once.
    async fn is_paid_once(&self, id: RequestId) -> TransferStatus {
        let is_mined = |it: &TransferStatus| {
            matches!(it.state, TransferState::Included | TransferState::Final)
        };
        // Mining here saves the wait for anvil's next blocks.
        self.until(id, |it| it.state == TransferState::Sent || is_mined(it)).await;
        self.rpc("evm_mine", json!([])).await;
        self.until(id, is_mined).await;
        self.rpc("anvil_mine", json!([2])).await;
        let status = self.reaches(id, TransferState::Final).await;
        let balance = self.chain.anvil.tokens(&self.chain.token, &status.recipient).await;
        assert_eq!(balance.expect("anvil").to_string(), status.amount, "{status:?}");
        status
    }

    async fn set_token_code(&self, code: Option<&str>) {
        match code {
            Some(code) => drop(self.rpc("anvil_setCode", json!([self.chain.token, code])).await),
            None => self.chain.anvil.install_token(&self.chain.token).await.expect("anvil"),
        }
    }

    fn run(&self, subcommand: &str) -> std::process::Output {
        run_json(self.chain.relayer.dir(), &format!("relayer {subcommand} --config relayer.toml"))
    }

    fn check_names_a_bad_endpoint(&self) {
        let checks = ok(&self.run("check"));
        assert_eq!(checks["checks"].as_array().map(Vec::len), Some(10), "{checks}");
        self.proxies[1].set(Profile::WrongChain);
        let output = self.run("check");
        let text = String::from_utf8_lossy(&output.stdout);
        assert!(
            !output.status.success() && text.contains("second: serves another chain"),
            "{text}"
        );
        assert!(!text.contains(API_KEY));
    }

    async fn one_bad_endpoint_changes_nothing(&mut self) {
        let faults =
            [Profile::Lying, Profile::Behind, Profile::Slow, Profile::RateLimited, Profile::Down];
        for fault in faults.into_iter().chain([Profile::WrongChain]) {
            self.proxies[1].set(fault);
            // A restart ends the endpoint's back-off, so that each fault is really met.
            self.chain.relayer.start().expect("a restart");
            let id = self.send("1 USDC").await;
            assert_eq!(self.is_paid_once(id).await.round, 0, "{fault:?}");
        }
        self.proxies[1].set(Profile::Honest);
        self.chain.relayer.start().expect("a restart");
    }

    async fn nothing_settles_without_a_quorum(&mut self) {
        let transfer = self.withdrawal("2 USDC");
        let id = self.send_unmined(&transfer).await;
        self.proxies[0].set(Profile::Down);
        self.proxies[1].set(Profile::Lying);
        self.rpc("anvil_mine", json!([5])).await;
        self.mine(true).await;
        assert_eq!(self.has_problem(id, "rpc_disagree").await.state, TransferState::Sent);
        self.proxies[1].set(Profile::Down);
        assert_eq!(self.has_problem(id, "rpc_unavailable").await.state, TransferState::Sent);
        self.proxies.iter().for_each(|proxy| proxy.set(Profile::Honest));
        self.is_paid_once(id).await;
    }

    async fn blocked_transfers_take_no_nonce(&mut self) {
        let (nonce, token) = (self.nonce().await, self.chain.token.clone());
        let mut capped = self.withdrawal("3 USDC");
        capped.fee_cap = "1000".to_owned();
        let capped = self.chain.send(&capped).await.expect("a transfer");
        self.has_problem(capped, "fee_above_cap").await;
        self.check_alerts().await;
        let cancelled = self.chain.client.cancel_transfer(capped, INITIATOR, &self.chain.initiator);
        assert_eq!(cancelled.await.expect("a cancellation").state, TransferState::Void);

        self.set_token_code(Some(RETURNS_FALSE)).await;
        self.chain.anvil.set_coins(&self.hot, 0).await.expect("anvil");
        let first = self.send("4 USDC").await;
        let detail = self.has_problem(first, "would_revert").await.problem_detail;
        assert_eq!(detail.as_deref(), Some("the simulation fails: the token returns false"));
        self.set_token_code(None).await;
        self.has_problem(first, "no_gas").await;
        assert_eq!(self.nonce().await, nonce);

        // The balance covers either transfer, but not both.
        self.mine(false).await;
        self.chain.anvil.set_tokens(&token, &self.hot, 6 * USDC).await.expect("anvil");
        self.chain.anvil.set_coins(&self.hot, 100 * ETHER).await.expect("anvil");
        self.reaches(first, TransferState::Sent).await;
        let second = self.send("5 USDC").await;
        self.has_problem(second, "no_funds").await;
        self.chain.anvil.set_tokens(&token, &self.hot, 1_000 * USDC).await.expect("anvil");
        self.mine(true).await;
        self.is_paid_once(first).await;
        self.is_paid_once(second).await;
    }

    async fn a_nonce_of_a_raw_request_is_skipped_and_cancelled(&mut self) {
        let nonce = self.nonce().await;
        let raw = ethereum(31_337, nonce, TRANSFER_GAS, [0xee; 20], 1, Vec::new());
        let (client, order) =
            (&self.chain.client, Order::new("eth-hot", raw, "never-sent", INITIATOR));
        let prepared = client.prepare(&order, &self.chain.initiator).await.expect("a request");
        client.submit(&prepared).await.expect("accepted");
        client.wait(prepared.id(), WAIT_TIMEOUT).await.expect("signed");
        let id = self.send("6 USDC").await;
        assert_eq!(self.is_paid_once(id).await.round, 1, "the refused round is waived");
        assert_eq!(self.nonce().await, nonce + 2);
    }

    async fn a_sweep_gets_its_gas(&self) {
        let (client, anvil) = (&self.chain.client, &self.chain.anvil);
        let child = client.wallet("deposits/7").await.expect("a child").address;
        let main = client.wallet("deposits").await.expect("the wallet").address;
        anvil.set_tokens(&self.chain.token, &child, 70 * USDC).await.expect("anvil");
        let sweep = Transfer::new("deposits/7", "70 USDC", &main, "sweep-7", INITIATOR);
        self.is_paid_once(self.chain.send(&sweep).await.expect("a sweep")).await;
        let top_ups = self.rpc("eth_getTransactionCount", json!([main, "latest"])).await;
        assert_eq!(top_ups, "0x1");
    }

    /// Returns a transfer whose attempt was mined while the token had this code.
    async fn mine_against(&mut self, code: &str, problem: &str) -> RequestId {
        let transfer = self.withdrawal("7 USDC");
        let id = self.send_unmined(&transfer).await;
        self.set_token_code(Some(code)).await;
        self.rpc("anvil_mine", json!([3])).await;
        self.set_token_code(None).await;
        self.mine(true).await;
        let status = self.has_problem(id, problem).await;
        assert_eq!((status.state, status.vouched_by.as_str()), (TransferState::Unknown, "relayer"));
        id
    }

    async fn an_unpaid_round_needs_approvers_or_observers(&mut self) {
        let id = self.mine_against(RETURNS_FALSE, "no_token_transfer").await;
        let retry =
            self.chain.client.retry_transfer(id, INITIATOR, "", &self.chain.initiator).await;
        let retry = retry.expect("a retry").retry_id.expect("its request");
        self.chain.approve(retry, "alice").await.expect("an approval");
        assert_eq!(self.is_paid_once(id).await.round, 1);

        let id = self.mine_against(REVERTS, "reverted").await;
        self.observer.start().expect("the observer");
        assert_eq!(self.is_paid_once(id).await.round, 1);
    }

    async fn an_expired_transfer_is_cancelled(&mut self) {
        let mut transfer = self.withdrawal("0.5 ETH");
        (transfer.fee_cap, transfer.lifetime) = ("0.00005 ETH".to_owned(), Duration::from_secs(15));
        let id = self.send_unmined(&transfer).await;
        let base_fee = |gwei: u64| json!([format!("{:#x}", gwei * 1_000_000_000)]);
        self.rpc("anvil_setNextBlockBaseFeePerGas", base_fee(200)).await;
        self.mine(true).await;
        assert_eq!(self.reaches(id, TransferState::Failed).await.vouched_by, "observers");
        assert_eq!(self.rpc("eth_getBalance", json!([transfer.recipient, "latest"])).await, "0x0");
        self.rpc("anvil_setNextBlockBaseFeePerGas", base_fee(1)).await;
        self.mine(true).await;
    }

    /// The observer also has to end the round that the retry ended.
    async fn a_cancelled_transfer_frees_its_nonce_and_fails(&mut self) {
        self.observer.crash().expect("SIGKILL");
        let id = self.mine_against(REVERTS, "reverted").await;
        self.mine(false).await;
        let (client, key) = (&self.chain.client, &self.chain.initiator);
        let retry = client.retry_transfer(id, INITIATOR, "", key).await.expect("a retry");
        self.chain.approve(retry.retry_id.expect("its request"), "alice").await.expect("approved");
        self.reaches(id, TransferState::Sent).await;
        client.cancel_transfer(id, INITIATOR, key).await.expect_err("it can still be paid");
        self.until_cancellation_is_pending().await;
        let next = self.send("9 USDC").await;
        self.mine(true).await;
        self.is_paid_once(next).await;
        self.reaches(id, TransferState::Unknown).await;
        self.observer.start().expect("the observer");
        let failed = self.reaches(id, TransferState::Failed).await;
        let balance = self.chain.anvil.tokens(&self.chain.token, &failed.recipient).await;
        assert_eq!(balance.expect("anvil").to_string(), "0");
    }

    /// The observer must not be running.
    async fn approvers_end_a_cancelled_transfer(&mut self) {
        let transfer = self.withdrawal("10 USDC");
        let id = self.send_unmined(&transfer).await;
        let cancelled = self.chain.client.cancel_transfer(id, INITIATOR, &self.chain.initiator);
        cancelled.await.expect_err("it can still be paid");
        self.until_cancellation_is_pending().await;
        self.mine(true).await;

        let status = self.until(id, |status| status.cancellation_hash.is_some()).await;
        assert_eq!((status.state, status.block, status.fee), (TransferState::Unknown, None, None));
        let mined = self.rpc("eth_getTransactionReceipt", json!([status.cancellation_hash])).await;
        assert_eq!(mined["to"], self.hot.to_lowercase());
        let payment = self.rpc("eth_getTransactionReceipt", json!([status.transaction_hash])).await;
        assert_eq!(payment, Value::Null);

        let layout = self.chain.cluster.layout();
        let end = format!(
            "transfer end {id} --initiator {INITIATOR} --initiator-key {}",
            layout.initiator_key().display()
        );
        let [first, again] = [(); 2].map(|()| json_of(layout.root(), &end, 5));
        assert_eq!(first["state"], "unknown");
        assert_eq!(first["cancellation_hash"], mined["transactionHash"]);
        assert_eq!(first["retry_id"], again["retry_id"]);

        let ending = first["retry_id"].as_str().expect("an id").parse().expect("hex");
        self.chain.approve(ending, "alice").await.expect("an approval");
        let failed = self.reaches(id, TransferState::Failed).await;
        assert!(failed.vouched_by == "approvers" && failed.is_closing_verified, "{failed:?}");
        let balance = self.chain.anvil.tokens(&self.chain.token, &failed.recipient).await;
        assert_eq!(balance.expect("anvil").to_string(), "0");
    }

    async fn until_cancellation_is_pending(&self) {
        let deadline = Deadline::start();
        while !self.has_pending_cancellation().await {
            deadline.pause("the nonce is not cancelled").await;
        }
    }

    async fn has_pending_cancellation(&self) -> bool {
        let block = self.rpc("eth_getBlockByNumber", json!(["pending", true])).await;
        block["transactions"][0]["to"].as_str().is_some_and(|to| to.eq_ignore_ascii_case(&self.hot))
    }

    /// The second instance has an empty journal, and a key that replaces the first one's.
    async fn a_second_instance_takes_over(&mut self) {
        let refused = self.run("run");
        let text = String::from_utf8_lossy(&[refused.stdout, refused.stderr].concat()).into_owned();
        assert!(text.contains("the journal is in use"), "{text}");

        let mut second =
            LocalRelayer::create(Path::new(QUORATE), &self.chain.cluster, "spare").expect("files");
        second.configure(&self.tables).expect("written");
        let text = fs::read_to_string(second.config()).expect("the configuration");
        fs::write(second.config(), text.replace("\"spare\"", "\"relayer-1\"")).expect("written");
        for file in ["tls.pem", "tls.key"] {
            fs::copy(self.chain.relayer.dir().join(file), second.dir().join(file)).expect("copied");
        }
        second.start().expect("a second instance");
        let transfer = self.withdrawal("8 USDC");
        let id = self.send_unmined(&transfer).await;
        let nonce = self.nonce().await;
        self.chain.relayer.crash().expect("SIGKILL");
        let old_key = self.chain.relayer.public_key();
        let replace_key = |policy: String| policy.replace(&old_key, &second.public_key());
        install_second_policy(&self.chain.cluster, replace_key).await;
        second.start().expect("a restart");
        self.rpc("anvil_dropAllTransactions", json!([])).await;
        self.mine(true).await;
        self.is_paid_once(id).await;
        assert_eq!(self.nonce().await, nonce);
    }

    /// Checks the metrics in the alert rules and in the reference against real scrapes.
    async fn check_alerts(&self) {
        let root = Path::new(env!("CARGO_MANIFEST_DIR")).join("../..");
        let read = |path: &str| fs::read_to_string(root.join(path)).expect("a file");
        let mut scraped = String::new();
        for address in self.metrics {
            scraped += &scrape(address).await.expect("metrics");
        }
        let (rules, page) =
            (read("deploy/prometheus/relayer-alerts.yml"), read("docs/reference/relayer.md"));
        let names = |text: &str| -> Vec<String> {
            let words = text.split(|c: char| !c.is_ascii_alphanumeric() && c != '_');
            words.filter(|word| word.starts_with("quorate_")).map(str::to_owned).collect()
        };
        for name in [names(&rules), names(&page)].concat() {
            assert!(names(&scraped).contains(&name), "no service exports {name}");
        }
        for name in
            scraped.lines().filter(|line| line.starts_with("quorate_relayer_")).flat_map(names)
        {
            assert!(page.contains(&name), "the reference lacks {name}");
        }
        let (tests, runbook) = (
            read("deploy/prometheus/relayer-alerts.test.yml"),
            read("docs/runbooks/transfer-stuck.md"),
        );
        for alert in rules.split("- alert: ").skip(1).filter_map(|rule| rule.lines().next()) {
            assert!(tests.contains(alert) && runbook.contains(alert), "{alert}");
        }
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn bad_endpoints_missing_funds_and_a_takeover_only_delay_transfers() {
    let Some(mut fixture) = Fixture::start().await else { return };
    fixture.check_names_a_bad_endpoint();
    fixture.one_bad_endpoint_changes_nothing().await;
    fixture.nothing_settles_without_a_quorum().await;
    fixture.blocked_transfers_take_no_nonce().await;
    fixture.a_second_instance_takes_over().await;
    let log = fixture.log();
    assert!(log.contains("over its limit") && !log.contains(API_KEY), "{log}");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn every_transfer_is_paid_once_or_says_why_not() {
    let Some(mut fixture) = Fixture::start().await else { return };
    fixture.a_nonce_of_a_raw_request_is_skipped_and_cancelled().await;
    fixture.a_sweep_gets_its_gas().await;
    fixture.approvers_end_a_cancelled_transfer().await;
    fixture.an_unpaid_round_needs_approvers_or_observers().await;
    fixture.a_cancelled_transfer_frees_its_nonce_and_fails().await;
    fixture.an_expired_transfer_is_cancelled().await;
    assert!(!fixture.log().contains(API_KEY), "{}", fixture.log());
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_pending_transfer_is_cancelled_under_a_limit_that_it_exceeds() {
    let Some(mut fixture) = Fixture::start().await else { return };
    let transfer = fixture.withdrawal("0.9 ETH");
    let id = fixture.send_unmined(&transfer).await;

    let ChainCluster { cluster, client, initiator, .. } = &fixture.chain;
    install_second_policy(cluster, |text| text.edit("\"100 ETH\"", "\"0.00001 ETH\"")).await;
    client.cancel_transfer(id, INITIATOR, initiator).await.expect_err("it can still be paid");
    fixture.until_cancellation_is_pending().await;
    fixture.mine(true).await;

    fixture.until(id, |status| status.cancellation_hash.is_some()).await;
    assert_eq!(fixture.rpc("eth_getBalance", json!([transfer.recipient, "latest"])).await, "0x0");
}
