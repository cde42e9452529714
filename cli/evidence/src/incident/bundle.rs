//! Collects evidence into a bundle. Unavailable items are listed as missing; only a write error
//! aborts it.

use std::{
    collections::BTreeSet,
    fmt::Display,
    path::{Path, PathBuf},
    time::{Duration, Instant},
};

use ed25519_dalek::SigningKey;
use quorate_audit::{Party, Proof, Query, Reader, Trust};
use quorate_client::{Client, RequestId, State, Status, list};
use quorate_file_guard::disk::sync_folder_of;
use quorate_node_cli::interrupt::{self, Unfinished};
use quorate_policy::{intent::MAX_LIFETIME_MS, time::format_utc};
use quorate_proto::v1;
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};
use tempfile::TempDir;

use super::{
    MAX_FILE, RECORD, TASKS,
    entries::{self, MAX_LOGS},
    manifest,
};
use crate::{
    bounded,
    configuration::Configuration,
    disk,
    fail::{Exit, Fail},
    payload::transfer_of,
    receipt::{
        Roster,
        gather::{Sources, open_log},
    },
};

const FORMAT: &str = "quorate/incident-bundle/v1";
const ABOUT: &str = "bundle.json";
pub(crate) const RECEIPTS: &str = "receipts/";

/// Maximum size of `bundle.json`, in bytes.
const MAX_ABOUT: u64 = 64 * 1024 * 1024;
/// Maximum number of policy versions in a bundle.
const MAX_POLICIES: usize = 1000;
/// Maximum number of 500-request pages to scan.
const MAX_PAGES: usize = 400;

/// Bundle metadata, stored as `bundle.json`.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(crate) struct About {
    format: String,
    pub(crate) cluster_id: String,
    /// The signer, followed by their credential in the policy.
    pub(crate) person: String,
    pub(crate) credential: String,
    pub(crate) made_ms: u64,
    pub(crate) since_ms: u64,
    pub(crate) until_ms: Option<u64>,
    pub(crate) entries: usize,
    pub(crate) receipts: usize,
    pub(crate) missing: Vec<String>,
}

impl About {
    pub(crate) fn new(
        roster: &Roster,
        (person, credential): (String, String),
        made_ms: u64,
        (since_ms, until_ms): (u64, Option<u64>),
    ) -> Self {
        Self {
            format: FORMAT.to_owned(),
            cluster_id: roster.id.clone(),
            person,
            credential,
            made_ms,
            since_ms,
            until_ms,
            entries: 0,
            receipts: 0,
            missing: Vec::new(),
        }
    }

    pub(crate) fn read(bundle: &Path) -> Result<Self, Fail> {
        let path = bundle.join(ABOUT);
        let about = serde_json::from_slice::<Self>(&bounded::read(&path, MAX_ABOUT)?).ok();
        about.filter(|about| about.format == FORMAT).ok_or_else(|| {
            Fail::invalid(format_args!("{} is not in the format {FORMAT}", path.display()))
                .hint("check the bundle with the build that made it, or a later one")
        })
    }
}

/// A bundle being built. Dropping it removes its files.
#[derive(Debug)]
pub(crate) struct Bundle {
    incident: PathBuf,
    dir: TempDir,
    _unfinished: Unfinished,
    about: About,
    roster: Roster,
    entries: entries::Writer,
    /// Logs that were read without error.
    logs: Vec<Reader>,
    configured: BTreeSet<String>,
}

impl Bundle {
    /// Starts a bundle with the incident's files and the cluster file.
    pub(crate) fn begin(
        incident: &Path,
        cluster: &Path,
        roster: Roster,
        about: About,
    ) -> Result<Self, Fail> {
        let dir = tempfile::Builder::new().prefix(".bundle").tempdir_in(incident);
        let dir = dir.map_err(|e| Fail::write(incident, &e))?;
        let mut bundle = Self {
            incident: incident.to_owned(),
            entries: entries::Writer::new(dir.path(), roster.nodes().count().saturating_add(1))?,
            _unfinished: Unfinished::new(dir.path()),
            dir,
            about,
            roster,
            logs: Vec::new(),
            configured: BTreeSet::new(),
        };

        for (name, from) in [
            (RECORD, incident.join(RECORD)),
            (TASKS, incident.join(TASKS)),
            ("cluster.toml", cluster.to_owned()),
        ] {
            match bounded::read(&from, MAX_FILE) {
                Ok(bytes) => bundle.put(name, &bytes)?,
                Err(fail) => bundle.miss(name, fail),
            }
        }
        Ok(bundle)
    }

    pub(crate) fn miss(&mut self, what: impl Display, why: impl Display) {
        self.about.missing.push(format!("{what}: {why}"));
    }

    fn put(&self, name: &str, bytes: &[u8]) -> Result<(), Fail> {
        let path = self.dir.path().join(name);
        if let Some(folder) = path.parent() {
            std::fs::create_dir_all(folder).map_err(|e| Fail::write(folder, &e))?;
        }
        disk::write_new(&path, bytes)
    }

    pub(crate) fn put_json(&mut self, name: &str, answer: Result<Value, Fail>) -> Result<(), Fail> {
        match answer {
            Ok(value) => self.put(name, format!("{value:#}\n").as_bytes()),
            Err(fail) => {
                self.miss(name, fail);
                Ok(())
            }
        }
    }

    /// Adds a configuration and the audit log that it names.
    pub(crate) fn add_configuration(&mut self, path: &Path, number: usize) -> Result<(), Fail> {
        let configuration = match Configuration::read(path) {
            Ok(configuration) => configuration,
            Err(fail) => {
                self.miss("a configuration", fail);
                return Ok(());
            }
        };
        let Configuration { party, table, log } = configuration;
        let text = format!("# Comments and potentially secret values have been removed.\n{table}");
        self.put(&format!("configuration/{number}-{party}.toml"), text.as_bytes())?;
        self.configured.insert(party);
        log.map_or(Ok(()), |dir| self.add_log(&dir))
    }

    /// Adds a log's entries for the period, and its latest checkpoint.
    pub(crate) fn add_log(&mut self, dir: &Path) -> Result<(), Fail> {
        let log = match open_log(dir) {
            Ok(log) => log,
            Err(fail) => {
                self.miss("a log", fail);
                return Ok(());
            }
        };
        let origin = log.origin();
        if origin.cluster() != self.roster.id {
            self.miss(dir.display(), "it is the log of another cluster");
            return Ok(());
        }

        // Include every differing copy, because one may have been rewritten.
        let root = log.checkpoint().root();
        if self
            .logs
            .iter()
            .any(|known| (known.checkpoint().root(), known.range()) == (root, log.range()))
        {
            return Ok(());
        }

        let name = format!("checkpoints/{}-{}.txt", origin.party(), hex::encode(root));
        // The checkpoint may already have been added from a damaged copy.
        if !self.dir.path().join(&name).exists() {
            self.put(&name, log.checkpoint().to_string().as_bytes())?;
        }

        let mut query = Query::default();
        (query.since_ms, query.until_ms) = (Some(self.about.since_ms), self.about.until_ms);
        for record in log.search(query) {
            let proved = record.and_then(|record| Ok((log.prove(record.index)?, record)));
            let rest = || format!("the rest of {}", dir.display());
            let (proof, record) = match proved {
                Ok(both) => both,
                Err(error) => {
                    self.miss(rest(), error);
                    return Ok(());
                }
            };
            if !self.entries.add(origin, &record, &proof)? {
                let (capacity, from) = (self.entries.capacity, format_utc(record.entry.at_ms));
                let why = format!(
                    "a bundle holds at most {capacity} entries in {MAX_LOGS} logs per service; create another bundle with this log, starting at {from}"
                );
                self.miss(rest(), why);
                break;
            }
        }

        self.logs.push(log);
        Ok(())
    }

    /// Adds the checkpoints and cosignatures that the coordinator has collected.
    pub(crate) async fn add_checkpoints(&mut self, client: &Client) -> Result<(), Fail> {
        let listed = client.logs().await.map(|list| {
            let logs = list.logs.iter().map(|log| {
                let witnesses = log.witnesses.iter().map(|one| {
                    json!({"node": one.node, "size": one.size, "cosignature": one.cosignature, "refusal": one.refusal().as_str_name()})
                });
                json!({"log": log.origin, "size": log.size, "checkpoint": log.checkpoint, "witnesses": Vec::from_iter(witnesses)})
            });
            json!({"logs": Vec::from_iter(logs)})
        });
        self.put_json("checkpoints/cosigned.json", listed.map_err(Fail::from))
    }

    /// Adds the pending policy, the active one, and earlier ones back to the version active at the
    /// start of the period.
    pub(crate) async fn add_policies(&mut self, client: &Client) -> Result<(), Fail> {
        let state = match client.cluster_info().await {
            Ok(info) => info.policy.unwrap_or_default(),
            Err(error) => {
                self.miss("the policies", error);
                return Ok(());
            }
        };

        let versions = (1..=state.version.max(state.pending_version)).rev();
        for (version, taken) in versions.zip(0..) {
            if taken == MAX_POLICIES {
                self.miss(
                    format_args!("policies up to version {version}"),
                    format_args!("a bundle holds at most {MAX_POLICIES}"),
                );
                break;
            }

            let info = match client.policy(version).await {
                Ok(info) => info,
                Err(error) => {
                    self.miss(format_args!("policies up to version {version}"), error);
                    break;
                }
            };

            self.put(&format!("policies/{version}.toml"), &info.document)?;
            let consents = Vec::from_iter(info.signatures.iter().map(hex::encode));
            let about = json!({"hash": hex::encode(&info.hash), "effective_ms": info.effective_ms, "statements": consents});
            self.put_json(&format!("policies/{version}.json"), Ok(about))?;
            if version <= state.version && info.effective_ms <= self.about.since_ms {
                break;
            }
        }
        Ok(())
    }

    /// Adds the newest `most` requests that were open during the period, each with its log entries
    /// and receipt.
    pub(crate) async fn add_requests(
        &mut self,
        client: &Client,
        (most, patience): (usize, Duration),
        shown: fn(&Status) -> Value,
    ) -> Result<(), Fail> {
        let begun = Instant::now();
        let requests = self.requests(client, most, shown).await;
        let lines: String = requests.iter().map(|(_, line)| format!("{line}\n")).collect();
        self.put("requests.jsonl", lines.as_bytes())?;

        let (trust, mut silent) = (self.roster.trust(), BTreeSet::new());
        for ((id, is_signed), _) in requests {
            // An unresponsive node costs ten seconds per request.
            let answer = if begun.elapsed() < patience {
                client.prove_request(id).await.map_err(|e| e.to_string())
            } else {
                Err("the --patience timeout expired".to_owned())
            };
            let answer = match answer {
                Ok(answer) => answer,
                Err(error) => {
                    self.miss(
                        format_args!("entries and receipts of request {id} and all older ones"),
                        error,
                    );
                    break;
                }
            };

            silent.extend(answer.silent.iter().copied());
            for log in &answer.logs {
                self.add_proofs(id, log, &trust)?;
            }

            if is_signed {
                let sources = Sources { client, logs: &self.logs, archives: &[] };
                match sources.receipt(id, &answer).await {
                    Ok((receipt, _)) => {
                        self.put(&format!("{RECEIPTS}{id}.json"), &receipt.to_bytes()?)?;
                        self.about.receipts = self.about.receipts.saturating_add(1);
                    }
                    Err(fail) => self.miss(format_args!("the receipt of request {id}"), fail),
                }
            }
        }

        for node in silent {
            if !u16::try_from(node).is_ok_and(|node| self.has_log(Party::Node(node))) {
                self.miss(
                    format_args!("entries of node-{node} about requests"),
                    "the node did not respond",
                );
            }
        }
        Ok(())
    }

    /// Adds one service's proofs about a request. Only its own logs are accepted, so that it cannot
    /// use up another service's entry limit.
    fn add_proofs(
        &mut self,
        id: RequestId,
        log: &v1::LogProofs,
        trust: &Trust,
    ) -> Result<(), Fail> {
        let party = match u16::try_from(log.node) {
            Ok(0) => Party::Coordinator,
            node => Party::Node(node.unwrap_or(u16::MAX)),
        };

        let mut lost = log.left_out > 0;
        for text in &log.proofs {
            let proof = text.parse::<Proof>().ok();
            lost |= match proof.and_then(|proof| Some((proof.verify(trust).ok()?, proof))) {
                Some((proven, proof)) if proven.origin.party() == party => {
                    !self.entries.add(&proven.origin, &proven.record, &proof)?
                }
                _ => true,
            };
        }

        if lost {
            self.miss(
                format_args!("some entries of {party} about request {id}"),
                "the entry limit was reached, or their proofs do not verify",
            );
        }
        Ok(())
    }

    /// Lists the requests of the period, each with whether it has a signature. The query starts
    /// earlier, because it filters by submission time and a request may be signed much later.
    async fn requests(
        &mut self,
        client: &Client,
        most: usize,
        shown: fn(&Status) -> Value,
    ) -> Vec<((RequestId, bool), Value)> {
        let mut seen = BTreeSet::new();
        let (since_ms, mut query, mut found) =
            (self.about.since_ms, list::Query::default(), Vec::new());
        query.from_ms = since_ms.saturating_sub(MAX_LIFETIME_MS);
        query.until_ms = self.about.until_ms.unwrap_or(0);
        query.limit = 500;

        for _ in 0..MAX_PAGES {
            let page = match client.list_page(&query).await {
                Ok(page) => page,
                Err(error) => {
                    self.miss("all or part of the request list", error);
                    return found;
                }
            };

            let was_alive =
                |status: &&Status| status.updated_ms >= since_ms || !status.state.has_ended();
            for status in page.requests.iter().filter(was_alive) {
                if found.len() >= most {
                    let what =
                        format!("requests submitted up to {}", format_utc(status.created_ms));
                    self.miss(what, format_args!("--limit is {most}"));
                    return found;
                }

                let transfer = transfer_of(status);
                let is_signed = status.state == State::Released && transfer.is_none();
                found.push(((status.id, is_signed), shown(status)));
                if transfer == Some(status.id) {
                    for attempt in self.attempts(client, status.id).await {
                        let entry =
                            ((attempt.id, attempt.state == State::Released), shown(&attempt));
                        // The transfers of a batch share their attempts.
                        found.extend(seen.insert(attempt.id).then_some(entry));
                    }
                }
            }

            if page.next.is_empty() {
                return found;
            }
            query.page = page.next;
        }

        self.miss("older requests", format_args!("the scan stopped after {MAX_PAGES} pages"));
        found
    }

    /// Returns the attempts of a transfer, which have its signatures but are in no request list.
    async fn attempts(&mut self, client: &Client, id: RequestId) -> Vec<Status> {
        let mut all = Vec::new();
        let fetch = async {
            for attempt in client.transfer(id).await?.attempts {
                all.push(client.status(attempt.id).await?);
            }
            Ok::<_, quorate_client::Error>(())
        };
        if let Err(error) = fetch.await {
            self.miss(format_args!("attempts of transfer {id}"), error);
        }
        all
    }

    fn has_log(&self, party: Party) -> bool {
        self.logs.iter().any(|log| log.origin().party() == party)
    }

    /// Lists the entries next to a folder's range that no other folder of its log has supplied.
    fn note_archive_gaps(&mut self) {
        let mut gaps = Vec::new();
        for log in &self.logs {
            let (origin, range) = (log.origin(), log.range());
            let lacks = |index: u64| {
                !self.logs.iter().any(|it| it.origin() == origin && it.range().contains(&index))
            };
            let begins_in_period =
                log.archived_before_ms().is_ok_and(|ms| ms >= Some(self.about.since_ms));
            if begins_in_period && lacks(range.start.saturating_sub(1)) {
                gaps.push(format!("the entries of {origin} before {}", range.start));
            }
            if range.end < log.size() && lacks(range.end) {
                gaps.push(format!("the entries of {origin} from {}", range.end));
            }
        }
        for gap in gaps {
            self.miss(gap, "pass the archive or log that holds them with --log");
        }
    }

    /// Writes the manifest, signs it if a key is given, and renames the directory to the next free
    /// bundle number. Also returns the manifest's hash.
    pub(crate) fn finish(
        mut self,
        key: Option<&SigningKey>,
    ) -> Result<(PathBuf, About, [u8; 32]), Fail> {
        let nodes = self.roster.nodes().map(|(node, _)| Party::Node(node));
        for party in Vec::from_iter(nodes.chain([Party::Coordinator])) {
            if !self.has_log(party) {
                self.miss(
                    format_args!(
                        "the log of {party}, except for entries about the coordinator's requests"
                    ),
                    "pass a copy with --log",
                );
            }
            if !self.configured.contains(&party.to_string()) {
                self.miss(format_args!("the configuration of {party}"), "pass it with --config");
            }
        }

        self.note_archive_gaps();
        self.about.entries = self.entries.count();
        let about = serde_json::to_value(&self.about).map_err(Fail::failed)?;
        self.put_json(ABOUT, Ok(about))?;
        self.entries.finish()?;
        let hash = manifest::write(self.dir.path(), key)?;

        let mut names = (1..=u16::MAX).map(|number| self.incident.join(format!("bundle-{number}")));
        let free = names.find(|path| path.symlink_metadata().is_err());
        let path = free.ok_or_else(|| {
            Fail::new(Exit::Conflict, "the incident has reached the maximum number of bundles")
        })?;

        // If another process has created this bundle meanwhile, the directory is not empty and the
        // rename fails.
        let _whole = interrupt::defer()?;
        let moved = std::fs::rename(self.dir.path(), &path).and_then(|()| sync_folder_of(&path));
        moved.map_err(|e| Fail::write(&path, &e))?;
        Ok((path, self.about, hash))
    }
}

#[cfg(test)]
mod tests {
    use quorate_audit::{AuditEntry, Kind, Log, LogKey, Options};

    use super::*;

    fn begin(dir: &Path) -> Bundle {
        let cluster = Path::new(concat!(
            env!("CARGO_MANIFEST_DIR"),
            "/../../tests/vectors/receipts/cluster.toml"
        ));
        let roster = Roster::read(cluster).expect("a cluster file");
        let about = About::new(&roster, Default::default(), 0, (0, None));
        let mut bundle = Bundle::begin(dir, cluster, roster, about).expect("begun");
        bundle.about.missing.clear();
        bundle
    }

    /// Creates a node's log with entries at these times.
    fn log(bundle: &Bundle, node: u16, times: std::ops::Range<u64>) -> PathBuf {
        let dir = bundle.incident.join(format!("{node}-{}", times.start));
        let key = LogKey::node(&[1; 32], &bundle.roster.id, node, |_| [0; 64]).expect("a key");
        let log = Log::open(&dir, key, Options::default()).expect("a log");
        for at_ms in times {
            log.append(AuditEntry::new(Kind::SHARE, at_ms));
        }
        log.close().expect("written");
        dir
    }

    #[test]
    fn no_service_can_use_up_the_entry_limit_of_another() {
        let dir = tempfile::tempdir().expect("a temporary directory");
        let mut bundle = begin(dir.path());
        bundle.entries.capacity = 10;
        for at_ms in (0..).take(MAX_LOGS + 1) {
            bundle.add_log(&log(&bundle, 1, at_ms..at_ms + 1)).expect("taken");
        }
        bundle.add_log(&log(&bundle, 2, 100..112)).expect("taken");
        bundle.add_log(&log(&bundle, 3, 200..203)).expect("taken");
        assert_eq!(bundle.entries.count(), MAX_LOGS + 10 + 3);
        assert_eq!(bundle.about.missing.len(), 2, "{:?}", bundle.about.missing);
    }

    #[test]
    fn a_damaged_log_does_not_displace_its_copy() {
        let dir = tempfile::tempdir().expect("a temporary directory");
        let mut bundle = begin(dir.path());
        bundle.about.until_ms = Some(3);
        let log = log(&bundle, 1, 0..300);
        let (tile, aside) = (log.join("tile/entries/000"), dir.path().join("aside"));
        std::fs::rename(&tile, &aside).expect("moved");
        bundle.add_log(&log).expect("noted");
        assert!(bundle.about.missing.concat().starts_with("the rest of"));
        std::fs::rename(&aside, &tile).expect("moved");
        bundle.add_log(&log).expect("taken");
        assert_eq!(bundle.entries.count(), 3);
    }
}
