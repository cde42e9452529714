//! Runs the commands of docs/getting-started.md, starting from an empty directory with only the
//! binary.

use std::{
    collections::BTreeMap,
    net::SocketAddr,
    path::{Path, PathBuf},
    process::{Child, Command, Output, Stdio},
    time::{Duration, Instant},
};

use cli::local::free_address;
use quorate_policy::document::draft;
use serde_json::Value;

use crate::{
    console::Browser,
    verbs::{ok, quorate},
    world::{QUORATE, WAIT_TIMEOUT},
};

/// Returns the page's commands by section number, with continuation lines joined.
fn commands() -> BTreeMap<u32, Vec<String>> {
    let page = Path::new(env!("CARGO_MANIFEST_DIR")).join("../../docs/getting-started.md");
    let page = std::fs::read_to_string(page).expect("the quick start");
    let mut sections: BTreeMap<u32, Vec<String>> = BTreeMap::new();
    // Inside a fenced block: whether it holds commands, which are the blocks without a language.
    let mut block: Option<bool> = None;
    let (mut section, mut held) = (0, String::new());
    for line in page.lines() {
        if let Some(heading) = line.strip_prefix("## ") {
            let number = heading.split('.').next().expect("a number");
            section = number.parse().expect("a number");
        } else if line.starts_with("```") {
            block = match block {
                None => Some(line == "```"),
                Some(_) => None,
            };
        } else if let (Some(true), Some(begun)) = (block, line.strip_suffix('\\')) {
            held.push_str(begun);
        } else if block == Some(true) {
            held.push_str(line);
            let whole = std::mem::take(&mut held);
            sections.entry(section).or_default().push(whole);
        }
    }
    sections
}

/// A user who follows the page, with a terminal for each service.
struct GuideUser {
    home: tempfile::TempDir,
    listen: String,
    console: SocketAddr,
    services: BTreeMap<String, Child>,
    /// Values for the upper-case placeholders.
    placeholders: BTreeMap<&'static str, String>,
    /// The cluster file has changed since the services were started.
    changed: bool,
    /// Services have been started and may not be connected yet.
    starting: bool,
}

impl Drop for GuideUser {
    fn drop(&mut self) {
        for child in self.services.values_mut() {
            let _gone = child.kill();
            let _gone = child.wait();
        }
    }
}

impl GuideUser {
    fn new() -> Self {
        let home = tempfile::tempdir().expect("a temporary directory");
        for folder in ["bin", ".ssh"] {
            std::fs::create_dir(home.path().join(folder)).expect("a folder");
        }
        std::os::unix::fs::symlink(QUORATE, home.path().join("bin/quorate")).expect("a link");
        let placeholders = [
            ("ADDRESS", bs58::encode([0xab; 32]).into_string()),
            ("BLOCKHASH", bs58::encode([5; 32]).into_string()),
        ];
        Self {
            home,
            listen: free_address().expect("a port").to_string(),
            console: free_address().expect("a port"),
            services: BTreeMap::new(),
            placeholders: BTreeMap::from(placeholders),
            changed: false,
            starting: false,
        }
    }

    fn custody(&self) -> PathBuf {
        self.home.path().join("custody")
    }

    fn browser(&self) -> Browser {
        Browser::new(
            self.console,
            "localhost",
            &format!("http://localhost:{}", self.console.port()),
        )
    }

    /// Runs one command in a shell.
    fn shell(&self, command: &str) -> Output {
        let path = std::env::var("PATH").unwrap_or_default();
        let bin = self.home.path().join("bin");
        Command::new("bash")
            .args(["-c", command])
            .current_dir(self.home.path())
            .env("PATH", format!("{}:{path}", bin.display()))
            .env("HOME", self.home.path())
            .env("QUORATE_CLUSTER", self.custody().join("cluster.toml"))
            .stdin(Stdio::null())
            .output()
            .expect("bash")
    }

    /// Runs one command, asserts its exit code, and returns its output.
    #[track_caller]
    fn run(&self, command: &str, code: i32) -> String {
        let output = self.shell(command);
        let said = format!(
            "{}{}",
            String::from_utf8_lossy(&output.stdout),
            String::from_utf8_lossy(&output.stderr)
        );
        assert_eq!(output.status.code(), Some(code), "{command}\n{said}");
        said
    }

    fn json(&self, args: &[&str]) -> Value {
        ok(&quorate(&self.custody(), &[args, &["--json"]].concat()))
    }

    /// Follows a section of the page.
    fn follow(&mut self, section: u32) {
        let commands = commands().remove(&section).expect("the section");
        for command in &commands {
            self.step(command);
        }
    }

    fn step(&mut self, command: &str) {
        let words: Vec<&str> = command.split_whitespace().collect();
        match words.as_slice() {
            // The variable is set for every command here.
            ["export", ..] => {}
            ["printf", ..] => {
                self.run(&command.replace("127.0.0.1:8080", &self.console.to_string()), 0);
            }
            ["quorate", "coordinator" | "node", "run", "--config", config] => self.serve(config),
            ["quorate", "cluster", "init", ..] => {
                let listen = format!("{command} --listen {}", self.listen);
                self.run(&listen, 0);
            }
            _ => {
                if std::mem::take(&mut self.starting) {
                    self.connected(self.services.len() - 1);
                }
                let command = self.filled(command, &words);
                let code = match words.get(1..3) {
                    // The reshare waits for a second approver.
                    Some(["key", "reshare"]) => 5,
                    _ => 0,
                };
                let said = self.run(&command, code);
                self.remember(&said);
                self.changed |= words.get(1..3) == Some(&["node", "enroll"]);
            }
        }
    }

    /// Fills in a command's placeholders, and adds `--yes` where it would prompt.
    fn filled(&mut self, command: &str, words: &[&str]) -> String {
        if words.contains(&"ORDER") {
            let order = &self.json(&["order", "list"])["orders"][0]["order"];
            self.placeholders.insert("ORDER", order.as_str().expect("an order").to_owned());
        }
        let mut command = format!(" {command} ");
        for (blank, value) in &self.placeholders {
            command = command.replace(&format!(" {blank} "), &format!(" {value} "));
        }
        let asks = matches!(words.get(1..3), Some(["approve", _] | ["order" | "policy", "sign"]))
            || matches!(words.get(1..3), Some(["key", "refresh" | "reshare"]));
        if asks {
            command.push_str("--yes");
        }
        command
    }

    fn remember(&mut self, said: &str) {
        let printed = said.lines().find_map(|line| line.strip_prefix("recovery key  "));
        if let Some(key) = printed {
            self.placeholders.insert("RECOVERY_KEY", key.to_owned());
        }
    }

    /// Starts a service, after restarting all others if the list of nodes has changed.
    fn serve(&mut self, config: &str) {
        if std::mem::take(&mut self.changed) {
            let configs: Vec<String> = self.services.keys().cloned().collect();
            for (config, mut child) in std::mem::take(&mut self.services) {
                child.kill().expect(&config);
                child.wait().expect(&config);
            }
            for config in configs {
                self.serve(&config);
            }
        }
        self.starting = true;
        let role = config.rsplit('/').next().expect("a file");
        let child = Command::new(QUORATE)
            .args([role.trim_end_matches(".toml"), "run", "--stop-on-eof"])
            .args(["--config", config])
            .current_dir(self.home.path())
            .stdin(Stdio::piped())
            .stdout(Stdio::null())
            .stderr(Stdio::null())
            .spawn();
        self.services.insert(config.to_owned(), child.expect("it starts"));
    }

    fn connected(&self, count: usize) {
        let until = Instant::now() + WAIT_TIMEOUT;
        loop {
            assert!(Instant::now() < until, "{count} nodes are connected");
            let status = quorate(&self.custody(), &["cluster", "status", "--json"]);
            if status.status.success() {
                let told = ok(&status);
                let nodes = told["nodes"].as_array().expect("nodes").clone();
                if nodes.iter().filter(|n| n["connected"] == true).count() == count {
                    return;
                }
            }
            std::thread::sleep(Duration::from_millis(100));
        }
    }

    /// Fills in the template at the end of a new policy, and adds an SSH key for bob and these
    /// passkeys.
    fn write_policy(&self, passkeys: [(&str, &Browser); 2]) {
        let made = self.shell("ssh-keygen -q -t ed25519 -N '' -f .ssh/id_ed25519");
        assert!(made.status.success(), "ssh-keygen is there");
        let ssh = std::fs::read_to_string(self.home.path().join(".ssh/id_ed25519.pub"));
        let ssh = ssh.expect("the public key");
        let ssh = ssh.split_whitespace().take(2).collect::<Vec<_>>().join(" ");
        let key = self.json(&["key", "show", "hot"]);
        let policy = self.custody().join("policy.toml");
        let text = std::fs::read_to_string(&policy).expect("the policy");
        let (head, template) =
            text.split_once("# After `quorate key create hot`").expect("the template");
        let template: String = template
            .lines()
            .skip(1)
            .filter_map(|line| line.strip_prefix("# "))
            .map(|line| format!("{line}\n"))
            .collect();
        let blank = |value: &str| format!("\"{value}\"");
        let template = template
            .replacen("\"...\"", &blank(key["key_id"].as_str().expect("an id")), 1)
            .replacen("\"...\"", &blank(&self.placeholders["ADDRESS"]), 1)
            .replace("usable_after = \"2026-11-22", "usable_after = \"2026-11-20")
            .replace("delay = \"30m\"", "delay = \"1s\"");
        let carol = "[[person]]\nid = \"carol\"";
        let (before, after) = head.split_once(carol).expect("carol");
        let credential =
            format!("[[person.credential]]\nid = \"ssh\"\nkind = \"ssh\"\nkey = \"{ssh}\"\n\n");
        let mut text = format!("{before}{credential}{carol}{after}{template}");
        for (person, browser) in passkeys {
            assert!(browser.send("GET", "enrol", "").contains("Create the passkey"));
            let (person, id) =
                (person.parse().expect("a name"), "passkey".parse().expect("a name"));
            text = draft::with_credential(&text, &person, &id, &browser.key()).expect("a policy");
        }
        std::fs::write(policy, text).expect("written");
    }
}

#[test]
fn the_quick_start_works_as_written() {
    let mut reader = GuideUser::new();
    reader.follow(1);
    reader.follow(2);
    reader.connected(3);
    reader.run("quorate key create eth-hot --scheme ecdsa", 0);
    reader.follow(3);
    let taken = reader.run("quorate key create hot", 8);
    assert!(taken.contains("choose another name"), "{taken}");
    assert!(!taken.contains("idempotency"), "{taken}");

    let mut alice = reader.browser();
    reader.write_policy([("alice", &alice), ("carol", &reader.browser())]);
    // Two passkeys satisfy the quorum for loosening; there are no other warnings.
    let lint = reader.run("quorate policy lint --strict custody/policy.toml", 11);
    let warnings = lint.lines().filter(|line| line.starts_with("warning"));
    let of_passkeys = warnings.map(|line| line.contains("passkeys alone can"));
    assert_eq!(of_passkeys.collect::<Vec<_>>(), [true, true], "{lint}");
    // The document changes after it is signed, so the statement must be replaced.
    let sign = "quorate policy sign custody/policy.toml --person alice --credential key --key custody/people/alice.key";
    reader.run(&format!("{sign} --out alice.statement"), 0);
    reader.run("echo >> custody/policy.toml", 0);
    let activate = "quorate policy activate custody/policy.toml --statement alice.statement";
    let stale = reader.run(activate, 7);
    assert!(stale.contains("consent is to another document"), "{stale}");
    assert!(stale.contains("must sign this exact document again"), "{stale}");
    reader.run(&format!("{sign} --out alice.statement"), 0);
    let alone = reader.run(activate, 5);
    assert!(alone.contains("1 more of the governors (bob, carol)"), "{alone}");
    reader.follow(4);
    let again = reader.run(&activate.replace("activate", "propose"), 0);
    assert!(again.contains("active   yes"), "{again}");

    // Raising a limit needs two of the policy's approvers.
    let hash = reader.json(&["policy", "show"])["hash"].clone();
    let hash = hash.as_str().expect("a hash");
    let next = format!(
        "sed -e 's/^version = 1/version = 2\\nprev_hash = \"{hash}\"/' -e 's/50000000000/60000000000/' custody/policy.toml > next.toml"
    );
    reader.run(&next, 0);
    let sign = sign.replace("custody/policy.toml", "next.toml");
    reader.run(&format!("{sign} --out alice.next"), 0);
    let alone = reader.run("quorate policy activate next.toml --statement alice.next", 5);
    assert!(alone.contains("pending: ") && alone.contains("1 more of treasury (bob, carol)"));
    assert!(alone.contains("with all statements together"), "{alone}");

    reader.follow(5);
    // Above the amount of the rule for large payments.
    let large = "quorate request submit --wallet hot --to ADDRESS --lamports 6000000000 --blockhash BLOCKHASH --idempotency-key large --initiator backend --initiator-key custody/client/initiator.key --save large.intent";
    let large = reader.filled(large, &[]);
    reader.run(&large, 5);
    let waiting = reader.json(&["request", "list", "--state", "announced"]);
    let id = waiting["requests"][0]["request_id"].as_str().expect("an id");
    reader.placeholders.insert("ID", id.to_owned());
    let public = reader.json(&["key", "show", "hot"])["public_key"].clone();
    let eval = format!(
        "quorate policy eval custody/policy.toml --intent large.intent --public-key {}",
        public.as_str().expect("a key")
    );
    reader.run(&eval, 5);
    alice.sign_in();
    assert_eq!(alice.press("approve", id)["message"], "You have approved it.");
    reader.follow(6);
    let done = reader.json(&["request", "status", id, "--wait", "30"]);
    assert_eq!(done["state"], "released");

    reader.follow(7);
    reader.follow(8);
    let key = reader.json(&["key", "show", "hot"]);
    let holders = key["holders"].as_array().expect("a list").iter();
    let mut nodes: Vec<u64> = holders.filter_map(|holder| holder["node"].as_u64()).collect();
    nodes.sort_unstable();
    assert_eq!((&key["epoch"], nodes), (&Value::from(2), vec![2, 3, 4]));
}
