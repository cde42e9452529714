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
    Error, ErrorKind,
    configuration::Configuration,
    files, open_log,
    payload::transfer_of,
    receipt::{Roster, Sources, escape_line},
};

const FORMAT: &str = "quorate/incident-bundle/v1";
const METADATA: &str = "bundle.json";
pub(crate) const RECEIPTS: &str = "receipts/";

/// Maximum size of `bundle.json`, in bytes.
const MAX_METADATA: u64 = 64 * 1024 * 1024;
/// Maximum number of policy versions in a bundle.
const MAX_POLICIES: usize = 1000;
/// Maximum number of 500-request pages to scan.
const MAX_PAGES: usize = 400;

/// Bundle metadata, stored as `bundle.json`.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct BundleMetadata {
    format: String,
    pub(super) cluster_id: String,
    /// The signer.
    pub person: String,
    /// The signer's credential in the policy.
    pub credential: String,
    /// The time at which it was made.
    pub made_ms: u64,
    /// The start of the period that it covers.
    pub since_ms: u64,
    /// The end of that period, if it is not `made_ms`.
    pub until_ms: Option<u64>,
    /// The number of audit log entries.
    pub entries: usize,
    /// The number of receipts.
    pub receipts: usize,
    /// Each item that could not be collected, with the cause.
    pub missing: Vec<String>,
}

impl BundleMetadata {
    /// Describes a bundle that is still empty.
    #[must_use]
    pub fn new(
        roster: &Roster,
        person: String,
        credential: String,
        made_ms: u64,
        since_ms: u64,
        until_ms: Option<u64>,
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

    /// Names the signer and the credential, escaped for display.
    #[must_use]
    pub fn signer(&self) -> String {
        escape_line(&format!("{} with {}", self.person, self.credential))
    }

    /// Reads a bundle's `bundle.json`.
    ///
    /// # Errors
    /// It is missing or in another format.
    pub fn read(bundle: &Path) -> Result<Self, Error> {
        let path = bundle.join(METADATA);
        match serde_json::from_slice::<Self>(&files::read(&path, MAX_METADATA)?) {
            Ok(metadata) if metadata.format == FORMAT => Ok(metadata),
            _ => Err(Error::invalid(format_args!(
                "{} is not in the format {FORMAT}",
                path.display()
            ))
            .hint("check the bundle with the build that made it, or a later one")),
        }
    }
}

/// A bundle with its manifest, under its final name.
#[derive(Debug)]
pub struct FinishedBundle {
    /// Its directory.
    pub path: PathBuf,
    /// The contents of its `bundle.json`.
    pub metadata: BundleMetadata,
    /// The SHA-256 hash of its manifest.
    pub manifest_hash: [u8; 32],
}

/// A request of the bundle's period.
struct ListedRequest {
    id: RequestId,
    /// Its line in `requests.jsonl`.
    json: Value,
    /// A transfer has none itself; its attempts do.
    has_signature: bool,
}

/// A bundle being built. Dropping it removes its files.
#[derive(Debug)]
pub struct Bundle {
    incident: PathBuf,
    dir: TempDir,
    _unfinished: Unfinished,
    metadata: BundleMetadata,
    roster: Roster,
    entries: entries::Writer,
    /// Logs that were read without error.
    logs: Vec<Reader>,
    configured_parties: BTreeSet<String>,
}

#[expect(clippy::missing_errors_doc, reason = "every method fails only if it cannot write")]
impl Bundle {
    /// Starts a bundle with the incident's files and the cluster file.
    pub fn begin(
        incident: &Path,
        cluster: &Path,
        roster: Roster,
        metadata: BundleMetadata,
    ) -> Result<Self, Error> {
        let dir = tempfile::Builder::new().prefix(".bundle").tempdir_in(incident);
        let dir = dir.map_err(|e| Error::write(incident, &e))?;
        let mut bundle = Self {
            incident: incident.to_owned(),
            entries: entries::Writer::new(dir.path(), roster.nodes().count().saturating_add(1))?,
            _unfinished: Unfinished::new(dir.path()),
            dir,
            metadata,
            roster,
            logs: Vec::new(),
            configured_parties: BTreeSet::new(),
        };

        for (name, from) in [
            (RECORD, incident.join(RECORD)),
            (TASKS, incident.join(TASKS)),
            ("cluster.toml", cluster.to_owned()),
        ] {
            match files::read(&from, MAX_FILE) {
                Ok(bytes) => bundle.add_file(name, &bytes)?,
                Err(error) => bundle.note_missing(name, error),
            }
        }
        Ok(bundle)
    }

    /// Records an item that could not be collected.
    pub fn note_missing(&mut self, what: impl Display, why: impl Display) {
        self.metadata.missing.push(format!("{what}: {why}"));
    }

    fn add_file(&self, name: &str, bytes: &[u8]) -> Result<(), Error> {
        let path = self.dir.path().join(name);
        if let Some(folder) = path.parent() {
            std::fs::create_dir_all(folder).map_err(|e| Error::write(folder, &e))?;
        }
        files::write_new(&path, bytes)
    }

    /// Adds a JSON file, or records why it is missing.
    pub fn put_json(
        &mut self,
        name: &str,
        answer: Result<Value, impl Display>,
    ) -> Result<(), Error> {
        match answer {
            Ok(value) => self.add_file(name, format!("{value:#}\n").as_bytes()),
            Err(error) => {
                self.note_missing(name, error);
                Ok(())
            }
        }
    }

    /// Adds a configuration and the audit log that it names.
    pub fn add_configuration(&mut self, path: &Path, number: usize) -> Result<(), Error> {
        let configuration = match Configuration::read(path) {
            Ok(configuration) => configuration,
            Err(error) => {
                self.note_missing("a configuration", error);
                return Ok(());
            }
        };
        let Configuration { party, table, log } = configuration;
        let text = format!("# Comments and potentially secret values have been removed.\n{table}");
        self.add_file(&format!("configuration/{number}-{party}.toml"), text.as_bytes())?;
        self.configured_parties.insert(party);
        log.map_or(Ok(()), |dir| self.add_log(&dir))
    }

    /// Adds a log's entries for the period, and its latest checkpoint.
    pub fn add_log(&mut self, dir: &Path) -> Result<(), Error> {
        let log = match open_log(dir) {
            Ok(log) => log,
            Err(error) => {
                self.note_missing("a log", error);
                return Ok(());
            }
        };
        let origin = log.origin();
        if origin.cluster() != self.roster.id {
            self.note_missing(dir.display(), "it is the log of another cluster");
            return Ok(());
        }

        // Include every differing copy, because one may have been rewritten.
        let root = log.checkpoint().root();
        let is_same =
            |known: &Reader| known.checkpoint().root() == root && known.range() == log.range();
        if self.logs.iter().any(is_same) {
            return Ok(());
        }

        let name = format!("checkpoints/{}-{}.txt", origin.party(), hex::encode(root));
        // The checkpoint may already have been added from a damaged copy.
        if !self.dir.path().join(&name).exists() {
            self.add_file(&name, log.checkpoint().to_string().as_bytes())?;
        }

        let mut query = Query::default();
        query.since_ms = Some(self.metadata.since_ms);
        query.until_ms = self.metadata.until_ms;
        for record in log.search(query) {
            let proved = record.and_then(|record| Ok((log.prove(record.index)?, record)));
            let rest = || format!("the rest of {}", dir.display());
            let (proof, record) = match proved {
                Ok(both) => both,
                Err(error) => {
                    self.note_missing(rest(), error);
                    return Ok(());
                }
            };
            if !self.entries.add(origin, &record, &proof)? {
                let capacity = self.entries.capacity;
                let from = format_utc(record.entry.at_ms);
                let why = format!(
                    "a bundle holds at most {capacity} entries in {MAX_LOGS} logs per service; create another bundle with this log, starting at {from}"
                );
                self.note_missing(rest(), why);
                break;
            }
        }

        self.logs.push(log);
        Ok(())
    }

    /// Adds the checkpoints and cosignatures that the coordinator has collected.
    pub async fn add_checkpoints(&mut self, client: &Client) -> Result<(), Error> {
        let listed = client.logs().await.map(|list| {
            let logs = list.logs.iter().map(|log| {
                let witnesses = log.witnesses.iter().map(|witness| {
                    json!({"node": witness.node, "size": witness.size, "cosignature": witness.cosignature, "refusal": witness.refusal().as_str_name()})
                });
                json!({"log": log.origin, "size": log.size, "checkpoint": log.checkpoint, "witnesses": Vec::from_iter(witnesses)})
            });
            json!({"logs": Vec::from_iter(logs)})
        });
        self.put_json("checkpoints/cosigned.json", listed)
    }

    /// Adds the pending policy, the active one, and earlier ones back to the version active at the
    /// start of the period.
    pub async fn add_policies(&mut self, client: &Client) -> Result<(), Error> {
        let state = match client.cluster_info().await {
            Ok(info) => info.policy.unwrap_or_default(),
            Err(error) => {
                self.note_missing("the policies", error);
                return Ok(());
            }
        };

        let versions = (1..=state.version.max(state.pending_version)).rev();
        for (version, taken) in versions.zip(0..) {
            let rest = format!("policies up to version {version}");
            if taken == MAX_POLICIES {
                self.note_missing(rest, format_args!("a bundle holds at most {MAX_POLICIES}"));
                break;
            }

            let info = match client.policy(version).await {
                Ok(info) => info,
                Err(error) => {
                    self.note_missing(rest, error);
                    break;
                }
            };

            self.add_file(&format!("policies/{version}.toml"), &info.document)?;
            let consents = Vec::from_iter(info.signatures.iter().map(hex::encode));
            let metadata = json!({"hash": hex::encode(&info.hash), "effective_ms": info.effective_ms, "statements": consents});
            self.add_file(
                &format!("policies/{version}.json"),
                format!("{metadata:#}\n").as_bytes(),
            )?;
            if version <= state.version && info.effective_ms <= self.metadata.since_ms {
                break;
            }
        }
        Ok(())
    }

    /// Adds the newest `most` requests that were open during the period, each with its log entries
    /// and receipt.
    pub async fn add_requests(
        &mut self,
        client: &Client,
        most: usize,
        patience: Duration,
        to_json: fn(&Status) -> Value,
    ) -> Result<(), Error> {
        let begun = Instant::now();
        let requests = self.list_requests(client, most, to_json).await;
        let lines: String = requests.iter().map(|request| format!("{}\n", request.json)).collect();
        self.add_file("requests.jsonl", lines.as_bytes())?;

        let trust = self.roster.trust();
        let mut silent = BTreeSet::new();
        for ListedRequest { id, has_signature, .. } in requests {
            // An unresponsive node costs ten seconds per request.
            let answer = if begun.elapsed() < patience {
                client.prove_request(id).await.map_err(|e| e.to_string())
            } else {
                Err("the --patience timeout expired".to_owned())
            };
            let answer = match answer {
                Ok(answer) => answer,
                Err(error) => {
                    self.note_missing(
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

            if has_signature {
                let sources = Sources { client, logs: &self.logs, archives: &[] };
                match sources.receipt(id, &answer).await {
                    Ok((receipt, _)) => {
                        self.add_file(&format!("{RECEIPTS}{id}.json"), &receipt.to_bytes()?)?;
                        self.metadata.receipts = self.metadata.receipts.saturating_add(1);
                    }
                    Err(error) => {
                        self.note_missing(format_args!("the receipt of request {id}"), error);
                    }
                }
            }
        }

        for node in silent {
            if !u16::try_from(node).is_ok_and(|node| self.has_log(Party::Node(node))) {
                self.note_missing(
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
    ) -> Result<(), Error> {
        // The coordinator is number 0. A number out of range matches no log.
        let party = match u16::try_from(log.node) {
            Ok(0) => Party::Coordinator,
            node => Party::Node(node.unwrap_or(u16::MAX)),
        };

        let mut is_incomplete = log.left_out > 0;
        for text in &log.proofs {
            if let Ok(proof) = text.parse::<Proof>()
                && let Ok(proven) = proof.verify(trust)
                && proven.origin.party() == party
                && self.entries.add(&proven.origin, &proven.record, &proof)?
            {
                continue;
            }
            is_incomplete = true;
        }

        if is_incomplete {
            self.note_missing(
                format_args!("some entries of {party} about request {id}"),
                "the entry limit was reached, or their proofs do not verify",
            );
        }
        Ok(())
    }

    /// Lists the requests of the period. The query starts earlier, because it
    /// filters by submission time and a request may be signed much later.
    async fn list_requests(
        &mut self,
        client: &Client,
        most: usize,
        to_json: fn(&Status) -> Value,
    ) -> Vec<ListedRequest> {
        let since_ms = self.metadata.since_ms;
        let mut query = list::Query::default();
        query.from_ms = since_ms.saturating_sub(MAX_LIFETIME_MS);
        query.until_ms = self.metadata.until_ms.unwrap_or(0); // 0 sets no end.
        query.limit = 500;

        let mut found = Vec::new();
        let mut seen_attempts = BTreeSet::new();
        for _ in 0..MAX_PAGES {
            let page = match client.list_page(&query).await {
                Ok(page) => page,
                Err(error) => {
                    self.note_missing("all or part of the request list", error);
                    return found;
                }
            };

            let was_open =
                |status: &&Status| status.updated_ms >= since_ms || !status.state.has_ended();
            for status in page.requests.iter().filter(was_open) {
                if found.len() >= most {
                    let what =
                        format!("requests submitted up to {}", format_utc(status.created_ms));
                    self.note_missing(what, format_args!("--limit is {most}"));
                    return found;
                }

                let transfer = transfer_of(status);
                let has_signature = status.state == State::Released && transfer.is_none();
                found.push(ListedRequest { id: status.id, json: to_json(status), has_signature });
                if transfer != Some(status.id) {
                    continue;
                }

                for attempt in self.attempts(client, status.id).await {
                    // The transfers of a batch share their attempts.
                    if seen_attempts.insert(attempt.id) {
                        let has_signature = attempt.state == State::Released;
                        let json = to_json(&attempt);
                        found.push(ListedRequest { id: attempt.id, json, has_signature });
                    }
                }
            }

            if page.next.is_empty() {
                return found;
            }
            query.page = page.next;
        }

        self.note_missing(
            "older requests",
            format_args!("the scan stopped after {MAX_PAGES} pages"),
        );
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
            self.note_missing(format_args!("attempts of transfer {id}"), error);
        }
        all
    }

    fn has_log(&self, party: Party) -> bool {
        self.logs.iter().any(|log| log.origin().party() == party)
    }

    /// Notes the entries just before and after each folder's range that no other folder has. A log
    /// with archives is spread over several folders.
    fn note_archive_gaps(&mut self) {
        let mut gaps = Vec::new();
        for log in &self.logs {
            let origin = log.origin();
            let range = log.range();
            let folders = || self.logs.iter().filter(|other| other.origin() == origin);
            let lacks = |index: u64| !folders().any(|folder| folder.range().contains(&index));
            let begins_in_period =
                log.archived_before_ms().is_ok_and(|ms| ms >= Some(self.metadata.since_ms));
            if begins_in_period && lacks(range.start.saturating_sub(1)) {
                gaps.push(format!("the entries of {origin} before {}", range.start));
            }
            if range.end < log.size() && lacks(range.end) {
                gaps.push(format!("the entries of {origin} from {}", range.end));
            }
        }
        for gap in gaps {
            self.note_missing(gap, "pass the archive or log that holds them with --log");
        }
    }

    /// Writes the manifest, signs it if a key is given, and renames the directory to the next free
    /// bundle number.
    pub fn finish(mut self, key: Option<&SigningKey>) -> Result<FinishedBundle, Error> {
        let nodes = self.roster.nodes().map(|(node, _)| Party::Node(node));
        for party in Vec::from_iter(nodes.chain([Party::Coordinator])) {
            if !self.has_log(party) {
                self.note_missing(
                    format_args!(
                        "the log of {party}, except for entries about the coordinator's requests"
                    ),
                    "pass a copy with --log",
                );
            }
            if !self.configured_parties.contains(&party.to_string()) {
                self.note_missing(
                    format_args!("the configuration of {party}"),
                    "pass it with --config",
                );
            }
        }

        self.note_archive_gaps();
        self.metadata.entries = self.entries.count();
        let metadata = serde_json::to_value(&self.metadata).map_err(Error::internal)?;
        self.add_file(METADATA, format!("{metadata:#}\n").as_bytes())?;
        self.entries.finish()?;
        let manifest_hash = manifest::write(self.dir.path(), key)?;

        let mut names = (1..=u16::MAX).map(|number| self.incident.join(format!("bundle-{number}")));
        let free = names.find(|path| path.symlink_metadata().is_err());
        let path = free.ok_or_else(|| {
            Error::new(
                ErrorKind::Conflict,
                "the incident has reached the maximum number of bundles",
            )
        })?;

        // If another process has created this bundle meanwhile, the directory is not empty and the
        // rename fails.
        let _deferral = interrupt::defer()?;
        let moved = std::fs::rename(self.dir.path(), &path).and_then(|()| sync_folder_of(&path));
        moved.map_err(|e| Error::write(&path, &e))?;
        Ok(FinishedBundle { path, metadata: self.metadata, manifest_hash })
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
        let metadata = BundleMetadata::new(&roster, String::new(), String::new(), 0, 0, None);
        let mut bundle = Bundle::begin(dir, cluster, roster, metadata).expect("begun");
        bundle.metadata.missing.clear();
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
        assert_eq!(bundle.metadata.missing.len(), 2, "{:?}", bundle.metadata.missing);
    }

    #[test]
    fn a_damaged_log_does_not_displace_its_copy() {
        let dir = tempfile::tempdir().expect("a temporary directory");
        let mut bundle = begin(dir.path());
        bundle.metadata.until_ms = Some(3);
        let log = log(&bundle, 1, 0..300);
        let (tile, aside) = (log.join("tile/entries/000"), dir.path().join("aside"));
        std::fs::rename(&tile, &aside).expect("moved");
        bundle.add_log(&log).expect("noted");
        assert!(bundle.metadata.missing.concat().starts_with("the rest of"));
        std::fs::rename(&aside, &tile).expect("moved");
        bundle.add_log(&log).expect("taken");
        assert_eq!(bundle.entries.count(), 3);
    }
}
