//! The document that edits take and return.

use quorate_policy::{
    chain::implementation,
    document::{CURRENT_SCHEMA, Document, DocumentError, PolicyHash, Wallet},
    governance::check_current_schema,
    id::WalletId,
    lint::budgets::{BudgetFinding, budget_findings},
};

use crate::{
    Cause, Caution, EditError,
    editor::{self, Editor},
    listed,
    render::NewTable,
};

/// A valid policy document that nobody has signed yet.
#[derive(Clone, Debug)]
pub struct Draft {
    pub(crate) text: String,
    pub(crate) document: Document,
    /// Notes for the author about the edits so far, one sentence each.
    pub notes: Vec<String>,
    /// Further notes, from the edits that the console offers too.
    pub cautions: Vec<Caution>,
}

impl Draft {
    /// Starts from a text as it is.
    ///
    /// # Errors
    /// The text is not a valid policy.
    pub fn parse(text: String) -> Result<Self, DocumentError> {
        let document = Document::parse(text.as_bytes())?;
        Ok(Self { text, document, notes: Vec::new(), cautions: Vec::new() })
    }

    /// Starts the version that follows a policy.
    ///
    /// # Errors
    /// The policy is invalid, or its layout cannot be edited.
    pub fn successor(previous: &[u8]) -> Result<Self, EditError> {
        let text = quorate_policy::draft::successor(previous).map_err(EditError::invalid)?;
        Ok(Self::parse(text)?)
    }

    /// Returns the exact text to sign.
    #[must_use]
    pub fn text(&self) -> &str {
        &self.text
    }

    /// Returns the parsed text.
    #[must_use]
    pub const fn document(&self) -> &Document {
        &self.document
    }

    /// Returns whether this is a cluster's first policy.
    #[must_use]
    pub fn is_first(&self) -> bool {
        self.document.prev_hash().is_none()
    }

    /// Returns a wallet that makes payments.
    ///
    /// # Errors
    /// The wallet is unknown or opaque.
    pub fn wallet(&self, id: &WalletId) -> Result<&Wallet, EditError> {
        let wallets = self.document.wallets();
        let Some(wallet) = wallets.get(id) else {
            return Err(EditError::invalid(format_args!("the policy has no wallet {id}"))
                .hint(format_args!("its wallets are: {}", listed(wallets.keys()))));
        };
        if !implementation(wallet.chain.family()).decodes_effects() {
            let message =
                format!("wallet {id} is opaque, so it has no assets, amounts or services");
            return Err(
                EditError::invalid(message).hint("change its rules with `quorate policy edit`")
            );
        }
        Ok(wallet)
    }

    /// Checks that this draft's schema allows the edits that made it from `original`.
    ///
    /// # Errors
    /// It is a first policy or a loosening, and has an older schema.
    pub fn check_schema(&self, original: &Self) -> Result<(), EditError> {
        let before = if original.is_first() { None } else { Some(&original.document) };
        check_current_schema(before, &self.document).map_err(|_| original.outdated())
    }

    /// Returns the warnings that the edits since `original` have caused. A new wallet or token
    /// falls under existing budgets, which may be unable to measure it.
    #[must_use]
    pub fn warnings(&self, original: &Self) -> Vec<BudgetFinding> {
        let known = budget_findings(&original.document);
        let mut findings = budget_findings(&self.document);
        findings.retain(|finding| !known.contains(finding));
        findings
    }

    /// Refuses an older schema. For edits that always loosen, and may write keys that it lacks.
    pub(crate) fn require_current_schema(&self) -> Result<(), EditError> {
        if self.document.schema() < CURRENT_SCHEMA {
            return Err(self.outdated());
        }
        Ok(())
    }

    fn outdated(&self) -> EditError {
        let schema = self.document.schema();
        let change = if self.is_first() { "a first policy" } else { "a loosening" };
        let message =
            format!("the policy has schema {schema}, and {change} needs schema {CURRENT_SCHEMA}");
        EditError::conflict(message).because(Cause::OldSchema).hint(
            "run `quorate policy upgrade` first; pass --draft FILE to both commands to make one version of both changes",
        )
    }

    /// Returns the draft with these edits, if it is still valid.
    pub(crate) fn edit(
        &self,
        edit: impl FnOnce(&mut Editor<'_>) -> Result<(), EditError>,
    ) -> Result<Self, EditError> {
        let text = editor::apply(&self.text, Box::new(edit))?;
        Ok(Self {
            notes: self.notes.clone(),
            cautions: self.cautions.clone(),
            ..Self::parse(text)?
        })
    }

    /// Returns the draft with these tables at the end of a top-level array.
    pub(crate) fn append(&self, array: &str, tables: &[NewTable]) -> Result<Self, EditError> {
        if tables.is_empty() {
            return Ok(self.clone());
        }
        self.edit(|editor| editor.add_tables(editor.root(), array, tables))
    }
}

/// Checks that nodes would accept a draft that was edited by hand as the version after `previous`.
/// `name` stands for the draft in the message.
///
/// # Errors
/// The draft has another predecessor, version, policy id or cluster id.
pub fn check_successor(
    name: &str,
    draft: &Document,
    previous: &Document,
    previous_hash: &PolicyHash,
) -> Result<(), EditError> {
    let version = previous.version().saturating_add(1);
    let wanted = if draft.prev_hash() != Some(previous_hash) {
        format!("prev_hash = \"{previous_hash}\"")
    } else if draft.version() != version {
        format!("version = {version}")
    } else if draft.policy_id() != previous.policy_id() {
        format!("policy_id = \"{}\"", previous.policy_id())
    } else if draft.cluster_id() != previous.cluster_id() {
        format!("cluster_id = \"{}\"", previous.cluster_id())
    } else {
        return Ok(());
    };

    let message =
        format!("{name} does not follow version {}: it needs {wanted}", previous.version());
    Err(EditError::conflict(message)
        .hint("the file is unchanged; pass a new file name, and make your changes there"))
}
