//! `quorate-node backup`: creates, verifies and restores backups of a node's shares.

use std::{
    fs,
    path::{Path, PathBuf},
    pin::Pin,
};

use quorate_core::keys::PublicKeyPackage;
use quorate_policy::{cluster::ClusterFile, time};
use quorate_signer_node::{
    OpenError,
    backup::{RestoreError, Secrets},
    engine::backup::records::{export_with_records, restore_with_records},
    store::StoreError,
};
use serde_json::{Value, json};

use crate::{
    args::backup::{Against, BackupCreateArgs, BackupRestoreArgs, BackupVerifyArgs},
    backup::{
        self, Problem,
        file::BackupFile,
        pages, records, recovery,
        shelf::{self, named},
    },
    clock::now_ms,
    config::ConfigFile,
    disk::{KEY_FILE, PACKAGE_FILE, read_cluster, read_text},
    fail::{Exit, Fail},
    interrupt,
    output::{Output, Reply},
    store::{forbid_core_files, open_failure},
};

/// Fetches the public key packages that the cluster reports. Polled only if neither `--package` nor
/// `--offline` is given.
pub type ClusterKeys = Pin<Box<dyn Future<Output = Result<Vec<PublicKeyPackage>, Fail>> + Send>>;

/// Backups with their paths.
type Files = Vec<(PathBuf, BackupFile)>;

/// Parses a public recovery key, given as hexadecimal digits or as a file that contains them.
///
/// # Errors
/// The text is neither.
pub fn recipient(text: &str) -> Result<[u8; 32], Fail> {
    let is_file = Path::new(text).is_file();
    let digits = if is_file { read_text(Path::new(text), KEY_FILE)? } else { text.to_owned() };
    let mut bytes = [0; 32];
    hex::decode_to_slice(digits.trim(), &mut bytes).map_err(|_| {
        let what = if is_file { "does not contain" } else { "is neither a file nor" };
        Fail::invalid(format_args!("{text} {what} a public recovery key"))
            .hint("pass the 64 hexadecimal digits from `quorate backup keygen`, or a file that contains them")
    })?;
    Ok(bytes)
}

pub(super) fn create(output: Output, args: &BackupCreateArgs) -> Result<Reply, Fail> {
    forbid_core_files()?;
    let config = ConfigFile::trusted(&args.config)?.node()?;
    let mut recipients =
        args.recipients.iter().map(|text| recipient(text)).collect::<Result<Vec<_>, _>>()?;
    recipients.sort_unstable();
    recipients.dedup();

    let cluster = read_cluster(&config.cluster)?;
    let clock_sample = super::clock::read()?;
    let (secrets, history) = export_with_records(&config, clock_sample).map_err(open_failure)?;
    if let Some(unknown) =
        args.keys.iter().find(|name| !secrets.keys.iter().any(|held| held.name == **name))
    {
        return Err(Fail::invalid(format_args!("this node has no key {unknown}"))
            .hint("`quorate key list` shows the keys"));
    }

    interrupt::check()?;
    fs::create_dir_all(&args.out).map_err(|e| Fail::write(&args.out, &e))?;
    let made_ms = now_ms()?;

    let mut reply = Listing::default();
    let mut saved = Vec::new();
    for held in &secrets.keys {
        if !args.keys.is_empty() && !args.keys.contains(&held.name) {
            continue;
        }
        let file = BackupFile::make(
            cluster.cluster_id.as_str(),
            config.index,
            &secrets,
            held,
            &recipients,
            time::format_utc(made_ms),
        )?;
        let path = shelf::add(&args.out, &file, &cluster, made_ms)?;
        let package = held.share.public().clone();
        reply.add(&path, &file, &package);
        saved.push(package);
    }

    if reply.rows.is_empty() {
        return Err(Fail::invalid("this node has no key to back up yet")
            .hint("create one with `quorate key create`"));
    }

    if let Err(error) = quorate_signer_node::backup::note(&config.store, &saved, made_ms) {
        output.must_see(&format!(
            "warning: the node's metrics will not show this backup: failed to write the marker next to {}: {error}",
            config.store.display()
        ));
    }

    let records_file = match history {
        Some(history) => Some(records::write(&args.out, config.index, made_ms, &history)?),
        None => None,
    };
    reply.human.push_str(&match &records_file {
        Some(path) => format!(
            "{}\n  the node's governance records, not encrypted; create a backup after every change of the policy\n",
            path.display()
        ),
        None => "no governance records were written: the node has no policy, or is still catching up\n".to_owned(),
    });

    let end = "written and verified; give a copy to a peer, who can check it with `quorate backup verify FILE`";
    Ok(reply.reply(end).field("records", json!(records_file)))
}

/// The description of the processed files, as text and JSON.
#[derive(Default)]
struct Listing {
    human: String,
    rows: Vec<Value>,
}

impl Listing {
    fn add(&mut self, path: &Path, file: &BackupFile, package: &PublicKeyPackage) {
        let recovery: Vec<&str> = file.recovery_keys().collect();
        self.human.push_str(&format!(
            "{}\n  key {} ({}), epoch {} attempt {}, node {}, created {}\n  encrypted to {}\n",
            path.display(),
            file.key(),
            package.key_id(),
            package.epoch().0,
            package.attempt().0,
            file.node(),
            file.made(),
            recovery.join(", "),
        ));
        self.rows.push(json!({
            "file": path, "key": file.key(), "key_id": package.key_id().to_string(),
            "public_key": hex::encode(package.public_key()), "epoch": package.epoch().0,
            "attempt": package.attempt().0, "sharing": hex::encode(package.sharing().as_bytes()),
            "node": file.node(), "made": file.made(), "recovery_keys": recovery,
        }));
    }

    fn reply(mut self, end: &str) -> Reply {
        self.human.push_str(end);
        Reply::new(self.human, json!({"backups": self.rows}))
    }
}

/// The public key packages that backups are checked against.
enum ExpectedKeys {
    /// None, because of `--offline`.
    Nothing,
    /// The one from `--package`.
    One(Box<PublicKeyPackage>),
    /// Those that the cluster reports.
    Cluster(Vec<PublicKeyPackage>),
}

impl ExpectedKeys {
    async fn get(
        output: Output,
        against: &Against,
        cluster_keys: ClusterKeys,
    ) -> Result<Self, Fail> {
        if let Some(path) = &against.package {
            let text = read_text(path, PACKAGE_FILE)?;
            let bytes = hex::decode(text.trim()).ok();
            let package = bytes.and_then(|bytes| PublicKeyPackage::decode(&bytes).ok());
            let package = package.ok_or_else(|| {
                Fail::invalid(format_args!("{} is not a public key package", path.display()))
                    .hint("`quorate key show KEY --package FILE` writes one")
            })?;
            return Ok(Self::One(Box::new(package)));
        }

        if against.offline {
            output
                .note("note: checked against the cluster file only; the epoch may be out of date");
            return Ok(Self::Nothing);
        }
        Ok(Self::Cluster(cluster_keys.await?))
    }

    fn check(&self, found: &PublicKeyPackage) -> Result<(), Problem> {
        let unknown = || Problem::WrongKey(found.key_id().to_string());
        match self {
            Self::Nothing => Ok(()),
            Self::One(known) => backup::compare(found, known),
            Self::Cluster(known) => {
                let known = known.iter().find(|known| known.key_id() == found.key_id());
                backup::compare(found, known.ok_or_else(unknown)?)
            }
        }
    }
}

/// Reads the selected backups and reports which were chosen.
fn load(
    output: Output,
    paths: &[PathBuf],
    node: Option<u16>,
    cluster: &ClusterFile,
) -> Result<Files, Fail> {
    let taken = shelf::take(paths, node, cluster)?;
    for note in &taken.notes {
        output.note(note);
    }
    Ok(taken.files)
}

pub(super) async fn verify(
    output: Output,
    cluster: &Path,
    args: &BackupVerifyArgs,
    cluster_keys: ClusterKeys,
) -> Result<Reply, Fail> {
    let cluster = read_cluster(cluster)?;
    let known = ExpectedKeys::get(output, &args.against, cluster_keys).await?;
    let files = load(output, &args.files, None, &cluster)?;

    let mut reply = Listing::default();
    let mut packages: Vec<PublicKeyPackage> = Vec::new();
    for (path, file) in &files {
        let verified = file.verify(&cluster).map_err(|problem| named(path, problem))?;
        let package = verified.package();
        known.check(package).map_err(|problem| named(path, problem))?;

        // Even offline, backups of one key must agree with each other, or their shares do not
        // combine.
        let same_key = |other: &&PublicKeyPackage| other.key_id() == package.key_id();
        if let Some(other) = packages.iter().find(same_key) {
            backup::compare(package, other).map_err(|problem| named(path, problem))?;
        }
        packages.push(package.clone());
        reply.add(path, file, package);
    }

    Ok(reply.reply(
        "verified: each file contains its share, encrypted to each recovery key that it lists.\nOnly a restore proves that the recovery key is still available.",
    ))
}

pub(super) async fn restore(
    output: Output,
    args: &BackupRestoreArgs,
    cluster_keys: ClusterKeys,
) -> Result<Reply, Fail> {
    forbid_core_files()?;
    let config = ConfigFile::trusted(&args.config)?.node()?;
    let cluster = read_cluster(&config.cluster)?;
    let recovery = match &args.recovery_key {
        Some(path) => recovery::read(path, args.passphrase.as_deref())?,
        None => pages::join(&args.parts)?.report(output),
    };

    let known = ExpectedKeys::get(output, &args.against, cluster_keys).await?;
    let files = load(output, &args.files, Some(config.index), &cluster)?;

    let mut reply = Listing::default();
    let mut secrets: Option<Secrets> = None;
    for (path, file) in &files {
        if file.node() != config.index {
            return Err(Fail::invalid(format_args!(
                "{} is a backup of node {}, but {} configures node {}",
                path.display(),
                file.node(),
                args.config.display(),
                config.index
            ))
            .hint("restore a share on the node that it came from"));
        }

        let verified = file.verify(&cluster).map_err(|problem| named(path, problem))?;
        known.check(verified.package()).map_err(|problem| named(path, problem))?;
        let (identity, exchange, held) =
            verified.open(&recovery).map_err(|problem| named(path, problem))?;
        reply.add(path, file, verified.package());
        match &mut secrets {
            Some(secrets) => secrets.keys.push(held),
            None => {
                secrets = Some(Secrets { identity, exchange, keys: vec![held] });
            }
        }
    }
    let Some(secrets) = secrets else {
        return Err(Fail::new(Exit::Usage, "no backup was given"));
    };

    let now_ms = quorate_clock::wall_ms().map_err(Fail::failed)?;
    let found = records::find_own(output, &args.files, &cluster, config.index, now_ms);
    let (records_file, history) = found.unzip();
    let history = history.unwrap_or_default();
    reply.human.push_str(&match records_file.as_ref().zip(history.version()) {
        Some((path, version)) => {
            format!("{}\n  governance records up to policy version {version}\n", path.display())
        }
        None => "no records file of this node was found; it gets the records from its peers\n"
            .to_owned(),
    });
    let records_file = json!(records_file);

    if args.dry_run {
        let reply = reply.reply("decrypted and checked; nothing was written");
        return Ok(reply.field("records", records_file));
    }

    let lost = args.lost.iter().copied().collect();
    let _deferral = interrupt::defer()?;
    restore_with_records(&config, (&secrets, history), &lost, now_ms).map_err(
        |error| match error {
            RestoreError::Open(error) => match &error {
                OpenError::Store(StoreError::Exists(_)) => Fail::invalid(error)
                    .hint("a store is never overwritten: move it away if it is no longer needed"),
                _ => open_failure(error),
            },
            other => Fail::invalid(other),
        },
    )?;

    Ok(reply.reply(&format!(
        "restored to {}\nStart the node. It signs once its peers vouch for its policy and confirm its shares; `quorate node status` shows what it waits for.\n\
         If too few nodes have kept their stores, run `quorate node recover` here.\n\
         Then replace the shares with `quorate key refresh`, and destroy the old backups.",
        config.store.display()
    )).field("records", records_file))
}
