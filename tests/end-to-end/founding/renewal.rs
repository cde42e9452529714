//! Renews every certificate of a founded cluster through its coordinator.

use std::{
    collections::BTreeSet,
    fs,
    process::{Output, Stdio},
    sync::atomic::{AtomicBool, AtomicUsize, Ordering},
    thread,
};

use quorate_testkit::wait::eventually_blocking;
use serde_json::{Value, json};

use super::{Founders, commands, files, separate_steps};

/// The hosts wait while the CA's operator answers.
const RENEWAL: &str = "\
# on north
sudo quorate cert renew /etc/quorate/node-1 /etc/quorate/coordinator-1 alice olga --wait 3600
# on south
sudo quorate cert renew /etc/quorate/node-2 bob --wait 3600
# on east
sudo quorate cert renew /etc/quorate/node-3 carol payroll --wait 3600
# on south
quorate cert fetch
quorate cert sign renewals.json --dir authority
quorate cert publish renewals.certificates
";

/// Stops the payments when it is dropped, also by a failed assertion.
struct StopOnDrop<'a>(&'a AtomicBool);

impl Drop for StopOnDrop<'_> {
    fn drop(&mut self) {
        self.0.store(true, Ordering::Relaxed);
    }
}

impl Founders {
    /// Runs a command, and returns its JSON if it has this exit code.
    #[track_caller]
    fn json(&self, host: &str, line: &str, code: i32) -> Value {
        let output = self.shell(host, &format!("{line} --json")).output().expect("bash");
        let shown = String::from_utf8_lossy(&output.stdout);
        assert_eq!(output.status.code(), Some(code), "{host}: {line}: {shown}");
        serde_json::from_str(&shown).expect("JSON")
    }

    fn pay(&self, number: usize) {
        let [to, blockhash] = ["ADDRESS", "BLOCKHASH"].map(|name| &self.placeholders[name]);
        let line = format!(
            "quorate request submit --wallet hot --to {to} --lamports {number} --blockhash {blockhash} \
             --idempotency-key load-{number} --wait 60"
        );
        self.json("east", &line, 0);
    }

    /// Returns the serial numbers of the newest certificates in the CA's records.
    fn serials(&self) -> BTreeSet<String> {
        let status = self.json("south", "quorate cert status --dir authority", 0);
        let holders = status["certificates"].as_array().expect("a list").iter().skip(1);
        holders.map(|one| one["serial"].as_str().expect("a serial").to_owned()).collect()
    }

    /// Renews all certificates, and returns the serial numbers that the hosts installed.
    fn renew(&self) -> BTreeSet<String> {
        let commands = commands(RENEWAL);
        let (of_hosts, of_ca) = commands.split_at(3);
        let start = |(host, line): &(String, String)| {
            let line = line.replace("--wait 3600", "--wait 120 --force --json");
            self.shell(host, &line).stdout(Stdio::piped()).spawn().expect("bash")
        };
        let waiting: Vec<_> = of_hosts.iter().map(start).collect();
        eventually_blocking("the renewal", || {
            self.json("south", "quorate cert fetch --out seen", 0)["requests"] == 9
        });
        for (host, line) in of_ca {
            self.json(host, &line.replace("cert sign", "cert sign --yes"), 0);
        }
        let mut installed = BTreeSet::new();
        for child in waiting {
            let output = child.wait_with_output().expect("it ends");
            let reply: Value = serde_json::from_slice(&output.stdout).expect("JSON");
            for holder in reply["holders"].as_array().expect("a list") {
                assert!(holder["state"] == "renewed" && holder["number"] == 2, "{reply}");
                installed.insert(holder["serial"].as_str().expect("a serial").to_owned());
            }
        }
        installed
    }

    /// Replaces the stored files of one kind, as a hostile coordinator could.
    fn tamper(&self, kind: &str, content: &str) {
        let mut stores = files(&self.path("north", "var/coordinator-1"));
        stores.retain(|path| path.extension().is_some_and(|end| end == "db"));
        let store = rusqlite::Connection::open(&stores[0]).expect("the store");
        let sql = "UPDATE renewal_file SET content = ?1 WHERE kind = ?2";
        assert!(store.execute(sql, [content, kind]).expect("written") > 0);
    }
}

#[test]
fn root_renews_no_directory_of_another_user() {
    let founders = Founders::new(separate_steps::HOSTS);
    if !founders.is_root {
        return;
    }
    let renew = format!("sudo quorate cert renew {}", founders.path("south", "home").display());
    let [own, other] =
        ["south", "north"].map(|host| founders.shell(host, &renew).output().expect("bash"));
    let message = |output: &Output| String::from_utf8_lossy(&output.stderr).into_owned();
    assert!(message(&own).contains("has no tls.key"), "{own:?}");
    assert!(message(&other).contains("as that user, not as root"), "{other:?}");

    let shared = "sudo mkdir -m 1777 ../shared && quorate cert renew ../shared";
    let shared = founders.shell("north", shared).output().expect("bash");
    assert!(message(&shared).contains("is writable by other users"), "{shared:?}");
}

#[test]
#[ignore = "slow: founds a cluster and renews it under load"]
fn six_commands_renew_all_certificates_under_load_and_the_coordinator_forges_nothing() {
    let mut founders = separate_steps::found();
    let (old, first_list) =
        (founders.serials(), founders.read("south", "home/authority/ca/crl.pem"));
    let old_certificate = founders.read("north", "etc/coordinator-1/tls.pem");
    let node = "sudo quorate cert renew /etc/quorate/node-3";
    assert_eq!(founders.json("east", node, 0)["holders"][0]["state"], "current");
    founders.json("east", &format!("{node} --force --wait 0"), 5);
    founders.json("north", "sudo quorate cert renew /etc/quorate/coordinator-1", 2);

    let (stop, paid) = (AtomicBool::new(false), AtomicUsize::new(0));
    let installed = thread::scope(|scope| {
        let _stop = StopOnDrop(&stop);
        for _ in 0..2 {
            scope.spawn(|| {
                while !stop.load(Ordering::Relaxed) {
                    founders.pay(paid.fetch_add(1, Ordering::Relaxed) + 1);
                }
            });
        }
        let pays_on = || {
            let before = paid.load(Ordering::Relaxed);
            eventually_blocking("the renewal", || paid.load(Ordering::Relaxed) > before + 10);
        };
        pays_on();
        let installed = founders.renew();
        pays_on();
        installed
    });
    assert!(installed.len() == 9 && installed.is_disjoint(&old), "{installed:?}");
    assert_eq!(installed, founders.serials());
    assert_eq!(founders.json("south", "quorate cert fetch", 0)["requests"], 0);
    founders.collect_secrets();
    founders.assert_secrets_stayed();

    // With all old certificates revoked, the services still connect and pay, without a restart.
    let serials: String = old.iter().map(|serial| format!(" --serial {serial}")).collect();
    founders.run("south", &format!("quorate cert revoke{serials} --dir authority"));
    founders.run("south", "quorate cert publish authority/ca/crl.pem");
    for (host, line) in &commands(RENEWAL)[..3] {
        assert_eq!(founders.json(host, line, 0)["holders"][0]["number"], 3);
    }
    founders.run("south", "quorate cert revoke carol --dir authority");
    founders.run("south", "quorate cert publish authority/ca/crl.pem");
    let north = "sudo quorate cert renew /etc/quorate/coordinator-1 olga";
    founders.json("north", north, 0);
    let mut carol = founders.shell("east", "quorate cert renew carol");
    eventually_blocking("the renewal", || !carol.output().expect("bash").status.success());
    founders.wait_for_connected(&[1, 2, 3]);
    founders.pay(1_000_000);

    // The coordinator takes no repeated certificate, and none that its store could not hold.
    let list = founders.read("south", "home/authority/ca/crl.pem");
    let one = founders.read("north", "etc/node-1/tls.pem");
    for (certificates, code) in
        [(vec![&one], 0), (vec![&one, &one], 3), (vec![&format!("{one}\0")], 3)]
    {
        let file =
            json!({"format": "quorate-certificates-1", "crl": list, "certificates": certificates});
        fs::write(founders.path("south", "home/batch"), file.to_string()).expect("written");
        founders.json("south", "quorate cert publish batch", code);
    }

    // The coordinator takes no older list, and none from another CA.
    founders.run("south", "quorate setup ca --dir other && cp authority/cluster.toml other/");
    for _ in 0..5 {
        founders.run("south", "quorate cert crl --dir other");
    }
    fs::write(founders.path("south", "home/first.pem"), &first_list).expect("written");
    founders.json("south", "quorate cert publish first.pem", 8);
    founders.json("south", "quorate cert publish other/ca/crl.pem", 3);

    // Neither does a host, whatever the coordinator hands out.
    let own = || {
        ["crl.pem", "tls.pem"].map(|it| founders.read("north", &format!("etc/coordinator-1/{it}")))
    };
    let before = own();
    founders.tamper("crl", &first_list);
    founders.tamper("certificate", &old_certificate);
    founders.json("north", north, 10);
    assert_eq!(own(), before);
    founders.tamper("certificate", "");
    founders.json("north", north, 0);
    founders.tamper("crl", &founders.read("south", "home/other/ca/crl.pem"));
    founders.json("north", north, 10);
    assert_eq!(own(), before);
}
