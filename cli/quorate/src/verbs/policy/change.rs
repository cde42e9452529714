//! Everyday changes: `quorate approver`, `wallet`, `asset`, `limit`, `relayer add` and
//! `policy upgrade`.
//!
//! Each subcommand edits a draft of the next policy version, then proposes it or saves it to a
//! file. The coordinator's text is only a starting point: the draft names its hash, so nodes refuse
//! a draft that is built on anything but their own policy, unless their operator delivers it.

pub(in crate::verbs) mod acknowledgements;
pub(in crate::verbs) mod approver;
pub(in crate::verbs) mod asset;
mod change_bound;
mod coin;
mod editor;
pub(in crate::verbs) mod grants;
pub(in crate::verbs) mod import_abi;
pub(in crate::verbs) mod limit;
mod max_fee;
pub(in crate::verbs) mod node;
mod public_key;
mod quorums;
pub(in crate::verbs) mod service;
mod spending;
pub(in crate::verbs) mod unlisted;
pub(in crate::verbs) mod upgrade;
pub(in crate::verbs) mod vault;
pub(in crate::verbs) mod wallet;

use std::path::Path;

use quorate_client::Client;
use quorate_founding::sample;
use quorate_policy::{
    chain::implementation,
    compare::compare,
    document::{CURRENT_SCHEMA, Document, PolicyHash, Wallet},
    draft,
    governance::check_current_schema,
    id::WalletId,
    lint::budgets::lint_budgets,
};
use serde_json::json;

use self::editor::Editor;
use super::{active, changes, check, document_errors, founders, read, vaults, warnings};
use crate::{
    args::change::ChangeArgs,
    bounded,
    context::Context,
    disk,
    fail::{Exit, Fail},
    output::{Reply, shell_word},
    verbs::proposal,
};

/// A valid policy document that nobody has signed yet.
struct Draft {
    text: String,
    document: Document,
    /// The connection over which its predecessor was fetched, if it was.
    client: Option<Client>,
}

impl Draft {
    /// Reads the file of `--draft`, or drafts the successor of `--previous` or of the active
    /// policy, or else the first policy.
    async fn open(context: &Context, args: &ChangeArgs) -> Result<Self, Fail> {
        if args.draft.is_none() {
            args.signer.person()?;
        }
        let previous = args.previous.as_deref().map(read).transpose()?.map(|(bytes, _)| bytes);
        match (args.draft.as_deref().filter(|path| path.exists()), previous) {
            (Some(path), None) => Self::read(path),
            (Some(path), Some(previous)) => {
                let draft = Self::read(path)?;
                if draft.document.prev_hash() == Some(&PolicyHash::of(&previous)) {
                    return Ok(draft);
                }
                let message = format!("{} does not follow --previous", path.display());
                Err(Fail::new(Exit::Conflict, message).hint("pass a new file name to --draft"))
            }
            (None, Some(previous)) => Self::successor(&previous),
            (None, None) => Self::fetch(context).await,
        }
    }

    async fn fetch(context: &Context) -> Result<Self, Fail> {
        let client = context.connect("client").await?;
        let first = context.common.cluster.with_file_name("policy.toml");
        let draft = match active(&client).await {
            Ok(info) => Self::successor(&info.document)?,
            Err(fail) if fail.exit != Exit::Waiting => return Err(fail),
            Err(_) if first.exists() => {
                let note = format!("no policy is installed yet; starting from {}", first.display());
                context.output.note(&note);
                Self::read(&first)?
            }
            Err(_) => {
                let backends = founders::accepted(context)?.as_ref().map(founders::backends);
                Self::parse(sample::first_policy(client.cluster(), &backends.unwrap_or_default()))?
            }
        };
        Ok(Self { client: Some(client), ..draft })
    }

    fn successor(previous: &[u8]) -> Result<Self, Fail> {
        Self::parse(draft::successor(previous).map_err(Fail::invalid)?)
    }

    fn read(path: &Path) -> Result<Self, Fail> {
        let text = bounded::read_text(path, bounded::POLICY_FILE)?;
        let document = Document::parse(text.as_bytes()).map_err(|e| document_errors(path, &e))?;
        Ok(Self { text, document, client: None })
    }

    fn parse(text: String) -> Result<Self, Fail> {
        Self::parse_with_key_hint(
            text,
            "nothing was changed; first enrol another governor's key with `quorate approver add NAME FILE`, in the same version if you pass --draft FILE to both commands",
        )
    }

    /// Like [`Self::parse`], with the hint for a policy in which too few governors have a key that
    /// is not a passkey.
    fn parse_with_key_hint(text: String, key_hint: &str) -> Result<Self, Fail> {
        let document = Document::parse(text.as_bytes()).map_err(|error| {
            // The text is in no file, so line numbers would not help.
            let problems = error.problems.iter().map(|it| format!("{}: {}", it.path, it.message));
            let problems = Vec::from_iter(problems).join("; ");
            let lacks_keys = error.problems.iter().any(|it| it.message.contains("not a passkey"));
            let hint =
                if lacks_keys { key_hint } else { "nothing was changed; correct the arguments" };
            Fail::invalid(format_args!("the changed policy would be invalid: {problems}"))
                .hint(hint)
        })?;
        Ok(Self { text, document, client: None })
    }

    fn is_first(&self) -> bool {
        self.document.prev_hash().is_none()
    }

    /// Refuses an older schema. For edits that always loosen, and may write keys that it lacks.
    fn require_current_schema(&self) -> Result<(), Fail> {
        if self.document.schema() < CURRENT_SCHEMA {
            return Err(self.outdated());
        }
        Ok(())
    }

    fn outdated(&self) -> Fail {
        let schema = self.document.schema();
        let change = if self.is_first() { "a first policy" } else { "a loosening" };
        let message =
            format!("the policy has schema {schema}, and {change} needs schema {CURRENT_SCHEMA}");
        Fail::new(Exit::Conflict, message).hint(
            "run `quorate policy upgrade` first; pass --draft FILE to both commands to make one version of both changes",
        )
    }

    /// Returns a wallet that makes payments.
    fn wallet(&self, id: &WalletId) -> Result<&Wallet, Fail> {
        let wallets = self.document.wallets();
        let wallet = wallets.get(id).ok_or_else(|| {
            Fail::invalid(format_args!("the policy has no wallet {id}"))
                .hint(format_args!("its wallets are: {}", listed(wallets.keys())))
        })?;
        if !implementation(wallet.chain.family()).decodes_effects() {
            let message =
                format!("wallet {id} is opaque, so it has no assets, amounts or services");
            return Err(Fail::invalid(message).hint("change its rules with `quorate policy edit`"));
        }
        Ok(wallet)
    }

    /// Returns the draft with these edits, if it is still valid.
    fn edit(&self, edit: impl FnOnce(&mut Editor<'_>) -> Result<(), Fail>) -> Result<Self, Fail> {
        Self::parse(editor::apply(&self.text, Box::new(edit))?)
    }

    /// Saves `edited` to the file of `--draft`, or else shows, signs and proposes it.
    async fn finish(
        &self,
        context: &Context,
        args: &ChangeArgs,
        edited: Self,
        mut notes: Vec<String>,
    ) -> Result<Reply, Fail> {
        let name = args.draft.as_deref().unwrap_or_else(|| Path::new("draft"));
        check::cluster_of(context, &edited.document, name)?;
        let before = if self.is_first() { None } else { Some(&self.document) };
        check_current_schema(before, &edited.document).map_err(|_| self.outdated())?;

        // A new wallet or token falls under existing budgets, which may be unable to measure it.
        let known = lint_budgets(&self.document);
        let findings = lint_budgets(&edited.document).into_iter();
        notes.extend(findings.filter(|it| !known.contains(it)).map(|it| it.to_string()));

        let is_changed = edited.text != self.text;
        for note in &notes {
            context.output.must_see(&format!("note       {note}"));
        }

        let reply = match &args.draft {
            Some(path) => self.save(context, &edited, path).await?,
            None if is_changed => {
                let client = match &self.client {
                    Some(client) => client.clone(),
                    None => context.connect("client").await?,
                };
                proposal::propose(context, &client, &[edited.text.into_bytes()], &args.signer)
                    .await?
            }
            None => Reply::new("the policy already says this; nothing was proposed", json!({})),
        };
        Ok(reply.field("changed", is_changed.into()).field("notes", notes.into()))
    }

    /// Writes the file and shows what this edit changed in it. `proposal open` and `policy sign`
    /// compare the whole draft with its predecessor.
    async fn save(&self, context: &Context, edited: &Self, path: &Path) -> Result<Reply, Fail> {
        let comparison = compare(&self.document, &edited.document);
        let mut warnings = vaults::check(context, Some(&self.document), &edited.document).await?;
        warnings.extend(warnings::of(context, Some(&self.document), &edited.document).await);
        disk::replace(path, edited.text.as_bytes())?;
        let (version, file) = (edited.document.version(), shell_word(path));
        let mut human = format!(
            "{file} is a draft of version {version}; this command changed:\n  {}\n",
            changes::lines(&comparison).join("\n  ")
        );
        human.extend(warnings.iter().map(|warning| format!("warning    {warning}\n")));
        human.push_str(&format!(
            "nothing is proposed yet; make further changes, then:\n  quorate proposal open {file}"
        ));
        let json = json!({
            "file": path.to_string_lossy(), "version": version,
            "hash": PolicyHash::of(edited.text.as_bytes()).to_string(),
            "comparison": changes::object(&comparison), "warnings": warnings,
        });
        Ok(Reply::new(human, json))
    }
}

/// Joins names for a message, and shortens a long list.
fn listed<T: std::fmt::Display>(names: impl IntoIterator<Item = T>) -> String {
    const MAX_NAMES: usize = 12;
    let mut names = names.into_iter();
    let mut shown = Vec::from_iter(names.by_ref().take(MAX_NAMES).map(|name| name.to_string()));
    match names.count() {
        0 if shown.is_empty() => shown.push("none".to_owned()),
        0 => {}
        more => shown.push(format!("and {more} more")),
    }
    shown.join(", ")
}
