//! `quorate audit verify`.
//!
//! An entry is *witnessed* if a cosignature or a checkpoint from `--against` covers it.

use std::{
    collections::BTreeMap,
    ops::Range,
    path::{Path, PathBuf},
};

use quorate_audit::{
    Checkpoint, Cosigned, Cosigner, Error, Invalid, Party, Proof, Reader, Trust, WitnessedLog,
    export,
};
use quorate_policy::{cluster::ClusterFile, time::format_utc};
use serde_json::{Value, json};

use super::{
    show,
    source::{Source, log_failure, read_saved, span, tampered_log},
};
use crate::{
    args::audit::AuditVerifyArgs,
    bounded,
    context::Context,
    fail::{Exit, Fail},
    output::{Progress, Reply},
};

pub(super) fn run(context: &Context, args: &AuditVerifyArgs) -> Result<Reply, Fail> {
    if let Some(path) = &args.proof {
        return proof(path, &trust(&context.common.cluster)?);
    }
    let source = Source::find(&args.log)?;
    let trust = trust_for(context, &source)?;

    // Read the references first: the log keeps growing, and must not end up older than they are.
    let references = args.against.iter().map(|path| Reference::read(path, &source.dir));
    let references: Vec<_> = references.collect::<Result<_, _>>()?;
    let mut reader = source.open()?;
    let cosigned = reader.cosigned().map_err(log_failure)?;
    reader.refresh().map_err(log_failure)?;

    let mut archives = Vec::new();
    for path in &args.archive {
        let archive = Reader::open(path).map_err(log_failure)?;
        reader.attach(&archive).map_err(log_failure)?;
        verify_cosignatures(&archive, &archive.cosigned().map_err(log_failure)?, &trust)?;
        archives.push(archive);
    }
    let cosigners = verify_cosignatures(&reader, &cosigned, &trust)?;

    let mut against = Vec::new();
    let mut warnings = Vec::new();
    for reference in &references {
        against.push((&reference.path, reference.check(&reader, &mut warnings)?));
    }

    let progress = Progress::spinner(context.output, "checking every entry");
    archives.iter().chain([&reader]).try_for_each(Reader::verify).map_err(check_failure)?;
    drop(progress);

    for held in WitnessedLog::read_all(&source.dir).map_err(log_failure)? {
        if held.forked {
            let log = held.checkpoint.origin();
            let dir = held.dir.display();
            warnings.push(format!(
                "{dir} contains evidence that the log {log} was truncated or rewritten"
            ));
        }
    }
    let coverage = Coverage::of(&reader, &archives, args);
    let sizes = cosigners.iter().map(|cosigner| cosigner.size);
    let witnessed = sizes.chain(against.iter().map(|(_, size)| *size)).max().unwrap_or(0);
    let verdict = Verdict::of(reader.origin().party(), &coverage, witnessed);

    let exit = if verdict.is_verified() { Exit::Done } else { Exit::CheckFailed };
    Ok(report(&reader, verdict, witnessed, &coverage, &cosigners, &against, &warnings).exit(exit))
}

/// The entries that were not verified. A log passes only if the user has accepted the absence of
/// each, because whoever can write the folder can make removed entries look archived.
struct Coverage {
    gaps: Vec<Range<u64>>,
    /// The entries that must be present.
    required: Range<u64>,
}

impl Coverage {
    fn of(log: &Reader, archives: &[Reader], args: &AuditVerifyArgs) -> Self {
        let mut held = Vec::from_iter(archives.iter().chain([log]).map(Reader::range));
        held.sort_by_key(|range| range.start);
        let mut gaps = Vec::new();
        let mut next = 0;
        // The empty range at the end finds a gap after the last entry that is held.
        for range in held.into_iter().chain(std::iter::once(log.size()..log.size())) {
            if range.start > next {
                gaps.push(next..range.start);
            }
            next = next.max(range.end);
        }
        let end = args.last.map_or(u64::MAX, |last| last.saturating_add(1));
        Self { gaps, required: args.first.unwrap_or(0)..end }
    }

    fn is_accepted(&self, gap: &Range<u64>) -> bool {
        gap.end <= self.required.start || gap.start >= self.required.end
    }

    fn is_complete(&self) -> bool {
        self.gaps.iter().all(|gap| self.is_accepted(gap))
    }

    fn rows(&self) -> impl Iterator<Item = String> {
        self.gaps.iter().map(|gap| {
            if self.is_accepted(gap) {
                format!("skipped   entries {}, as requested", span(gap))
            } else {
                format!("MISSING   entries {}", span(gap))
            }
        })
    }
}

/// Like [`log_failure`], but a check that needs an absent archive neither passes nor proves
/// tampering.
fn check_failure(error: Error) -> Fail {
    match error {
        Error::OutOfRange { .. } => Fail::new(Exit::CheckFailed, error)
            .hint("pass the archive that holds this entry with --archive DIR"),
        other => log_failure(other),
    }
}

/// Reads the cluster file from `--cluster`, else `cluster.toml`, else the service's configuration.
pub(super) fn trust_for(context: &Context, source: &Source) -> Result<Trust, Fail> {
    let named = context.common.cluster.as_path();
    let is_unnamed = named == Path::new("cluster.toml") && !named.exists();
    match &source.cluster {
        Some(configured) if is_unnamed => trust(configured),
        _ => trust(named),
    }
}

fn trust(path: &Path) -> Result<Trust, Fail> {
    let hint =
        "pass the cluster file with --cluster FILE; logs are verified against its nodes' keys";
    let cluster = ClusterFile::parse(
        &bounded::read(path, bounded::CONFIG_FILE).map_err(|fail| fail.hint(hint))?,
    )
    .map_err(|e| Fail::invalid(format_args!("{}: {e}", path.display())))?;
    let nodes = cluster.nodes.iter().map(|node| (node.index, node.identity));
    Ok(Trust::new(cluster.cluster_id.as_str(), nodes))
}

/// Converts the reason why a cosignature or a proof is invalid.
fn signature_failure(why: Invalid) -> Fail {
    match why {
        Invalid::Untrusted(_) => Fail::new(Exit::Security, why)
            .hint("it is forged, or this is the wrong cluster file: for a node that was replaced, use the cluster file from that time"),
        Invalid::Unwitnessed => Fail::new(Exit::CheckFailed, why)
            .hint("create the proof again once the nodes have cosigned"),
        _ => Fail::new(Exit::Security, why).hint("it was modified after it was signed: do not rely on it"),
    }
}

/// Verifies each cosignature, and that the log continues its checkpoint. Returns each node's latest.
pub(super) fn verify_cosignatures(
    reader: &Reader,
    all: &[Cosigned],
    trust: &Trust,
) -> Result<Vec<Cosigner>, Fail> {
    let mut last = BTreeMap::new();
    for cosigned in all {
        let cosigners = cosigned.verify(trust).map_err(signature_failure)?;
        check_continues(reader, cosigned.checkpoint(), "its file `cosigned`")?;
        last.extend(cosigners.into_iter().map(|cosigner| (cosigner.node, cosigner)));
    }
    Ok(last.into_values().collect())
}

fn check_continues(reader: &Reader, earlier: &Checkpoint, whose: &str) -> Result<(), Fail> {
    if reader.continues(earlier).map_err(check_failure)? {
        return Ok(());
    }
    let size = reader.size();
    let earlier_size = earlier.size();
    let what = if earlier.origin() != reader.origin() {
        format!("the log was replaced: {whose} has a checkpoint of {}", earlier.origin())
    } else if size < earlier_size {
        format!(
            "the log was truncated, or is an older copy: it has {size} entries, and {whose} has a checkpoint of {earlier_size}"
        )
    } else {
        format!(
            "the log was rewritten: its first {earlier_size} entries do not match the checkpoint in {whose}"
        )
    };
    Err(tampered_log(match earlier.signed_by(reader.key()) {
        Ok(_) => what,
        Err(_) => format!("{what}, which the log's current key did not sign"),
    }))
}

/// The checkpoints at one `--against` path.
struct Reference {
    path: PathBuf,
    checkpoints: Vec<HeldCheckpoint>,
}

struct HeldCheckpoint {
    checkpoint: Checkpoint,
    /// Whether its holder has seen the log fork.
    forked: bool,
}

impl Reference {
    fn read(path: &Path, log: &Path) -> Result<Self, Fail> {
        let real = path.canonicalize().map_err(|e| Fail::read(path, &e))?;
        if log.canonicalize().is_ok_and(|log| real.starts_with(log)) {
            return Err(Fail::invalid(format_args!(
                "--against {} is the log itself",
                path.display()
            ))
            .hint("use a copy that nobody with write access to the log could modify"));
        }

        let checkpoints = if path.is_dir() {
            let own = Reader::open(path).map_err(log_failure)?.checkpoint().clone();
            let held = WitnessedLog::read_all(path).map_err(log_failure)?.into_iter();
            let held = held
                .map(|held| HeldCheckpoint { checkpoint: held.checkpoint, forked: held.forked });
            held.chain([HeldCheckpoint { checkpoint: own, forked: false }]).collect()
        } else {
            let text = read_saved(path)?;
            let proven = |_| text.parse().map(|proof: Proof| proof.checkpoint().clone());
            let checkpoint = text.parse().or_else(proven).map_err(|_| {
                Fail::invalid(format_args!(
                    "{} is neither a checkpoint nor a proof",
                    path.display()
                ))
                .hint("a checkpoint is a copy of the file `checkpoint` in a log's directory")
            })?;
            vec![HeldCheckpoint { checkpoint, forked: false }]
        };
        let path = path.to_owned();
        Ok(Self { path, checkpoints })
    }

    /// Checks the log against these checkpoints and returns the number of entries that they cover.
    fn check(&self, reader: &Reader, warnings: &mut Vec<String>) -> Result<u64, Fail> {
        let origin = reader.origin();
        let path = self.path.display().to_string();
        let mut size = None;
        let mut others = Vec::new();
        for HeldCheckpoint { checkpoint, forked } in &self.checkpoints {
            let log = checkpoint.origin();
            if log == origin {
                check_continues(reader, checkpoint, &path)?;
                if *forked {
                    return Err(tampered_log(format_args!(
                        "{path} contains evidence that this log signed two histories"
                    )));
                }
                size = size.max(Some(checkpoint.size()));
            } else if (log.cluster(), log.party()) == (origin.cluster(), origin.party()) {
                others.push(format!(
                    "{path} has a checkpoint of another log of {}, with {} entries: {log}",
                    log.party(),
                    checkpoint.size()
                ));
            }
        }

        let Some(size) = size else {
            others.insert(0, format!("{path} has no checkpoint of {origin}"));
            return Err(Fail::new(Exit::CheckFailed, others.join("\n"))
                .hint("a restarted log has a new name: if this log should be older than that path, find the earlier log"));
        };
        warnings.append(&mut others);
        Ok(size)
    }
}

#[derive(Clone, Copy)]
enum Verdict {
    /// The log is a coordinator's, and none of its entries is witnessed.
    Unwitnessed,
    Incomplete,
    RequestedIntact,
    Intact,
}

impl Verdict {
    fn of(party: Party, coverage: &Coverage, witnessed: u64) -> Self {
        if party == Party::Coordinator && witnessed == 0 {
            Self::Unwitnessed
        } else if !coverage.is_complete() {
            Self::Incomplete
        } else if coverage.gaps.is_empty() {
            Self::Intact
        } else {
            Self::RequestedIntact
        }
    }

    const fn is_verified(self) -> bool {
        matches!(self, Self::Intact | Self::RequestedIntact)
    }

    const fn headline(self) -> &'static str {
        match self {
            Self::Unwitnessed => {
                "the log is self-consistent, but no node has cosigned it: anyone could have written it"
            }
            Self::Incomplete => "the log is incomplete: entries were archived or removed",
            Self::RequestedIntact => "the requested entries are intact",
            Self::Intact => "the log is intact",
        }
    }
}

fn cosigned_rows(cosigners: &[Cosigner]) -> (Vec<String>, Value) {
    let at_ms = |cosigner: &Cosigner| cosigner.at_s.saturating_mul(1000);
    let row = |cosigner: &Cosigner| {
        format!(
            "cosigned  by node {} at {}: {} entries",
            cosigner.node,
            format_utc(at_ms(cosigner)),
            cosigner.size
        )
    };
    let object = |cosigner: &Cosigner| json!({"node": cosigner.node, "size": cosigner.size, "at_ms": at_ms(cosigner)});
    let mut rows: Vec<_> = cosigners.iter().map(row).collect();
    if rows.is_empty() {
        rows.push("cosigned  by nobody".to_owned());
    }
    (rows, cosigners.iter().map(object).collect())
}

fn report(
    reader: &Reader,
    verdict: Verdict,
    witnessed: u64,
    coverage: &Coverage,
    cosigners: &[Cosigner],
    against: &[(&PathBuf, u64)],
    warnings: &[String],
) -> Reply {
    let origin = reader.origin();
    let size = reader.size();
    let root = hex::encode(reader.checkpoint().root());
    let headline = verdict.headline();
    let verified = verdict.is_verified();

    let (cosigned, objects) = cosigned_rows(cosigners);
    let mut rows =
        vec![format!("{headline}\nlog       {origin}\nentries   {size}\nroot      {root}")];
    rows.extend(coverage.rows());
    rows.extend(cosigned);
    rows.extend(
        against
            .iter()
            .map(|(path, size)| format!("agrees    with {}: {size} entries", path.display())),
    );

    if verified && witnessed < size {
        rows.push(format!("entries from {witnessed} onwards are signed only by the log's owner"));
    }
    if verified && against.is_empty() {
        rows.push("to detect a truncated or restarted log, verify it with --against another service's log directory".to_owned());
    }
    if !coverage.is_complete() {
        rows.push("pass each archive with --archive DIR, or exclude entries that you verify separately with --first and --last; if nobody archived them, treat this as an incident".to_owned());
    }
    rows.extend(warnings.iter().map(|warning| format!("warning: {warning}")));

    let against = against
        .iter()
        .map(|(path, size)| json!({"path": path.display().to_string(), "size": size}));
    let gaps = coverage.gaps.iter().map(|gap| json!({"first": gap.start, "end": gap.end}));
    let json = json!({
        "verified": verified, "log": origin.to_string(), "size": size, "root": root, "witnessed": witnessed,
        "verifier_key": reader.key().verifier_key(origin), "cosigners": objects,
        "against": against.collect::<Value>(), "warnings": warnings, "unchecked": gaps.collect::<Value>(),
    });
    Reply::new(rows.join("\n"), json)
}

fn proof(path: &Path, trust: &Trust) -> Result<Reply, Fail> {
    let proof: Proof = read_saved(path)?.parse().map_err(|e| {
        Fail::invalid(format_args!("{}: {e}", path.display()))
            .hint("`quorate audit prove` writes one")
    })?;
    let proven = proof.verify(trust).map_err(signature_failure)?;
    let (cosigned, objects) = cosigned_rows(&proven.cosigners);
    let human = format!(
        "the entry is in the log\nlog       {}\n{}\nentry     {}",
        proven.origin,
        cosigned.join("\n"),
        show::line(&proven.record).trim_start()
    );
    let json = json!({
        "verified": true, "log": proven.origin.to_string(), "size": proven.size, "cosigners": objects,
        "entry": export::json(&proven.origin, &proven.record),
    });
    Ok(Reply::new(human, json))
}
