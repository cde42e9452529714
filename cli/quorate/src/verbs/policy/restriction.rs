//! Writes, signs and submits restrictions.
//!
//! A restriction's *measure* is what it imposes: a deny rule, a limit, a delay or a block list.

use std::path::{Path, PathBuf};

use quorate_client::{Client, restrictions::Listed};
use quorate_node_cli::{clock::now_ms, interrupt};
use quorate_policy::{
    document::restriction::{FIRST_LINE, MAX_LABEL, Restriction},
    statement::{SignedStatement, Statement},
    time::format_utc,
};
use serde_json::{Value, json};

use super::{PolicyFile, document_errors, node_lines, node_objects};
use crate::{
    args::defence::OrderArgs,
    bounded,
    context::Context,
    device_key::StatementKey,
    disk,
    fail::{Exit, Fail},
    offline::{COORDINATOR_TIMEOUT, Source},
    output::{Reply, printable, shell_word},
    people,
    verbs::freeze::hint_document_bypass,
};

/// A restriction with its exact text.
pub(super) struct RestrictionDocument {
    pub(super) bytes: Vec<u8>,
    pub(super) restriction: Restriction,
    /// The coordinator already has it, so it is signed only for nodes that lack it.
    is_resubmission: bool,
}

impl RestrictionDocument {
    pub(super) fn resubmission(listed: &Listed) -> Self {
        Self {
            bytes: listed.document.clone(),
            restriction: listed.restriction.clone(),
            is_resubmission: true,
        }
    }

    /// Reads a restriction, or returns `None` if the file is another kind of document.
    pub(super) fn read(path: &Path) -> Result<Option<Self>, Fail> {
        let bytes = bounded::read(path, bounded::POLICY_FILE)?;
        if !Restriction::is_one(&bytes) {
            return Ok(None);
        }
        let restriction =
            Restriction::parse(&bytes).map_err(|error| document_errors(path, &error))?;
        Ok(Some(Self { bytes, restriction, is_resubmission: false }))
    }
}

/// A connection and the active policy.
pub(super) struct PolicySession {
    pub(super) client: Client,
    pub(super) policy: PolicyFile,
}

impl PolicySession {
    pub(super) async fn open(context: &Context) -> Result<Self, Fail> {
        Self::of(context.connect("client").await?).await
    }

    /// Opens a session for a new restriction. With `--out` it also works if the coordinator is
    /// unavailable: a restriction refers only to the policy's id, which is the same in every
    /// version.
    pub(super) async fn for_restriction(
        context: &Context,
        order: &OrderArgs,
    ) -> Result<Self, Fail> {
        if order.out.is_none() || matches!(context.source, Source::File(_)) {
            return Self::open(context).await;
        }
        let fail = match tokio::time::timeout(COORDINATOR_TIMEOUT, Self::open(context)).await {
            Ok(Ok(session)) => return Ok(session),
            Ok(Err(fail)) => fail,
            Err(_) => Fail::new(Exit::Unavailable, "the coordinator does not answer"),
        };
        let beside = context.common.cluster.with_file_name("policy.toml");
        let Ok(client) = context.offline(&beside) else {
            return Err(fail.hint(
                "to write it without the coordinator, add --state FILE: any version of the policy document, or a file from `quorate policy export`",
            ));
        };
        let why = printable(&fail.message);
        context.output.note(&format!("{why}; taking the policy's id from {}", beside.display()));
        Self::of(client).await
    }

    async fn of(client: Client) -> Result<Self, Fail> {
        let policy = PolicyFile::fetch(&client).await?;
        Ok(Self { client, policy })
    }

    /// Builds the restriction for a measure, which is given as TOML.
    pub(super) fn draft(
        &self,
        order: &OrderArgs,
        measure: &str,
    ) -> Result<RestrictionDocument, Fail> {
        let mut text = format!(
            "{FIRST_LINE}\npolicy_id = \"{}\"\ncluster_id = \"{}\"\nissued = \"{}\"\n",
            self.policy.document.policy_id(),
            self.client.cluster_id(),
            format_utc(now_ms()?)
        );
        // Sanitise rather than reject: a character in an alert's title must not block the
        // restriction.
        if let Some(reason) = &order.reason
            && !reason.is_empty()
        {
            let plain = |c: char| if matches!(c, ' '..='~') { c } else { '?' };
            let reason: String = reason.chars().take(MAX_LABEL).map(plain).collect();
            text.push_str(&format!("reason = {}\n", quoted(&reason)));
        }

        let bytes = (text + measure).into_bytes();
        let restriction = Restriction::parse(&bytes).map_err(|error| {
            let lines = error
                .problems
                .iter()
                .map(|problem| format!("{} {}", problem.path, problem.message));
            Fail::invalid(Vec::from_iter(lines).join("\n").trim_start())
        })?;
        Ok(RestrictionDocument { bytes, restriction, is_resubmission: false })
    }

    /// Signs restrictions and submits them in turn, or writes them to files.
    pub(super) async fn sign_and_submit(
        &self,
        context: &Context,
        order: &OrderArgs,
        drafts: &[RestrictionDocument],
    ) -> Result<Reply, Fail> {
        let signer = match (&order.guardian, &order.key) {
            (Some(name), Some(key)) => Some((name, StatementKey::open(context, key)?)),
            _ => None,
        };
        let sign = |draft: &RestrictionDocument| {
            let Some((name, key)) = &signer else {
                return Ok(None);
            };
            let cluster = self.client.cluster_id();
            let common = people::common(cluster, name.as_str(), order.credential.as_str())?;
            let consent = Statement::Policy(draft.restriction.consent(common));
            key.sign(context, &consent).map(Some)
        };

        if let Some(out) = &order.out {
            return write_files(out, drafts, sign);
        }

        let mut submitted = Submissions::default();
        let mut failure = None;
        for draft in drafts {
            let signed = sign(draft)?.ok_or_else(|| {
                Fail::new(Exit::Usage, "pass --person and --signing-key, or --out")
            })?;
            if let Err(fail) = submitted.add(&self.client, draft, &[signed]).await {
                // The nodes that are connected must get every part, even if too many are not.
                let may_continue = fail.exit == Exit::Unavailable;
                failure = failure.or(Some(fail));
                if !may_continue {
                    break;
                }
            }
        }

        let Some(fail) = failure else {
            return Ok(submitted.reply());
        };
        Err(match (submitted.objects.len(), fail.exit) {
            (0, Exit::Waiting) => fail.hint(
                "write it with --out FILE, have each approver sign it with `quorate policy sign FILE`, then run `quorate policy activate FILE`",
            ),
            (0, _) | (_, Exit::Conflict | Exit::Unavailable) => fail,
            (done, _) => fail.hint(format_args!(
                "{done} of {} parts are in force; the same command submits the rest",
                drafts.len()
            )),
        })
    }
}

/// The restrictions submitted so far.
#[derive(Default)]
pub(super) struct Submissions {
    human: String,
    objects: Vec<Value>,
}

impl Submissions {
    pub(super) async fn add(
        &mut self,
        client: &Client,
        draft: &RestrictionDocument,
        statements: &[SignedStatement],
    ) -> Result<(), Fail> {
        let added = client.restrict(&draft.bytes, statements).await;
        let added = added.map_err(|error| hint_document_bypass(error.into()))?;
        let Restriction { record, measure, .. } = &draft.restriction;
        let lines = node_lines(&added.nodes);
        let nodes = node_objects(&added.nodes);
        self.human.push_str(&format!("in force {measure}\nrecord   {record}\n{lines}"));
        self.objects.push(
            json!({"record": record.to_string(), "measure": measure.to_string(), "nodes": nodes}),
        );

        let accepted = added.nodes.iter().filter(|node| node.failure.is_none()).count();
        let needed = usize::from(client.cluster().threshold);
        if accepted < needed {
            self.human.push_str(&format!(
                "only {accepted} of the {needed} nodes needed to replicate it have it, so the others may never receive it: order or import it again when they are back\n"
            ));
        }
        Ok(())
    }

    pub(super) fn reply(self) -> Reply {
        Reply::new(self.human, json!({"restrictions": self.objects}))
    }
}

/// Writes the first restriction to `out`, the second to `out` with `-2` after its stem, and so on.
fn write_files(
    out: &Path,
    drafts: &[RestrictionDocument],
    sign: impl Fn(&RestrictionDocument) -> Result<Option<SignedStatement>, Fail>,
) -> Result<Reply, Fail> {
    // A block list must not be partly written.
    let _whole = interrupt::defer()?;
    let mut human = String::new();
    let mut objects = Vec::new();
    for (number, draft) in (1_usize..).zip(drafts) {
        let mut path = PathBuf::from(out);
        if number > 1 {
            let mut name = out.file_stem().unwrap_or_default().to_owned();
            name.push(format!("-{number}.toml"));
            path.set_file_name(name);
        }
        disk::write_new(&path, &draft.bytes)?;

        let Restriction { record, measure, .. } = &draft.restriction;
        let state = if draft.is_resubmission {
            "it is in force; only if a node lacks it"
        } else {
            "it is not in force yet; next"
        };
        let mut object = json!({
            "record": record.to_string(), "measure": measure.to_string(), "file": path.to_string_lossy(),
        });

        let document = shell_word(&path);
        let mut next = format!("quorate policy sign {document} --person …");
        if let (Some(signed), Value::Object(fields)) = (sign(draft)?, &mut object) {
            let statement = path.with_extension(format!("{}.statement", signed.person()));
            people::write_statement(&statement, &signed)?;
            fields.insert("statement".to_owned(), statement.to_string_lossy().into());
            let files = format!("{document} --statement {}", shell_word(&statement));
            next = format!(
                "quorate policy activate {files}\nor, on each node's host:\n  quorate node order {files} --config node.toml"
            );
        }

        human.push_str(&format!("wrote {}: {measure}\n{state}:\n  {next}\n", path.display()));
        objects.push(object);
    }
    Ok(Reply::new(human, json!({"restrictions": objects})))
}

/// Quotes a TOML string.
pub(super) fn quoted(text: &str) -> String {
    toml::Value::from(text).to_string()
}

/// Describes a restriction's measure, signer and reason on one line.
pub(super) fn describe(listed: &Listed) -> String {
    format!("{}; {}", listed.restriction.measure, origin(listed))
}

/// Describes a restriction's signer and reason.
pub(super) fn origin(listed: &Listed) -> String {
    let by = listed.guardian.as_ref().map_or("approvers", |guardian| guardian.as_str());
    let reason = listed.restriction.reason.as_ref().map(|reason| format!(", because {reason:?}"));
    format!("by {by} at {}{}", format_utc(listed.since_ms), reason.unwrap_or_default())
}
