//! Everyday changes: `quorate approver`, `wallet`, `asset`, `limit`, `relayer add` and
//! `policy upgrade`.
//!
//! Each subcommand applies an edit of `quorate-policy-editors` to a draft of the next policy version,
//! then proposes it or saves it to a file. The coordinator's text is only a starting point: the draft
//! names its hash, so nodes refuse a draft that is built on anything but their own policy, unless
//! their operator delivers it.

pub(in crate::verbs) mod acknowledgements;
pub(in crate::verbs) mod amounts;
pub(in crate::verbs) mod approver;
pub(in crate::verbs) mod hours;
pub(in crate::verbs) mod import_abi;
pub(in crate::verbs) mod node;
pub(in crate::verbs) mod service;
pub(in crate::verbs) mod unlisted;
pub(in crate::verbs) mod upgrade;
pub(in crate::verbs) mod vault;
pub(in crate::verbs) mod wallet;

use std::path::Path;

use quorate_client::Client;
use quorate_founding::sample;
use quorate_policy::{compare::compare, document::PolicyHash};
use quorate_policy_editors::{Draft, EditError, ErrorKind};
use serde_json::json;

use super::{PolicyFile, active, changes, check, document_errors, founders, vaults, warnings};
use crate::{
    args::change::ChangeArgs,
    bounded,
    context::Context,
    disk,
    fail::{Exit, Fail},
    output::{Reply, shell_word},
    verbs::proposal,
};

impl From<EditError> for Fail {
    fn from(EditError { kind, message, hint, .. }: EditError) -> Self {
        let exit = match kind {
            ErrorKind::Invalid => Exit::Invalid,
            ErrorKind::Usage => Exit::Usage,
            ErrorKind::Conflict => Exit::Conflict,
            ErrorKind::Layout | ErrorKind::MissingMainAddress(_) => Exit::Failed,
        };
        Self { exit, message, hint }
    }
}

/// One subcommand's change of the policy.
struct Change {
    /// The draft before the subcommand's edit.
    draft: Draft,
    /// The connection over which its predecessor was fetched, if it was.
    client: Option<Client>,
}

impl Change {
    /// Reads the file of `--draft`, or drafts the successor of `--previous` or of the active
    /// policy, or else the first policy.
    async fn open(context: &Context, args: &ChangeArgs) -> Result<Self, Fail> {
        // A proposal needs a signer, so fail early without one.
        if args.draft.is_none() {
            args.signer.person()?;
        }
        let previous = args.previous.as_deref().map(PolicyFile::read).transpose()?;

        let draft = match (&args.draft, previous) {
            (Some(path), previous) if path.exists() => {
                let draft = read_draft(path)?;
                if let Some(previous) = previous
                    && !previous.is_followed_by(draft.document())
                {
                    let message = format!("{} does not follow --previous", path.display());
                    return Err(
                        Fail::new(Exit::Conflict, message).hint("pass a new file name to --draft")
                    );
                }
                draft
            }
            (_, Some(previous)) => Draft::successor(&previous.bytes)?,
            (_, None) => return Self::fetch(context).await,
        };
        Ok(Self { draft, client: None })
    }

    async fn fetch(context: &Context) -> Result<Self, Fail> {
        let client = context.connect("client").await?;
        let draft = match active(&client).await {
            Ok(info) => Draft::successor(&info.document)?,
            Err(fail) if fail.exit == Exit::Waiting => first_policy(context, &client)?,
            Err(fail) => return Err(fail),
        };
        Ok(Self { draft, client: Some(client) })
    }

    /// Saves `edited` to the file of `--draft`, or else shows, signs and proposes it.
    async fn finish(
        &self,
        context: &Context,
        args: &ChangeArgs,
        edited: Draft,
    ) -> Result<Reply, Fail> {
        let name = args.draft.as_deref().unwrap_or_else(|| Path::new("draft"));
        check::cluster_of(context, edited.document(), name)?;
        edited.check_schema(&self.draft)?;

        let mut notes = edited.notes.clone();
        notes.extend(edited.cautions.iter().map(ToString::to_string));
        notes.extend(edited.warnings(&self.draft).iter().map(|finding| finding.advice.to_string()));
        for note in &notes {
            context.output.must_see(&format!("note       {note}"));
        }

        let is_changed = edited.text() != self.draft.text();
        let reply = match &args.draft {
            Some(path) => self.save(context, &edited, path).await?,
            None if is_changed => {
                let client = match &self.client {
                    Some(client) => client.clone(),
                    None => context.connect("client").await?,
                };
                proposal::propose(context, &client, &[edited.text().into()], &args.signer).await?
            }
            None => Reply::new("the policy already says this; nothing was proposed", json!({})),
        };
        Ok(reply.field("changed", is_changed.into()).field("notes", notes.into()))
    }

    /// Writes the file and shows what this edit changed in it. `proposal open` and `policy sign`
    /// compare the whole draft with its predecessor.
    async fn save(&self, context: &Context, edited: &Draft, path: &Path) -> Result<Reply, Fail> {
        let old = self.draft.document();
        let new = edited.document();
        let mut warnings = vaults::check(context, Some(old), new).await?.warnings;
        warnings.extend(warnings::of(context, Some(old), new).await);
        disk::replace(path, edited.text().as_bytes())?;

        let comparison = compare(old, new);
        let file = shell_word(path);
        let mut human = format!(
            "{file} is a draft of version {}; this command changed:\n  {}\n",
            new.version(),
            changes::lines(&comparison).join("\n  ")
        );
        human.extend(warnings.iter().map(|warning| format!("warning    {warning}\n")));
        human.push_str(&format!(
            "nothing is proposed yet; make further changes, then:\n  quorate proposal open {file}"
        ));

        let json = json!({
            "file": path.to_string_lossy(), "version": new.version(),
            "hash": PolicyHash::of(edited.text().as_bytes()).to_string(),
            "comparison": changes::object(&comparison), "warnings": warnings,
        });
        Ok(Reply::new(human, json))
    }
}

fn read_draft(path: &Path) -> Result<Draft, Fail> {
    let text = bounded::read_text(path, bounded::POLICY_FILE)?;
    Draft::parse(text).map_err(|error| document_errors(path, &error))
}

/// Reads the `policy.toml` beside the cluster file, or else drafts a policy with the founders.
fn first_policy(context: &Context, client: &Client) -> Result<Draft, Fail> {
    let path = context.common.cluster.with_file_name("policy.toml");
    if path.exists() {
        let note = format!("no policy is installed yet; starting from {}", path.display());
        context.output.note(&note);
        return read_draft(&path);
    }

    let backends = founders::accepted(context)?.as_ref().map(founders::backends);
    let text = sample::first_policy(client.cluster(), &backends.unwrap_or_default());
    Ok(Draft::parse(text).map_err(EditError::from)?)
}
