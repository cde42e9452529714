//! Founds clusters on several hosts, each a separate user with its own directories.

mod checks;
mod file;
mod guides;
mod renewal;
mod separate_steps;

use std::{
    collections::{BTreeMap, BTreeSet},
    fs::{self, File},
    io::{BufReader, Read as _, Write as _},
    os::unix::{
        fs::{MetadataExt as _, PermissionsExt as _, chown},
        process::CommandExt as _,
    },
    path::{Path, PathBuf},
    process::{Child, Command, Stdio},
};

use base64::{Engine as _, engine::general_purpose::STANDARD};
use quorate_demo::local::free_address;
use quorate_testkit::skip;
use serde_json::Value;
use tempfile::TempDir;

use crate::world::{QUORATE, poll_blocking, set_pool_entries};

/// Stands in for `systemctl`. It records its arguments, and the test starts the units.
const SYSTEMCTL: &str = "#!/bin/sh\necho \"$*\" >>\"$HOME/../systemctl.calls\"\n";

/// The flags of a later node that is never started, so that any policy's hash will do.
const JOIN: &str =
    "--join --policy 1111111111111111111111111111111111111111111111111111111111111111";

/// Timeout for one command in seconds, so that an unexpected question fails the test.
const COMMAND_TIMEOUT_SECONDS: &str = "180";

/// Each placeholder, a command that prints its value, and the text before the value.
const PLACEHOLDERS: [(&str, &str, &str); 10] = [
    ("CLUSTER_ID", "setup ca", "cluster id"),
    ("CODE", "cert request", "request code"),
    ("CODE", "--join", "request code"),
    ("FINGERPRINT", "setup review", "\nfingerprint"),
    ("FINGERPRINT", "setup found", "\nfingerprint"),
    ("FINGERPRINT", "node enroll", "\nfingerprint"),
    ("KEY_ID", "key create", "key id"),
    ("PROPOSAL", "proposal open", "quorate proposal sign"),
    ("PROPOSAL", "address add", "quorate proposal sign"),
    ("RECOVERY_KEY", "backup keygen", "recovery key "),
];

/// The start of each question of `setup accept`, and the placeholder that answers it.
const QUESTIONS: [(&str, &str); 3] = [
    ("How many", "HOSTS"),
    ("Type the fingerprint", "FINGERPRINT"),
    ("Type the recovery key", "RECOVERY_KEY"),
];

/// Returns each command of a script with its host. A line `# on A, B` names the hosts of the
/// commands after it, and `NAME` stands for the host.
fn commands(script: &str) -> Vec<(String, String)> {
    let mut commands = Vec::new();
    for group in script.replace("\\\n", "").split("# on ").skip(1) {
        let (hosts, lines) = group.split_once('\n').expect("commands after the hosts");
        for host in hosts.split(", ") {
            commands
                .extend(lines.lines().map(|line| (host.to_owned(), line.replace("NAME", host))));
        }
    }
    commands
}

/// Lists all files below a directory.
fn files(dir: &Path) -> Vec<PathBuf> {
    let entries = fs::read_dir(dir).into_iter().flatten().flatten().map(|entry| entry.path());
    entries.flat_map(|path| if path.is_dir() { files(&path) } else { vec![path] }).collect()
}

fn contains(haystack: &[u8], needle: &[u8]) -> bool {
    haystack.windows(needle.len()).any(|window| window == needle)
}

/// Returns the forms in which the secret of a key file could leak: as written, raw, and encoded.
fn secret_forms(file: &[u8]) -> Vec<Vec<u8>> {
    let text = String::from_utf8_lossy(file);
    let body: String = text.lines().filter(|line| !line.starts_with("-----")).collect();
    let bytes =
        hex::decode(&body).or_else(|_| STANDARD.decode(&body)).unwrap_or_else(|_| file.to_vec());
    // A PKCS#8 Ed25519 key ends with its seed (RFC 8410, section 7).
    let seed = &bytes[bytes.len() - 32..];
    vec![body.into(), seed.to_vec(), hex::encode(seed).into(), STANDARD.encode(seed).into()]
}

/// Returns the id of a user's primary group.
fn group_of(user: u32) -> u32 {
    let output = Command::new("id").args(["-g", &user.to_string()]).output().expect("`id` runs");
    String::from_utf8_lossy(&output.stdout).trim().parse().expect("an existing user")
}

struct Founders {
    base: TempDir,
    hosts: &'static [&'static str],
    is_root: bool,
    address: String,
    placeholders: BTreeMap<&'static str, String>,
    /// Environment variables of every command and service.
    environment: BTreeMap<&'static str, String>,
    /// The host and process of each unit.
    services: BTreeMap<String, (String, Child)>,
    /// The codes that people have carried from one host to another, to be compared there.
    compared_codes: BTreeSet<String>,
    /// Everything that left a host: the files that were sent, and all command output.
    public: Vec<Vec<u8>>,
    /// The content of every key file that ever existed, with the hosts that had it.
    secrets: BTreeMap<Vec<u8>, BTreeSet<&'static str>>,
}

impl Drop for Founders {
    fn drop(&mut self) {
        for (unit, (host, mut child)) in std::mem::take(&mut self.services) {
            let _gone = child.kill();
            let _gone = child.wait();
            if std::thread::panicking() {
                let log = fs::read_to_string(self.log_path(&host, &unit)).unwrap_or_default();
                let last_lines = Vec::from_iter(log.lines().rev().take(5));
                eprintln!("{unit}, newest first:\n{}", last_lines.join("\n"));
            }
        }
    }
}

impl Founders {
    fn new(hosts: &'static [&'static str]) -> Self {
        let is_root = rustix::process::geteuid().is_root();
        if !is_root {
            skip::report("root", "run the tests as root, to give each host its own user");
        }
        let founders = Self {
            base: tempfile::tempdir().expect("a temporary directory"),
            hosts,
            is_root,
            address: format!("localhost:{}", free_address().expect("a port").port()),
            placeholders: BTreeMap::new(),
            environment: BTreeMap::new(),
            services: BTreeMap::new(),
            compared_codes: BTreeSet::new(),
            public: Vec::new(),
            secrets: BTreeMap::new(),
        };

        let set_mode = |path: &Path, mode| {
            fs::set_permissions(path, fs::Permissions::from_mode(mode)).expect("a mode");
        };
        let create = |dir: &Path, mode| {
            fs::create_dir_all(dir).expect("a directory");
            set_mode(dir, mode);
        };
        let bin = founders.base.path().join("bin");
        create(founders.base.path(), 0o755);
        create(&bin, 0o755);
        // The other users may have no access to the build directory.
        let binary = bin.join("quorate");
        fs::hard_link(QUORATE, &binary)
            .or_else(|_| fs::copy(QUORATE, &binary).map(drop))
            .expect("the binary");
        fs::write(bin.join("systemctl"), SYSTEMCTL).expect("a script");
        set_mode(&bin.join("systemctl"), 0o755);

        for host in hosts {
            let home = founders.path(host, "home");
            create(&founders.path(host, ""), 0o755);
            create(&founders.path(host, "backups"), 0o755);
            create(&home, 0o700);
            if is_root {
                let user = founders.user(host);
                chown(&home, Some(user), Some(group_of(user))).expect("an owner");
            }
        }
        founders
    }

    fn path(&self, host: &str, name: &str) -> PathBuf {
        self.base.path().join(host).join(name)
    }

    fn log_path(&self, host: &str, unit: &str) -> PathBuf {
        self.path(host, &format!("{unit}.log"))
    }

    fn read(&self, host: &str, name: &str) -> String {
        fs::read_to_string(self.path(host, name)).expect(name)
    }

    /// Writes a file into a host's home directory, as its user.
    fn write(&self, host: &str, name: &str, content: impl AsRef<[u8]>) {
        let path = self.path(host, "home").join(name);
        fs::write(&path, content).expect(name);
        fs::set_permissions(&path, fs::Permissions::from_mode(0o600)).expect("a mode");
        chown(&path, Some(self.user(host)), None).expect("an owner");
    }

    /// Returns a host's user id. `quorate install` needs users that exist, and Linux distributions
    /// have the ids 1 to 7.
    fn user(&self, host: &str) -> u32 {
        let (user, _) = (1..=7).zip(self.hosts).find(|(_, name)| **name == host).expect("a host");
        if self.is_root { user } else { rustix::process::geteuid().as_raw() }
    }

    /// Prepares a shell command on a host, as its user unless it starts with `sudo`.
    fn shell(&self, host: &str, line: &str) -> Command {
        self.shell_with(&["bash", "-c"], host, line)
    }

    /// Like [`Self::shell`], with the words that start the shell.
    fn shell_with(&self, shell: &[&str], host: &str, line: &str) -> Command {
        let mut line = line.to_owned();
        for (system_dir, name) in [
            ("/etc/quorate", "etc"),
            ("/var/lib/quorate", "var"),
            ("/var/backups/quorate", "backups"),
        ] {
            line = line.replace(system_dir, self.path(host, name).to_str().expect("a UTF-8 path"));
        }

        let mut command = Command::new(shell[0]);
        command.args(&shell[1..]).arg(line.trim_start_matches("sudo "));
        command.current_dir(self.path(host, "home"));
        command.env_clear().envs(&self.environment).env("HOME", self.path(host, "home"));
        command.env("PATH", format!("{}:/usr/bin:/bin", self.base.path().join("bin").display()));
        let user = self.user(host);
        if line.starts_with("sudo ") {
            command.env("SUDO_UID", user.to_string());
        } else if self.is_root {
            command.uid(user).gid(group_of(user));
        }
        command
    }

    /// Runs a command that must succeed, and returns its standard output.
    #[track_caller]
    fn run(&mut self, host: &str, line: &str) -> String {
        let output = self.shell(host, line).stdin(Stdio::null()).output().expect("bash");
        let [out, err] =
            [output.stdout, output.stderr].map(|it| String::from_utf8(it).expect("text"));
        assert!(output.status.success(), "{host}: {line}\n{}\n{out}{err}", output.status);
        self.public.push(format!("{out}{err}").into());
        out
    }

    /// Runs a command with `--json`, and returns its reply whatever the exit code.
    fn query(&self, host: &str, line: &str) -> Value {
        let output = self.shell(host, &format!("{line} --json")).output().expect("bash");
        serde_json::from_slice(&output.stdout).expect("JSON")
    }

    /// Runs a command on a terminal, answers its questions, and returns all its output.
    #[track_caller]
    fn run_on_terminal(&mut self, host: &str, line: &str, code: i32) -> String {
        let terminal = ["timeout", COMMAND_TIMEOUT_SECONDS, "script", "/dev/null", "-qec"];
        let mut command = self.shell_with(&terminal, host, line);
        command.env("NO_COLOR", "1").stdin(Stdio::piped()).stdout(Stdio::piped());
        let mut child = command.spawn().expect("`script` runs");
        let mut keyboard = child.stdin.take().expect("a pipe");

        let mut screen = Vec::new();
        let mut line_start = 0;
        for byte in BufReader::new(child.stdout.take().expect("a pipe")).bytes() {
            screen.push(byte.expect("output"));
            if screen.ends_with(b"\n") {
                line_start = screen.len();
            } else if let Some(answer) =
                self.answer(&String::from_utf8_lossy(&screen[line_start..]))
            {
                writeln!(keyboard, "{answer}").expect("typed");
                line_start = screen.len();
            }
        }

        let output = String::from_utf8_lossy(&screen).replace('\r', "");
        let status = child.wait().expect("it ends");
        assert_eq!(status.code(), Some(code), "{host}: {line}\n{output}");
        self.public.push(screen);
        output
    }

    /// Returns what a person types, if the line so far is a question.
    fn answer(&mut self, line: &str) -> Option<String> {
        let question = line.strip_suffix(": ")?;
        if let Some(rest) = question.strip_prefix("Type `") {
            return rest.split('`').next().map(str::to_owned);
        }
        let (_, name) = QUESTIONS.into_iter().find(|(start, _)| question.starts_with(start))?;
        Some(self.value_of(name))
    }

    /// Returns a placeholder's value, or any other word as it is.
    fn value_of(&mut self, word: &str) -> String {
        let value = match word {
            "coord.example.com:7443" | "0.0.0.0:7443" => &self.address,
            word => self.placeholders.get(word).map_or(word, String::as_str),
        };
        if matches!(word, "CODE" | "FINGERPRINT" | "HASH" | "RECOVERY_KEY") {
            self.compared_codes.insert(value.to_owned());
        }
        value.to_owned()
    }

    /// Runs a line of a page as its reader would, and returns the output.
    #[track_caller]
    fn follow(&mut self, host: &str, line: &str) -> String {
        let (line, code) = line.split_once("  # exits with ").unwrap_or((line, "0"));
        let words = Vec::from_iter(line.split_whitespace().map(|word| self.value_of(word)));
        let mut line = words.join(" ");
        if let Some(paths) = line.strip_prefix("scp ") {
            self.copy(host, paths);
            return String::new();
        }
        if line.starts_with("sudo quorate install ") {
            let user = self.user(host);
            line +=
                &format!(" --config-dir /etc/quorate --state-dir /var/lib/quorate --user {user}");
            line += " --custom-units";
        }
        if line.contains("--backup-folder") {
            line += " --same-file-system";
        }

        let output = self.run_on_terminal(host, &line, code.parse().expect("an exit code"));
        self.remember(&line, &output);
        self.start_requested_units(host);
        self.collect_secrets();
        output
    }

    /// Takes the values of the placeholders from a command's output, as a reader would.
    fn remember(&mut self, line: &str, output: &str) {
        for (placeholder, command, label) in PLACEHOLDERS {
            if line.contains(command) {
                let rest = output.split_once(label).map(|(_, rest)| rest);
                let value = rest.and_then(|rest| rest.split_whitespace().next());
                assert!(value.is_some(), "`{line}` prints {label}: {output}");
                let value = value.expect("a value").trim_end_matches(['`', ',', ';']);
                self.placeholders.insert(placeholder, value.to_owned());
            }
        }
    }

    /// Copies files as `scp [HOST:]FILE… HOST:` or `scp HOST:FILE .` does.
    fn copy(&mut self, host: &str, paths: &str) {
        let (sources, target) = paths.rsplit_once(' ').expect("a target");
        let to = target.strip_suffix(':').unwrap_or(host);
        for source in sources.split(' ') {
            let (from, name) = source.split_once(':').unwrap_or((host, source));
            let bytes = fs::read(self.path(from, "home").join(name)).expect(name);
            self.write(to, name.rsplit('/').next().expect("a file name"), &bytes);
            self.public.push(bytes);
        }
    }

    /// Starts or restarts the units that the host's last command passed to `systemctl`.
    fn start_requested_units(&mut self, host: &str) {
        let path = self.path(host, "systemctl.calls");
        let Ok(calls) = fs::read_to_string(&path) else { return };
        fs::remove_file(path).expect("removed");
        for call in calls.lines() {
            let units =
                call.strip_prefix("enable --now ").or_else(|| call.strip_prefix("restart "));
            for unit in units.unwrap_or_default().split_whitespace() {
                self.start(host, unit);
            }
        }
    }

    /// Starts what a unit such as `quorate-node@1` would, in place of a running one.
    fn start(&mut self, host: &str, unit: &str) {
        self.stop(unit);
        let (role, name) = unit.trim_start_matches("quorate-").split_once('@').expect("a unit");
        let config = format!("/etc/quorate/{role}-{name}/{role}.toml");
        if role == "node" {
            // Five nodes form ten signer sets, and refill the pool of each at every start.
            set_pool_entries(&self.path(host, &format!("etc/node-{name}/node.toml")), 2);
        }
        let stop_on_eof = if role == "relayer" { "" } else { "--stop-on-eof" };
        let line = format!("exec quorate {role} run {stop_on_eof} --config {config}");
        let log = File::options().create(true).append(true).open(self.log_path(host, unit));

        let mut service = self.shell(host, &line);
        service.stdin(Stdio::piped()).stdout(Stdio::null()).stderr(log.expect("a log"));
        let child = service.spawn().expect("it starts");
        self.services.insert(unit.to_owned(), (host.to_owned(), child));
    }

    fn stop(&mut self, unit: &str) {
        if let Some((_, mut child)) = self.services.remove(unit) {
            child.kill().and_then(|()| child.wait()).expect("it stops");
        }
    }

    /// Asserts that no service has exited, which would make `install --start` fail under systemd.
    fn assert_services_run(&mut self) {
        for (unit, (_, child)) in &mut self.services {
            assert_eq!(child.try_wait().expect("a status"), None, "{unit} has exited");
        }
    }

    /// Waits until exactly these nodes are connected, and none is catching up.
    fn wait_for_connected(&self, expected: &[u64]) {
        let status = || self.query("north", "quorate node status --cluster olga/cluster.toml");
        poll_blocking(status, |status| {
            let nodes = status["nodes"].as_array().into_iter().flatten();
            let ready = nodes.filter(|it| it["connected"] == true && it["catching_up"] == false);
            ready.filter_map(|node| node["index"].as_u64()).eq(expected.iter().copied())
        });
    }

    fn key_files(&self, host: &str) -> Vec<PathBuf> {
        let mut all = files(&self.base.path().join(host));
        all.retain(|path| path.extension().is_some_and(|end| end == "key"));
        all
    }

    fn collect_secrets(&mut self) {
        for &host in self.hosts {
            for path in self.key_files(host) {
                self.secrets.entry(fs::read(path).expect("a key")).or_default().insert(host);
            }
        }
    }

    fn assert_secrets_stayed(&self) {
        // The CA's key; two for each node, governor and backend; the coordinator's, the operator's
        // and the renewed one.
        assert!(self.secrets.len() >= 18, "{} key files", self.secrets.len());
        let mut seen = BTreeSet::new();
        for &host in self.hosts {
            for path in self.key_files(host) {
                assert!(seen.insert(fs::read(&path).expect("a key")), "{path:?} exists twice");
                let file = path.metadata().expect("a key");
                assert_eq!((file.uid(), file.mode() & 0o077), (self.user(host), 0), "{path:?}");
            }
            let mut stores = files(&self.base.path().join(host));
            stores.retain(|path| path.ends_with("node.db"));
            assert_eq!(stores.len(), usize::from(host != "vault"), "{host}: {stores:?}");
        }
        for (secret, hosts) in &self.secrets {
            assert_eq!(hosts.len(), 1, "a key file was on {hosts:?}");
            for form in secret_forms(secret) {
                assert!(!self.public.iter().any(|file| contains(file, &form)), "{hosts:?} leaked");
            }
        }
        assert!(!self.public.iter().any(|file| contains(file, b"PRIVATE KEY")));
    }
}
