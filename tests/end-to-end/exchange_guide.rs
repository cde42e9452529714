//! Runs the commands of docs/guides/exchange.md against anvil, starting from an empty directory.
//! Compares the output that the page shows. Only the three ports differ from the page.
//!
//! If `QUORATE_HARDHAT` names a Hardhat project, its node takes the place of anvil.

mod another_custodian;

use std::{
    assert_matches,
    io::{BufRead as _, BufReader},
    net::{SocketAddr, TcpStream},
    path::Path,
    process::{Child, Stdio},
    time::{Duration, Instant},
};

use quorate_demo::local::{
    anvil::{Anvil, find_anvil},
    free_address,
};
use quorate_testkit::skip;
use serde_json::{Value, json};

use crate::{
    console::Browser,
    quickstart::{GuideUser, assert_shown_output, blocks},
};

/// Eighteen up to the statement, two for the console and two for the move to the cold wallet.
const MAX_COMMANDS: usize = 22;
/// The heading from which the page changes the balances that its earlier steps show.
const COLD_STEP: &str = "## 8. Fill the cold wallet";
const PAGE_PORT: &str = "8545";
const PAGE_CONSOLE: &str = "--console-port 8080";
const RECIPIENT: &str = "0x5aAeb6053F3E94C9b9A09f33669435E7Ef1BeAed";
const TOKEN: &str = "0x1111111111111111111111111111111111111111";
const ETH: u128 = 10_u128.pow(18);
/// The longest wait for something that the page says takes seconds.
const TIMEOUT: Duration = Duration::from_secs(120);
const ALICE: &str = "--profile custody/profiles/alice.toml";
const BACKEND: &str = "--profile custody/profiles/backend.toml";

fn page() -> String {
    let page = Path::new(env!("CARGO_MANIFEST_DIR")).join("../../docs/guides/exchange.md");
    std::fs::read_to_string(page).expect("the page")
}

/// Returns the page before the step that fills the cold wallet, and from there on.
fn page_parts() -> [String; 2] {
    let page = page();
    let (first, cold) = page.split_once(COLD_STEP).expect("the step");
    [first, cold].map(str::to_owned)
}

/// Returns the commands of a page. An indented line continues a command.
fn commands_of(page: &str) -> Vec<String> {
    let text = blocks(page, "sh").replace("\\\n", "").replace("\n ", " ");
    text.lines().map(str::to_owned).collect()
}

#[track_caller]
fn wait_for<T>(what: &str, mut attempt: impl FnMut() -> Option<T>) -> T {
    let started = Instant::now();
    loop {
        if let Some(found) = attempt() {
            return found;
        }
        assert!(started.elapsed() < TIMEOUT, "timed out waiting for {what}");
        std::thread::sleep(Duration::from_millis(250));
    }
}

/// Returns the code of the test token, from a chain of its own.
#[tokio::main(flavor = "current_thread")]
async fn token_code(anvil: &Path) -> Value {
    let log = tempfile::NamedTempFile::new().expect("a temporary file");
    let chain = Anvil::start(anvil, log.path()).await.expect("anvil starts");
    chain.install_token(TOKEN).await.expect("a token");
    chain.call("eth_getCode", json!([TOKEN, "latest"])).await.expect("its code")
}

/// A reader of the page, with the programs in the other terminals.
struct Exchange {
    user: GuideUser,
    port: u16,
    console: SocketAddr,
    alice: Browser,
    terminals: Vec<Child>,
}

impl Drop for Exchange {
    fn drop(&mut self) {
        // The services stop when their parent dies.
        for child in &mut self.terminals {
            let _gone = child.kill();
            let _gone = child.wait();
        }
        if std::thread::panicking() {
            for role in ["relayer", "watcher", "sweeper"] {
                let log = self.user.custody().join("clients").join(role).join("log");
                eprintln!("{role}: {}", std::fs::read_to_string(log).unwrap_or_default());
            }
        }
    }
}

impl Exchange {
    fn new() -> Self {
        let port = free_address().expect("a port").port();
        let console = free_address().expect("a port");
        let origin = format!("http://localhost:{}", console.port());
        let alice = Browser::new(console, "localhost", &origin);
        Self { user: GuideUser::new(), port, console, alice, terminals: Vec::new() }
    }

    fn start(&mut self, program: &str, args: &[&str]) -> &mut Child {
        self.terminals.push(self.user.program(program).args(args).spawn().expect("it starts"));
        self.terminals.last_mut().expect("a child")
    }

    fn start_cluster(&mut self, args: &[&str]) {
        let output = self.start("quorate", args).stdout.as_mut().expect("a pipe");
        let mut lines = BufReader::new(output).lines().map_while(Result::ok);
        assert!(lines.any(|line| line.starts_with("ready")), "the cluster starts");
    }

    fn start_chain(&mut self, anvil: &Path, args: &[&str]) {
        if let Ok(project) = std::env::var("QUORATE_HARDHAT") {
            let mut hardhat = self.user.program(&format!("{project}/node_modules/.bin/hardhat"));
            hardhat.args(["node", "--hostname", "127.0.0.1", "--port", &self.port.to_string()]);
            // It logs every call, and would block on a full pipe.
            hardhat.current_dir(project).stdout(Stdio::null());
            self.terminals.push(hardhat.spawn().expect("Hardhat starts"));
        } else {
            self.start(anvil.to_str().expect("a plain path"), args);
        }
        wait_for("the chain", || TcpStream::connect(("127.0.0.1", self.port)).ok());
    }

    /// Runs a command without a terminal, and returns its standard output whatever the exit code.
    fn output(&self, command: &str) -> String {
        let output = self.user.program("sh").args(["-c", command]).output().expect("it runs");
        String::from_utf8(output.stdout).expect("text")
    }

    fn rows(&self, kind: &str) -> Vec<Value> {
        let rows = self.output(&format!("quorate books rows --kind {kind} {BACKEND}"));
        rows.lines().map(|line| serde_json::from_str(line).expect("a row")).collect()
    }

    fn call(&self, method: &str, params: &Value) -> Value {
        let call = json!({"jsonrpc": "2.0", "id": 1, "method": method, "params": params});
        let url = format!("http://127.0.0.1:{}", self.port);
        let answer =
            self.output(&format!("curl -s {url} -H content-type:application/json -d '{call}'"));
        let answer: Value = serde_json::from_str(&answer).expect("JSON");
        answer.get("result").expect("a result").clone()
    }

    fn number(&self, method: &str, params: &Value) -> u128 {
        let digits = self.call(method, params);
        let digits = digits.as_str().expect("a number").trim_start_matches("0x");
        u128::from_str_radix(digits, 16).expect("a number")
    }

    fn balance(&self, address: &str) -> u128 {
        self.number("eth_getBalance", &json!([address, "latest"]))
    }

    /// Adds a token to the running cluster as the page says, and sweeps it from an address without gas.
    fn check_token_sweep(&self, code: &Value, main: &str, empty: &str) {
        // The test token keeps a balance in the slot with its holder's address.
        let slot = |address: &str| format!("0x{:0>64}", &address[2..]);
        // Anvil accepts Hardhat's names for these methods.
        self.call("hardhat_setCode", &json!([TOKEN, code]));
        self.call(
            "hardhat_setStorageAt",
            &json!([TOKEN, slot(empty), format!("0x{:064x}", 7_000_000)]),
        );
        for command in [
            format!("wallet asset add USDC --wallet exchange --token {TOKEN} --decimals 6 --daily-limit '2 USDC' --approve-above '1 USDC' --draft next.toml {ALICE}"),
            format!("relayer add custody/clients/*/policy-fragment.toml --draft next.toml {ALICE}"),
            format!("proposal open next.toml {ALICE}"),
            "proposal sign --profile custody/profiles/bob.toml".to_owned(),
            "transfer --wallet exchange/8 --amount '7 USDC' --wait 120 --initiator sweeper --initiator-key custody/clients/sweeper/sweeper.key --cluster custody/cluster.toml".to_owned(),
        ] {
            self.user.run(&format!("quorate {command}"), 0);
        }
        assert_eq!(
            self.number("eth_getStorageAt", &json!([TOKEN, slot(main), "latest"])),
            7_000_000
        );
    }

    /// Follows the first part of the page. Returns the deposit address, and the output of
    /// `books rows` and of the statement.
    fn follow(&mut self, anvil: &Path) -> [String; 3] {
        let [page, _] = page_parts();
        let [mut address, mut rows, mut statement] = [const { String::new() }; 3];
        let mut outputs = Vec::new();

        for command in commands_of(&page) {
            let command = command.replace(PAGE_PORT, &self.port.to_string());
            let command = command.replace("ADDRESS", &address);
            let words = Vec::from_iter(command.split_whitespace());
            match words.as_slice() {
                ["anvil", args @ ..] => self.start_chain(anvil, args),
                ["quorate", "cluster", "init", ..] => {
                    let console = format!("--console-port {}", self.console.port());
                    let command = command.replace(PAGE_CONSOLE, &console);
                    self.user.run(&format!("{command} --listen {}", self.user.listen), 0);
                }
                ["quorate", "approver", "add", ..] => {
                    self.download_passkey();
                    let said = self.user.run(&command, 0);
                    assert!(said.contains(&self.alice.key().check_code()), "{said}");
                }
                ["quorate", "cluster", "run", ..] => self.start_cluster(&words[1..]),
                ["quorate", "key", "address", ..] => {
                    let output = self.output(&command);
                    output.split(' ').next().expect("an address").clone_into(&mut address);
                    // The line with the main address is not on standard output.
                    outputs.push(self.user.run(&command, 0));
                }
                ["quorate", "books", "rows", ..] => {
                    wait_for("the deposit", || self.rows("deposit").pop());
                    rows = self.output(&command);
                    outputs.push(rows.clone());
                }
                ["quorate", "books", "statement", ..] => {
                    wait_for("the withdrawal", || self.rows("withdrawal").pop());
                    statement = self.user.run(&command, 0);
                    outputs.push(statement.clone());
                }
                _ => outputs.push(self.user.run(&command, 0)),
            }
        }

        assert_shown_output(&page, &outputs.join("\n"));
        [address, rows, statement]
    }

    /// Follows the rest of the page, and asserts that the move to the vault stops no withdrawal.
    fn fill_cold_wallet(&self, address: &str, main: &str) {
        let [_, page] = page_parts();
        let commands = commands_of(&page);
        let [deposit, statement] = <&[_; 2]>::try_from(commands.as_slice()).expect("two commands");

        let deposit = deposit.replace(PAGE_PORT, &self.port.to_string());
        self.user.run(&deposit.replace("ADDRESS", address), 0);
        wait_for("the move to the vault", || self.output(statement).contains("95.9").then_some(()));
        assert_shown_output(&page, &self.user.run(statement, 0));
        let kept = self.balance(main);
        assert!(kept.abs_diff(15 * ETH / 2) < ETH / 10, "three quarters of the ceiling: {kept}");

        let withdrawal = format!(
            "quorate transfer --wallet exchange --amount '1 ETH' --to {RECIPIENT} --idempotency-key withdrawal-2 --wait 120 {BACKEND}"
        );
        self.user.run(&withdrawal, 0);
    }

    /// Saves the entry of alice's passkey where a browser would.
    fn download_passkey(&self) {
        let folder = self.user.custody().with_file_name("Downloads");
        std::fs::create_dir(&folder).expect("a folder");
        std::fs::write(folder.join("passkey.toml"), self.alice.entry()).expect("written");
    }

    /// Signs in, and asserts that the pages show each payment, balance and limit once.
    fn check_console(&mut self) {
        self.alice.sign_in();
        let count = |path: &str, text: &str| self.alice.send("GET", path, "").matches(text).count();
        let row = "<tr id=\"row-";
        wait_for("the deposit and the withdrawal", || (count("payments", row) == 2).then_some(()));
        assert!(count("payments", "withdrawal-1") > 0);
        assert_eq!(count("payments?sweeps=show", row), 3);

        assert_eq!(count("overview", "<tr id=\"limit-"), 2, "one for each wallet");
        assert_eq!(count("overview", "<tr class=\"total\">"), 1);
        assert_eq!(count("overview", "<td class=\"first\"><a href=\"/console/books"), 0);
    }

    /// Asserts that no service's key can pay the recipient.
    fn check_services_cannot_pay(&self) {
        for (id, key, wallet) in [
            ("sweeper", "sweeper/sweeper", "exchange"),
            ("sweeper", "sweeper/sweeper", "exchange/7"),
            ("relayer-gas", "relayer/top-up", "exchange"),
            ("relayer", "relayer/relayer", "exchange"),
            ("watcher", "watcher/watcher", "exchange"),
        ] {
            let said = self.output(&format!(
                "quorate transfer --wallet {wallet} --amount '0.000001 ETH' --fee-cap '0.001 ETH' --to {RECIPIENT} --initiator {id} \
                 --initiator-key custody/clients/{key}.key --cluster custody/cluster.toml --until approved --wait 5 2>&1; echo exit $?"
            ));
            assert!(!said.ends_with("exit 0\n") && !said.ends_with("exit 2\n"), "{id}: {said}");
            assert_eq!(id == "sweeper", said.contains("even another wallet"), "{id}: {said}");
        }
    }
}

#[test]
fn an_exchange_takes_at_most_twenty_two_commands_and_no_editor() {
    let commands = commands_of(&page());
    assert!(commands.len() <= MAX_COMMANDS, "{commands:#?}");
    for command in &commands {
        let program = command.split(' ').next();
        assert_matches!(program, Some("quorate" | "anvil" | "curl"), "{command}");
        assert!(!command.contains([';', '&', '|', '$', '`', '>']), "{command}");
        assert!(!command.contains("policy edit"), "{command}");
    }
}

#[test]
fn a_trial_serves_its_console_only_on_request_and_only_on_loopback() {
    let config = |flags: &str| {
        let user = GuideUser::new();
        user.run(&format!("quorate cluster init --dir custody --listen 0.0.0.0:7443 {flags}"), 0);
        std::fs::read_to_string(user.custody().join("coordinator/coordinator.toml")).expect("read")
    };
    assert!(!config("").contains("[http]"));
    assert!(config(PAGE_CONSOLE).contains("[http]\nlisten = \"127.0.0.1:8080\"\n"));

    let user = GuideUser::new();
    for port in ["0", "7443", "0.0.0.0:8080"] {
        user.run(&format!("quorate cluster init --dir custody --console-port {port}"), 2);
        assert!(!user.custody().exists());
    }
}

#[test]
#[ignore = "slow: waits for a deposit, a sweep and a withdrawal to be final"]
fn the_exchange_guide_works_as_written() {
    let Some(anvil) = find_anvil() else {
        return skip::report("anvil", "install Foundry, or set QUORATE_ANVIL");
    };
    let mut exchange = Exchange::new();
    let [address, rows, statement] = exchange.follow(&anvil);

    let deposit: Value = serde_json::from_str(&rows).expect("exactly one row");
    let expected = [address.clone(), "exchange/7".to_owned(), (5 * ETH).to_string()];
    assert_eq!(["address", "wallet", "amount"].map(|it| deposit[it].clone()), expected);

    let wallet = exchange.output(&format!("quorate key address --wallet exchange --json {ALICE}"));
    let wallet: Value = serde_json::from_str(&wallet).expect("JSON");
    let [main_address, empty] = [&wallet["main_address"], &wallet["addresses"][8]["address"]]
        .map(|address| address.as_str().expect("an address"));
    let main = exchange.balance(main_address);
    let left = exchange.balance(&address);
    assert!(left < 3 * ETH / 100, "the sweep leaves at most the wallet's max_fee: {left}");
    let fees = exchange.rows("fee");
    let fee = |row: &Value| row["amount"].as_str()?.strip_prefix('-')?.parse::<u128>().ok();
    let total: u128 = fees.iter().map(|row| fee(row).expect("a loss")).sum();
    assert_eq!((fees.len(), main + left + total), (2, 7 * ETH / 2));
    let closing = format!("3.{:018}", (main + left) % ETH);
    assert!(statement.contains(closing.trim_end_matches('0')), "{closing}: {statement}");

    exchange.check_console();
    exchange.check_services_cannot_pay();
    assert_eq!(exchange.balance(RECIPIENT), 3 * ETH / 2);
    for role in ["relayer", "watcher", "sweeper"] {
        let config = format!("custody/clients/{role}/{role}.toml");
        exchange.user.run(&format!("quorate relayer check --config {config}"), 0);
    }
    exchange.fill_cold_wallet(&address, main_address);
    exchange.check_token_sweep(&token_code(&anvil), main_address, empty);
}
