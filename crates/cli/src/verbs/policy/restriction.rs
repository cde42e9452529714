//! Writing a restriction, signing it and handing it in.

use std::path::{Path, PathBuf};

use quorate_client::{Client, restrictions::Listed};
use quorate_policy::{
    document::{
        Document,
        restriction::{FIRST_LINE, MAX_LABEL, Restriction},
    },
    statement::{SignedStatement, Statement},
    time::format_utc,
};
use serde_json::{Value, json};

use super::{active, answers, faults};
use crate::{
    args::defence::OrderArgs,
    clock::now_ms,
    context::Context,
    disk,
    fail::{Exit, Fail},
    interrupt,
    offline::{COORDINATOR_TIMEOUT, Source},
    output::{Reply, printable, shell_word},
    people,
};

/// A restriction with its exact text.
pub(super) struct Text {
    pub(super) bytes: Vec<u8>,
    pub(super) restriction: Restriction,
    /// Whether the coordinator is known to have it, so that it is signed only for the nodes that have not.
    is_again: bool,
}

impl Text {
    /// One that is in force, to be handed in again.
    pub(super) fn again(listed: &Listed) -> Self {
        Self {
            bytes: listed.document.clone(),
            restriction: listed.restriction.clone(),
            is_again: true,
        }
    }

    /// `None` for a file that is not meant as a restriction.
    pub(super) fn read(path: &Path) -> Result<Option<Self>, Fail> {
        let bytes = disk::read(path)?;
        if !Restriction::is_one(&bytes) {
            return Ok(None);
        }
        let restriction = Restriction::parse(&bytes).map_err(|error| faults(path, &error))?;
        Ok(Some(Self { bytes, restriction, is_again: false }))
    }
}

/// A connection, and the policy in force there.
pub(super) struct Session {
    pub(super) client: Client,
    pub(super) policy: Document,
    /// The exact text of that policy.
    pub(super) text: Vec<u8>,
}

impl Session {
    pub(super) async fn open(context: &Context) -> Result<Self, Fail> {
        Self::of(context.connect("client").await?).await
    }

    /// A session for a new restriction. With `--out` it does without an unavailable coordinator: a restriction names only the policy's id,
    /// which is the same in every version.
    pub(super) async fn for_order(context: &Context, order: &OrderArgs) -> Result<Self, Fail> {
        if order.out.is_none() || matches!(Source::current(), Source::File(_)) {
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
                "to write it without the coordinator, add --state FILE: any version of the policy document, or a file of `quorate policy export`",
            ));
        };
        let (why, file) = (printable(&fail.message), beside.display());
        context.output.note(&format!("{why}; taking the policy's id from {file}"));
        Self::of(client).await
    }

    async fn of(client: Client) -> Result<Self, Fail> {
        let text = active(&client).await?.document.to_vec();
        let policy = Document::parse(&text).map_err(|error| {
            Fail::invalid(format_args!("the active document cannot be read here: {error}"))
                .hint("use the build that the coordinator runs")
        })?;
        Ok(Self { client, policy, text })
    }

    /// The restriction that orders a measure, which is given as TOML.
    pub(super) fn write(&self, order: &OrderArgs, measure: &str) -> Result<Text, Fail> {
        let mut text = format!(
            "{FIRST_LINE}\npolicy_id = \"{}\"\ncluster_id = \"{}\"\nissued = \"{}\"\n",
            self.policy.policy_id(),
            self.client.cluster_id(),
            format_utc(now_ms()?)
        );
        // An alarm must not go unheard because of a character in its title.
        if let Some(reason) = order.reason.as_deref().filter(|it| !it.is_empty()) {
            let plain = |c: char| if matches!(c, ' '..='~') { c } else { '?' };
            let reason: String = reason.chars().take(MAX_LABEL).map(plain).collect();
            text.push_str(&format!("reason = {}\n", quoted(&reason)));
        }
        let bytes = (text + measure).into_bytes();
        let restriction = Restriction::parse(&bytes).map_err(|error| {
            let each = error.problems.iter();
            let each = each.map(|problem| format!("{} {}", problem.path, problem.message));
            Fail::invalid(each.collect::<Vec<_>>().join("\n").trim_start())
        })?;
        Ok(Text { bytes, restriction, is_again: false })
    }

    /// Signs restrictions and hands them in one after the other, or writes them to files.
    pub(super) async fn order(&self, order: &OrderArgs, texts: &[Text]) -> Result<Reply, Fail> {
        let signer = order.guardian.as_ref().zip(order.key.as_deref());
        let signer = signer.map(|(name, key)| people::read_key(key).map(|key| (name, key)));
        let signer = signer.transpose()?;
        let sign = |text: &Text| {
            let Some((name, key)) = &signer else {
                return Ok(None);
            };
            interrupt::check()?;
            let cluster = self.client.cluster_id();
            let common = people::common(cluster, name.as_str(), order.credential.as_str())?;
            let consent = Statement::Policy(text.restriction.consent(common));
            SignedStatement::sign(&consent, key).map(Some).map_err(Fail::invalid)
        };
        if let Some(out) = &order.out {
            return write_files(out, texts, sign);
        }
        let mut taken = Taken::default();
        for text in texts {
            let signed = sign(text)?;
            let signed = signed
                .ok_or_else(|| Fail::new(Exit::Usage, "give --guardian and --key, or --out"))?;
            let added = taken.add(&self.client, text, &[signed]).await;
            added.map_err(|fail| match (taken.objects.len(), fail.exit) {
                (0, Exit::Waiting) => fail.hint(
                    "write it with --out FILE, have each sign it with `quorate policy sign FILE`, then `quorate policy activate FILE`",
                ),
                (0, _) => fail,
                (done, _) => fail.hint(format_args!(
                    "{done} of {} parts are handed in; the same command adds the rest",
                    texts.len()
                )),
            })?;
        }
        Ok(taken.reply())
    }
}

/// What has been handed in.
#[derive(Default)]
pub(super) struct Taken {
    human: String,
    objects: Vec<Value>,
    /// A node has refused one, or too few have taken it.
    is_short: bool,
}

impl Taken {
    pub(super) async fn add(
        &mut self,
        client: &Client,
        text: &Text,
        statements: &[SignedStatement],
    ) -> Result<(), Fail> {
        let added = client.restrict(&text.bytes, statements).await?;
        let Restriction { record, measure, .. } = &text.restriction;
        let (lines, nodes) = answers(&added.nodes);
        self.human.push_str(&format!("in force {measure}\nrecord   {record}\n{lines}"));
        self.objects.push(
            json!({"record": record.to_string(), "measure": measure.to_string(), "nodes": nodes}),
        );
        let took = added.nodes.iter().filter(|node| node.failure.is_none());
        let (took, needed) = (took.count(), usize::from(client.cluster().threshold));
        self.is_short |= took < needed || took < added.nodes.len();
        if took < needed {
            self.human.push_str(&format!(
                "only {took} of the {needed} nodes that it takes to hand it on have it, so the others may never learn it: order or import it again when they are back\n"
            ));
        }
        Ok(())
    }

    pub(super) fn reply(self) -> Reply {
        let exit = if self.is_short { Exit::CheckFailed } else { Exit::Done };
        Reply::new(self.human, json!({"restrictions": self.objects})).exit(exit)
    }
}

/// The first goes to `out`, the second to `out` with `-2` behind its stem, and so on.
fn write_files(
    out: &Path,
    texts: &[Text],
    sign: impl Fn(&Text) -> Result<Option<SignedStatement>, Fail>,
) -> Result<Reply, Fail> {
    // A block list must not be written by half.
    let _whole = interrupt::defer()?;
    let (mut human, mut objects) = (String::new(), Vec::new());
    for (number, text) in (1_usize..).zip(texts) {
        let mut path = PathBuf::from(out);
        if number > 1 {
            let mut name = out.file_stem().unwrap_or_default().to_owned();
            name.push(format!("-{number}.toml"));
            path.set_file_name(name);
        }
        disk::write_new(&path, &text.bytes)?;
        let (file, it) = (path.display(), &text.restriction);
        let state = if text.is_again {
            "it is in force; only if a node lacks it"
        } else {
            "it does not hold yet; next"
        };
        let mut object = json!({
            "record": it.record.to_string(), "measure": it.measure.to_string(), "file": path.to_string_lossy(),
        });
        let document = shell_word(&path);
        let mut next = format!("quorate policy sign {document} --person …");
        if let (Some(signed), Value::Object(fields)) = (sign(text)?, &mut object) {
            let statement = path.with_extension(format!("{}.statement", signed.person()));
            people::write_statement(&statement, &signed)?;
            fields.insert("statement".to_owned(), statement.to_string_lossy().into());
            let files = format!("{document} --statement {}", shell_word(&statement));
            next = format!(
                "quorate policy activate {files}\nor, on each node's host:\n  quorate node order {files} --config node.toml"
            );
        }
        human.push_str(&format!("wrote {file}: {}\n{state}:\n  {next}\n", it.measure));
        objects.push(object);
    }
    Ok(Reply::new(human, json!({"restrictions": objects})))
}

/// A string of TOML.
pub(super) fn quoted(text: &str) -> String {
    toml::Value::from(text).to_string()
}

/// What a restriction orders, who signed it and why, on one line.
pub(super) fn words(listed: &Listed) -> String {
    let by = listed.guardian.as_ref();
    let by = by.map_or("people", |guardian| guardian.as_str());
    let reason = listed.restriction.reason.as_ref();
    let reason = reason.map(|reason| format!(", because {reason:?}"));
    format!(
        "{}; by {by} at {}{}",
        listed.restriction.measure,
        format_utc(listed.since_ms),
        reason.unwrap_or_default()
    )
}
