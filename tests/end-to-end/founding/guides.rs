//! Follows docs/guides/founding.md and docs/guides/committee.md, with transfers on anvil.
//!
//! The commands run on a terminal, as the pages have them. Only the chain's id, the coordinator's
//! address and the system's directories differ.

use std::{fs, path::Path};

use quorate_demo::local::anvil::{Anvil, find_anvil};
use quorate_testkit::skip;
use serde_json::{Value, json};
use tokio::runtime::Runtime;

use super::{Founders, commands, contains, files};
use crate::world::poll_blocking;

const HOSTS: &[&str] = &["north", "south", "east", "west", "fifth", "sixth", "vault"];
const RECIPIENT: &str = "0x5aAeb6053F3E94C9b9A09f33669435E7Ef1BeAed";
const ETH: u128 = 10_u128.pow(18);
/// Longer than the default loosening delay, and than the window of the wallet's limit.
const DELAY_HOURS: u64 = 26;

fn page(name: &str) -> String {
    let guides = Path::new(env!("CARGO_MANIFEST_DIR")).join("../../docs/guides");
    fs::read_to_string(guides.join(name)).expect("the guide")
}

/// The work that a reader has done.
#[derive(Debug, Default, PartialEq)]
struct Effort {
    commands: usize,
    copies: usize,
    codes: usize,
}

/// The readers of the guides, with their hosts and a chain.
struct Readers {
    founders: Founders,
    chain: Anvil,
    runtime: Runtime,
    /// The wallet's address, as `key address` printed it.
    wallet: String,
    /// The printed parts of the recovery key.
    pages: Vec<String>,
    effort: Effort,
    hours_ahead: u64,
}

impl Readers {
    fn new() -> Option<Self> {
        let Some(anvil) = find_anvil() else {
            skip::report("anvil", "install Foundry, or set QUORATE_ANVIL");
            return None;
        };
        let mut founders = Founders::new(HOSTS);
        let runtime = Runtime::new().expect("a runtime");
        let log = founders.base.path().join("anvil.log");
        let chain = runtime.block_on(Anvil::start(&anvil, &log)).expect("anvil starts");

        for name in ["a.url", "b.url", "c.url"] {
            founders.write("fifth", name, format!("{}/?{name}", chain.url()));
        }
        for (word, value) in [
            ("ADDRESS", RECIPIENT),
            ("HOSTS", "5"),
            ("ethereum:1", "ethereum:31337"),
            ("ethereum:1=@a.url", "ethereum:31337=@a.url"),
            ("ethereum:1=@b.url", "ethereum:31337=@b.url"),
            ("ethereum:1=@c.url", "ethereum:31337=@c.url"),
        ] {
            founders.placeholders.insert(word, value.to_owned());
        }
        Some(Self {
            founders,
            chain,
            runtime,
            wallet: String::new(),
            pages: Vec::new(),
            effort: Effort::default(),
            hours_ahead: 0,
        })
    }

    /// Follows the sections of a page whose headings start with these texts. Returns their output.
    fn follow(&mut self, name: &str, headings: &[&str]) -> String {
        let page = page(name);
        let mut output = String::new();
        for heading in headings {
            let section = page.split("\n## ").find(|section| section.starts_with(heading));
            let blocks = section.expect("a section").split("```").skip(1).step_by(2);
            for (host, line) in blocks.flat_map(commands) {
                self.count(&line);
                output += &self.founders.follow(&host, &line);
                if line.starts_with("quorate backup keygen") {
                    let part = |n| self.founders.read("vault", &format!("home/parts/part-{n}.txt"));
                    self.pages = [1, 2, 3].map(part).into();
                }
            }
        }
        output
    }

    fn count(&mut self, line: &str) {
        match line.strip_prefix("scp ") {
            Some(paths) => self.effort.copies += paths.split(' ').count() - 1,
            None => self.effort.commands += 1,
        }
    }

    /// Returns the effort since the last call.
    fn take_effort(&mut self) -> Effort {
        let codes = std::mem::take(&mut self.founders.compared_codes).len();
        Effort { codes, ..std::mem::take(&mut self.effort) }
    }

    /// Repeats a command on north until its JSON meets a condition.
    fn wait_until(&mut self, line: &str, is_met: impl Fn(&Value) -> bool) {
        let reply = || {
            self.founders.assert_services_run();
            self.founders.query("north", line)
        };
        poll_blocking(reply, is_met);
    }

    fn wait_until_fit(&mut self) {
        self.wait_until("quorate cluster status", |status| status["fit_for_funds"] == true);
    }

    /// Restarts all services with their clocks ahead by a loosening delay, and waits until this
    /// policy version is in force on these nodes.
    fn skip_delay(&mut self, version: u64, nodes: &[u64]) {
        let services = self.founders.services.iter();
        let units = Vec::from_iter(services.map(|(unit, (host, _))| (host.clone(), unit.clone())));
        for (_, unit) in &units {
            self.founders.stop(unit);
        }

        self.hours_ahead += DELAY_HOURS;
        self.founders.environment.insert("QUORATE_CLOCK_AHEAD", format!("{}h", self.hours_ahead));
        self.call("evm_increaseTime", json!([DELAY_HOURS * 3600]));
        self.call("evm_mine", json!([]));

        for (host, unit) in &units {
            self.founders.start(host, unit);
        }
        self.founders.wait_for_connected(nodes);
        self.wait_until("quorate policy show", |policy| policy["version"] == version);
    }

    fn call(&self, method: &str, params: Value) -> Value {
        self.runtime.block_on(self.chain.call(method, params)).expect("anvil answers")
    }

    #[track_caller]
    fn assert_received(&self, ether: u128) {
        let balance = self.call("eth_getBalance", json!([RECIPIENT, "latest"]));
        assert_eq!(balance, format!("{:#x}", ether * ETH));
    }

    /// Pays one more ether, which makes this many in all.
    fn pay(&mut self, total: u128) {
        let transfer = "quorate transfer --wallet hot --amount '1 ETH' --to ADDRESS";
        self.founders.follow("west", &format!("{transfer} --idempotency-key payment-{total}"));
        self.assert_received(total);
    }

    /// Follows the whole founding guide.
    fn found(&mut self) {
        self.follow("founding.md", &["1.", "2.", "3.", "4.", "5.", "6."]);
        self.founders.wait_for_connected(&[1, 2, 3, 4, 5]);
        let signing = self.follow("founding.md", &["7."]);
        assert!(!signing.contains("check code"), "founders need no check codes: {signing}");

        self.wait_until_fit();
        let check = self.follow("founding.md", &["8."]);
        let words = Vec::from_iter(check.split_whitespace());
        assert!(words.windows(2).any(|pair| pair == ["funds", "FIT"]), "{check}");
        let address = words.iter().rfind(|word| word.starts_with("0x")).expect("an address");
        (*address).clone_into(&mut self.wallet);
        self.runtime.block_on(self.chain.set_coins(&self.wallet, 10 * ETH)).expect("a deposit");

        self.follow("founding.md", &["9."]);
        self.assert_received(1);
    }

    /// Rebuilds the wallet's key on the offline machine, from two pages and these hosts' backups.
    fn assert_key_is_recoverable(&mut self, hosts: [&str; 3]) {
        self.founders.run("vault", "rm -rf backups && mkdir backups");
        for host in hosts {
            for path in files(&self.founders.path(host, "backups")) {
                let name = path.file_name().and_then(|name| name.to_str()).expect("a name");
                // A node replaces its records file while it runs.
                if let Ok(bytes) = fs::read(&path) {
                    self.founders.write("vault", &format!("backups/{name}"), bytes);
                }
            }
        }
        self.founders.write("vault", "page-2.txt", &self.pages[1]);
        self.founders.write("vault", "page-3.txt", &self.pages[2]);

        let recover = "quorate backup recover backups --part page-2.txt --part page-3.txt";
        let output = self.founders.run("vault", &format!("{recover} --wallet hot --dry-run"));
        assert!(output.contains(&self.wallet), "{}: {output}", self.wallet);
    }

    /// Follows the committee guide until node 6 runs with these nodes.
    fn enroll_sixth(&mut self, nodes: &[u64]) {
        let policy = self.founders.query("north", "quorate policy show");
        let hash = policy["hash"].as_str().expect("a hash");
        self.founders.placeholders.insert("HASH", hash.to_owned());
        self.follow("committee.md", &["1.", "2."]);
        self.founders.wait_for_connected(nodes);
    }

    /// Waits until exactly these nodes hold the wallet's key.
    fn wait_for_members(&mut self, nodes: &[u64]) {
        self.wait_until("quorate key show hot", |key| {
            let holders = key["holders"].as_array().into_iter().flatten();
            holders.filter_map(|holder| holder["node"].as_u64()).eq(nodes.iter().copied())
        });
    }
}

#[test]
fn five_hosts_found_a_cluster_recover_its_key_and_replace_a_node_by_the_guides() {
    let Some(mut readers) = Readers::new() else { return };
    readers.found();
    assert_eq!(readers.take_effort(), Effort { commands: 28, copies: 9, codes: 2 });
    assert!(page("founding.md").contains("28 commands and copy 9 files"));
    readers.assert_key_is_recoverable(["north", "east", "fifth"]);

    let committee = [1, 2, 4, 5, 6];
    readers.founders.stop("quorate-node@3");
    readers.enroll_sixth(&committee);
    readers.follow("committee.md", &["3."]);
    readers.wait_for_members(&committee);
    readers.follow("committee.md", &["4."]);
    readers.pay(2);

    readers.skip_delay(2, &committee);
    assert_eq!(readers.take_effort(), Effort { commands: 19, copies: 5, codes: 4 });
    // The new node gets quota one window after the old list is closed.
    readers.wait_until("quorate node status", |status| {
        let mut nodes = status["nodes"].as_array().into_iter().flatten();
        nodes.all(|node| node["policy_version"] == 2 && node["waits_for"] == json!([]))
    });
    readers.skip_delay(2, &committee);
    readers.wait_until_fit();
    readers.assert_key_is_recoverable(["south", "west", "sixth"]);

    // A transfer needs four nodes, so the new one must now take part.
    readers.founders.stop("quorate-node@2");
    readers.founders.wait_for_connected(&[1, 4, 5, 6]);
    readers.pay(3);

    readers.founders.assert_secrets_stayed();
    for page in &readers.pages {
        assert!(!readers.founders.public.iter().any(|file| contains(file, page.as_bytes())));
    }
}

#[test]
#[ignore = "slow: founds a second cluster of five nodes"]
fn a_node_is_added_and_another_removed_by_the_guide() {
    let Some(mut readers) = Readers::new() else { return };
    readers.found();

    // The guide's example has lost this host.
    let all = [1, 2, 3, 4, 5, 6];
    readers.enroll_sixth(&all);
    for line in [
        "scp south:sixth.founding .",
        "sudo quorate setup accept sixth.founding --dir /etc/quorate/node-3 --dir carol",
        "sudo systemctl restart quorate-node@3",
    ] {
        readers.founders.follow("east", line);
    }
    readers.founders.wait_for_connected(&all);

    let edit = "s/^nodes = .*/nodes = [1, 2, 3, 4, 5, 6]/";
    readers.founders.write("north", "edit.sed", edit);
    readers.founders.environment.insert("VISUAL", "sed -i -f edit.sed".to_owned());
    readers.follow("committee.md", &["Add a node"]);
    readers.wait_for_members(&all);
    readers.skip_delay(2, &all);
    readers.pay(2);

    readers.follow("committee.md", &["Remove a node"]);
    readers.wait_for_members(&[1, 2, 4, 5]);
    readers.founders.stop("quorate-node@3");
    readers.follow("committee.md", &["4.", "5."]);
    readers.skip_delay(3, &[1, 2, 4, 5, 6]);
    readers.wait_until_fit();
    readers.pay(3);
}
