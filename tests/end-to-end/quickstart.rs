//! Runs the commands of docs/getting-started.md, starting from an empty directory with only the
//! binary, and compares the output that the page shows. Only the two ports differ from the page.

use std::{
    assert_matches,
    collections::BTreeMap,
    io::{BufRead as _, BufReader, Read as _, Write as _},
    net::{SocketAddr, TcpStream},
    path::{Path, PathBuf},
    process::{Child, Command, Stdio},
};

use quorate_demo::local::free_address;
use serde_json::Value;

use crate::{
    console::Browser,
    verbs::{ok, quorate},
    world::QUORATE,
};

/// The last section before the first signed payment.
const FIRST_PAYMENT: u32 = 3;

/// Returns a numbered section of the page, with continuation lines joined.
fn section_text(section: u32) -> String {
    let page = Path::new(env!("CARGO_MANIFEST_DIR")).join("../../docs/getting-started.md");
    let page = std::fs::read_to_string(page).expect("the page").replace("\\\n", "");
    let mut sections = page.split("\n## ");
    assert!(!sections.next().expect("an introduction").contains("```"), "no uncounted commands");

    let text = sections.find(|text| text.starts_with(&format!("{section}. ")));
    text.expect("a section").to_owned()
}

fn commands(section: u32) -> Vec<String> {
    blocks(&section_text(section), "sh").lines().map(str::to_owned).collect()
}

/// Joins a tutorial's code blocks of one language: `sh` for commands, or `text` for output.
pub(super) fn blocks(page: &str, language: &str) -> String {
    let mut joined = String::new();
    for block in page.split("```").skip(1).step_by(2) {
        let (label, lines) = block.split_once('\n').expect("a code block");
        assert_matches!(label, "sh" | "text", "no test checks this block: {block}");
        if label == language {
            joined.push_str(lines);
        }
    }
    joined
}

/// Asserts that each line of the page's output blocks is part of a line of `output`, in order.
/// `…` stands for any text, and a space for any number of spaces.
#[track_caller]
pub(super) fn assert_shown_output(page: &str, output: &str) {
    let squeeze = |line: &str| Vec::from_iter(line.split_whitespace()).join(" ");
    let expected = blocks(page, "text");
    let mut lines = output.lines().map(squeeze);

    for shown in expected.lines().map(squeeze).filter(|shown| !shown.is_empty()) {
        let is_found = lines.any(|line| matches_pattern(&line, &shown));
        assert!(is_found, "the page shows `{shown}`, but the output is:\n{output}");
    }
}

fn matches_pattern(line: &str, pattern: &str) -> bool {
    let mut pieces = pattern.split('…');
    pieces.try_fold(line, |rest, piece| rest.split_once(piece).map(|(_, after)| after)).is_some()
}

/// A user who follows the page in one shell.
pub(super) struct GuideUser {
    home: tempfile::TempDir,
    pub(super) listen: SocketAddr,
    console: SocketAddr,
    /// The background job.
    services: Option<Child>,
    /// The `export` commands so far.
    exports: String,
    /// Values for the upper-case placeholders.
    placeholders: BTreeMap<&'static str, String>,
}

impl Drop for GuideUser {
    fn drop(&mut self) {
        // The services stop when their parent dies.
        if let Some(mut job) = self.services.take() {
            let _gone = job.kill();
            let _gone = job.wait();
        }
    }
}

impl GuideUser {
    pub(super) fn new() -> Self {
        let home = tempfile::tempdir().expect("a temporary directory");
        for folder in ["bin", ".ssh"] {
            std::fs::create_dir(home.path().join(folder)).expect("a folder");
        }
        std::os::unix::fs::symlink(QUORATE, home.path().join("bin/quorate")).expect("a link");
        Self {
            home,
            listen: free_address().expect("a port"),
            console: free_address().expect("a port"),
            services: None,
            exports: String::new(),
            placeholders: BTreeMap::new(),
        }
    }

    pub(super) fn custody(&self) -> PathBuf {
        self.home.path().join("custody")
    }

    pub(super) fn program(&self, name: &str) -> Command {
        let path = std::env::var("PATH").unwrap_or_default();
        let mut command = Command::new(name);
        command
            .current_dir(self.home.path())
            .env("PATH", format!("{}:{path}", self.home.path().join("bin").display()))
            .env("HOME", self.home.path())
            .env("SHELL", "/bin/sh")
            .stdin(Stdio::piped())
            .stdout(Stdio::piped());
        for name in ["QUORATE_CLUSTER", "QUORATE_PROFILE", "XDG_CONFIG_HOME"] {
            command.env_remove(name);
        }
        command
    }

    /// Runs one command on a terminal, asserts its exit code, and returns its output. A prompt
    /// such as "Type `sign`" is answered with that word.
    #[track_caller]
    pub(super) fn run(&self, command: &str, code: i32) -> String {
        let line = format!("{}{command}", self.exports);
        let child = self.program("script").args(["-qec", &line, "/dev/null"]).spawn();
        let mut child = child.expect("`script` runs");
        let mut keyboard = child.stdin.take().expect("a pipe");
        let mut said = Vec::new();
        let mut answered = 0;
        for byte in BufReader::new(child.stdout.take().expect("a pipe")).bytes() {
            said.push(byte.expect("output"));
            if said.ends_with(b"` ") {
                let text = String::from_utf8_lossy(&said[answered..]).into_owned();
                answered = said.len();
                if let Some((_, word)) = text.rsplit_once("Type `") {
                    writeln!(keyboard, "{}", word.trim_end_matches("` ")).expect("typed");
                }
            }
        }
        let said = String::from_utf8_lossy(&said).into_owned();
        assert_eq!(child.wait().expect("it ends").code(), Some(code), "{command}\n{said}");
        said
    }

    fn json(&self, args: &[&str]) -> Value {
        ok(&quorate(&self.custody(), &[args, &["--json"]].concat()))
    }

    /// Follows a section of the page, and compares the output that it shows.
    fn follow(&mut self, section: u32) {
        let outputs = Vec::from_iter(commands(section).iter().map(|command| self.step(command)));
        assert_shown_output(&section_text(section), &outputs.join("\n"));
    }

    fn step(&mut self, command: &str) -> String {
        let words: Vec<&str> = command.split_whitespace().collect();
        match words.as_slice() {
            ["export", ..] => self.exports.push_str(&format!("{command}; ")),
            ["kill", "$!", "&&", "wait"] => self.stop(),
            [program @ .., "&"] => return self.serve(program),
            ["quorate", "cluster", "init", ..] => {
                let command = command.replace("8080", &self.console.port().to_string());
                return self.run(&format!("{command} --listen {}", self.listen), 0);
            }
            _ => {
                // These wait for approvers.
                let waits =
                    matches!(words[1..], ["key", "reshare", ..] | ["request", "submit", ..]);
                let command = self.filled(&words);
                let said = self.run(&command, if waits { 5 } else { 0 });
                self.remember(&said);
                return said;
            }
        }
        String::new()
    }

    fn filled(&mut self, words: &[&str]) -> String {
        if words.contains(&"OPERATION") {
            let id = &self.json(&["proposal", "list"])["waiting"][0]["id"];
            self.placeholders.insert("OPERATION", id.as_str().expect("an id").to_owned());
        }
        if words.contains(&"HASH") {
            let hash = &self.json(&["policy", "show"])["hash"];
            self.placeholders.insert("HASH", hash.as_str().expect("a hash").to_owned());
        }
        let fill = |word| self.placeholders.get(word).map_or(word, String::as_str);
        Vec::from_iter(words.iter().copied().map(fill)).join(" ")
    }

    fn remember(&mut self, said: &str) {
        for (placeholder, label) in [("RECOVERY_KEY", "recovery key  "), ("ID", "request  ")] {
            if let Some(value) = said.lines().find_map(|line| line.strip_prefix(label)) {
                self.placeholders.insert(placeholder, value.trim().to_owned());
            }
        }
    }

    /// Starts the background job and returns its `ready` line.
    fn serve(&mut self, words: &[&str]) -> String {
        let job = self.program(words[0]).args(&words[1..]).spawn().expect("it starts");
        let output = self.services.insert(job).stdout.as_mut().expect("a pipe");
        let mut lines = BufReader::new(output).lines().map_while(Result::ok);
        lines.find(|line| line.starts_with("ready")).expect("the cluster starts")
    }

    fn stop(&mut self) {
        let mut job = self.services.take().expect("a background job");
        self.run(&format!("kill {}", job.id()), 0);
        assert!(job.wait().expect("it ends").success());
        assert!(TcpStream::connect(self.listen).is_err(), "the coordinator has stopped");
    }

    /// Signs a variant of the first policy with files, without completing its quorum.
    fn check_statement_files(&self) {
        let alice = "--profile custody/profiles/alice.toml";
        self.run("cp custody/policy.toml first.toml", 0);
        let sign = format!("quorate policy sign first.toml --out alice.statement {alice}");
        self.run(&sign, 0);
        // The document changes after it is signed, so the statement must be replaced.
        self.run("echo >> first.toml", 0);
        let activate =
            format!("quorate policy activate first.toml --statement alice.statement {alice}");
        let stale = self.run(&activate, 7);
        assert!(stale.contains("consent is to another document"), "{stale}");
        assert!(stale.contains("must sign this exact document again"), "{stale}");
        self.run(&sign, 0);
        let alone = self.run(&activate, 5);
        assert!(alone.contains("1 more of the governors (bob, carol)"), "{alone}");
        assert!(alone.contains("with all statements together"), "{alone}");
    }

    /// Drafts a first policy next to a cluster file that has no `policy.toml`.
    fn check_draft_from_governors(&self) {
        let place = "--cluster custody/node-1/cluster.toml --as custody/client --trust custody/ca";
        self.run(&format!("quorate approver remove carol --draft founded.toml {place}"), 0);
        let lint = self.run("quorate policy lint founded.toml", 0);
        assert!(lint.contains("version 1") && lint.contains("people   2"), "{lint}");
    }

    /// Follows the section on passkeys and SSH keys, with the steps that need a browser.
    fn follow_with_browser(&mut self, section: u32) {
        self.run("ssh-keygen -q -t ed25519 -N '' -f .ssh/id_ed25519", 0);
        let origin = format!("http://localhost:{}", self.console.port());
        let mut alice = Browser::new(self.console, "localhost", &origin);
        std::fs::write(self.home.path().join("passkey.toml"), alice.entry()).expect("written");
        self.follow(section);
        assert!(alice.send("GET", "enrol", "").contains("Create the passkey"));
        alice.sign_in();
        let id = &self.placeholders["ID"];
        assert_eq!(alice.press("approve", id)["message"], "You have approved it.");
        assert_eq!(self.json(&["request", "status", id, "--wait", "30"])["state"], "released");
    }
}

#[test]
fn the_first_approved_payment_takes_at_most_ten_commands() {
    let commands = Vec::from_iter((1..=FIRST_PAYMENT).flat_map(commands));
    assert!(commands.len() <= 10, "{commands:#?}");
    for command in &commands {
        let single = command.trim_end_matches(" &");
        assert!(single.starts_with("quorate ") && !single.contains([';', '&', '|', '$', '`']));
        assert!(!single.contains("policy edit"), "{command}");
    }
}

#[test]
fn the_readme_shows_the_first_payment_as_the_page_does() {
    let readme = include_str!("../../README.md").replace("\\\n", "");
    let (_, transcript) = readme.split_once("```console\n").expect("a transcript");
    let section = section_text(FIRST_PAYMENT);
    for line in transcript.lines().take_while(|line| *line != "```") {
        let shown = line.trim_start_matches("$ ");
        assert!(section.lines().any(|checked| checked == shown), "{line}");
    }
}

#[test]
fn the_quick_start_works_as_written() {
    let mut user = GuideUser::new();
    user.follow(1);
    user.check_statement_files();
    user.check_draft_from_governors();
    user.follow(2);
    user.follow(FIRST_PAYMENT);
    let request = user.json(&["request", "status", &user.placeholders["ID"]]);
    assert_eq!(request["decisions"].as_array().expect("decisions").len(), 2, "{request}");

    user.follow_with_browser(4);
    let taken = user.run("quorate key create hot", 8);
    assert!(taken.contains("choose another name") && !taken.contains("idempotency"), "{taken}");
    let ether = "quorate wallet add eth --from-key hot --chain ethereum:1 --daily-limit '2 ETH' --approve-above '1 ETH'";
    let refused = user.run(ether, 3);
    assert!(refused.contains("cannot sign for ethereum:1"), "{refused}");
    // One approver can lower a limit, and it applies at once.
    user.run("quorate wallet limit set '14 SOL' --wallet hot", 0);
    let pay = commands(FIRST_PAYMENT)[0].replace("6 SOL", "2 SOL").replace("payout-1", "payout-3");
    user.run(&pay, 4);

    user.follow(5);
    assert_eq!(user.json(&["cluster", "status"])["frozen"], false);
    user.follow(6);
    let key = user.json(&["key", "show", "hot"]);
    let holders = key["holders"].as_array().expect("a list").iter();
    let mut nodes: Vec<u64> = holders.filter_map(|holder| holder["node"].as_u64()).collect();
    nodes.sort_unstable();
    assert_eq!((&key["epoch"], nodes), (&Value::from(2), vec![2, 3, 4]));
    // A suspended key does not count towards the remaining quorum.
    user.run("quorate suspend carol key", 0);
    let refused = user.run("quorate approver remove bob", 8);
    assert!(refused.contains("loosen quorum needs 2 of treasury and would have 1"), "{refused}");
    let twice = user.run("quorate cluster run --dir custody", 1);
    assert!(twice.contains("its log ends with: ") && !twice.contains("with: hint"), "{twice}");
    user.follow(7);
}
