//! The description of a change that a person reads before signing it. It is computed on this
//! machine, from the bytes whose hash is signed and the predecessor that they name. The list of
//! cancelled changes, and the authors and times of freezes, are the coordinator's claims.

use std::path::Path;

use quorate_client::Client;
use quorate_policy::{
    compare::{Difference, compare, describe},
    document::{
        Document, PolicyHash,
        address_book::record::RecordKind,
        restriction::{self, Restriction},
    },
    governance::Change,
    id::{ClusterId, PolicyId},
    installed::senders::check_senders_kept,
    records::{RecordId, addresses::AddressRecord},
    statement::{MAX_LIFTED, NamedUnfreeze, PolicyConsent, Statement, StatementHeader},
    time::{Period, format_utc},
};
use serde_json::{Value, json};
use sha2::{Digest as _, Sha256};

use super::{
    PolicyFile, addition_summary, cancellations, changes, check, document_errors, lookalikes,
    restriction::RestrictionDocument, vaults, warnings,
};
use crate::{
    context::Context,
    fail::{Exit, Fail},
    output::{Reply, printable},
    verbs::waiting::Waiting,
};

const UNKNOWN_CANCELLATIONS: &str = "not checked; a new version replaces a pending version, ends other proposals, and voids the approvals of pending requests";

const UNVERIFIED_FREEZES: &str = "the names and times are the coordinator's claims; confirm each record with the person who froze";

const UNLISTED_ENTRIES: &str = "warning    the entries are not all shown; compare the digest with that of `quorate address import FILE --dry-run` on your own copy, or read them in the document or with `quorate proposal show`";

/// The thing that a consent names.
enum Subject {
    Document { policy_id: PolicyId, version: u64 },
    AddressRecord(Box<AddressRecord>),
    Unfreeze(Vec<RecordId>),
}

/// A change as it is shown to its signer.
pub(in crate::verbs) struct Review {
    pub(in crate::verbs) id: [u8; 32],
    pub(super) cluster: ClusterId,
    subject: Subject,
    /// Completes the sentence "You are about to sign".
    title: String,
    lines: Vec<String>,
    /// The required signers and the delay.
    terms: Option<String>,
    comparison: Option<Value>,
    pub(super) loosens: bool,
    /// `None` if the coordinator was not asked.
    cancels: Option<Vec<String>>,
    pub(super) warnings: Vec<String>,
    /// A check that failed, and without which the change must not be signed.
    obstacle: Option<String>,
}

/// The state of the cluster against which proposals are reviewed.
pub(in crate::verbs) struct Baseline {
    /// The policy in force; `None` before the first one.
    policy: Option<PolicyFile>,
    waiting: Waiting,
}

impl Baseline {
    pub(in crate::verbs) async fn fetch(client: &Client) -> Result<Self, Fail> {
        let policy = match PolicyFile::fetch(client).await {
            Ok(policy) => Some(policy),
            Err(fail) if fail.exit == Exit::Waiting => None,
            Err(fail) => return Err(fail),
        };
        Ok(Self { policy, waiting: Waiting::fetch(client).await? })
    }

    fn document(&self) -> Option<&Document> {
        self.policy.as_ref().map(|policy| &policy.document)
    }

    /// Returns whether a document succeeds the policy in force, or is a first one when none is.
    fn is_followed_by(&self, next: &Document) -> bool {
        match &self.policy {
            Some(policy) => policy.is_followed_by(next),
            None => next.prev_hash().is_none(),
        }
    }

    /// Lists what a version cancels; nothing unless it succeeds the policy in force.
    pub(super) fn cancelled_by(&self, next: &PolicyFile) -> Vec<String> {
        if !self.is_followed_by(&next.document) {
            return Vec::new();
        }
        cancellations::of(&self.waiting, self.document(), &next.document, &next.hash())
    }

    /// Reviews a policy version or an addition, and refuses one that cannot be installed now.
    /// `name` stands for the document in messages.
    pub(in crate::verbs) async fn review(
        &self,
        context: &Context,
        client: &Client,
        bytes: &[u8],
        name: &Path,
    ) -> Result<Review, Fail> {
        if RecordKind::of(bytes).is_some() {
            let record = AddressRecord::parse(bytes).map_err(Fail::invalid)?;
            let policy =
                self.policy.as_ref().ok_or_else(|| Fail::invalid("no policy is installed"))?;
            record
                .check(&policy.document, &policy.hash())
                .map_err(|error| Fail::new(Exit::Conflict, error))?;
            return Ok(Review::of_address_record(Some(client), record, self.document()).await);
        }

        let document = Document::parse(bytes).map_err(|error| document_errors(name, &error))?;
        let cluster = document.cluster_id();
        if cluster.as_str() != client.cluster_id() {
            let message =
                format!("{} is for cluster {cluster}, not {}", name.display(), client.cluster_id());
            return Err(Fail::invalid(message).hint("check --cluster"));
        }
        check::cluster_of(context, &document, name)?;

        let hash = PolicyHash::of(bytes);
        let pending = cancellations::other_pending(&self.waiting, &hash);
        if !self.is_followed_by(&document) {
            if let Some(pending) = pending {
                return Err(cancellations::blocked_by(pending));
            }
            let message = format!("{} does not follow the policy in force", name.display());
            return Err(Fail::new(Exit::Conflict, message)
                .hint("make the change in a new draft from `quorate policy edit`"));
        }

        let review =
            Review::of_version(context, hash, &document, self.document(), Some(&self.waiting))
                .await?;
        match pending {
            Some(pending) if review.loosens => Err(cancellations::blocked_by(pending)),
            _ => Ok(review),
        }
    }
}

impl Review {
    fn new(
        id: [u8; 32],
        cluster: ClusterId,
        subject: Subject,
        title: String,
        lines: Vec<String>,
    ) -> Self {
        Self {
            id,
            cluster,
            subject,
            title,
            lines,
            terms: None,
            comparison: None,
            loosens: false,
            cancels: Some(Vec::new()),
            warnings: Vec::new(),
            obstacle: None,
        }
    }

    /// Returns whether it removes recipients from an address list.
    pub(in crate::verbs) fn is_removal(&self) -> bool {
        matches!(&self.subject, Subject::AddressRecord(record) if matches!(**record, AddressRecord::Removal(_)))
    }

    /// Returns whether it is a stop, or a version that follows another and loosens nothing.
    pub(in crate::verbs) fn is_tightening(&self) -> bool {
        self.is_removal() || (self.comparison.is_some() && !self.loosens)
    }

    /// Reviews the changes against `previous`, or the whole document if there is none.
    pub(super) async fn of_version(
        context: &Context,
        hash: PolicyHash,
        document: &Document,
        previous: Option<&Document>,
        waiting: Option<&Waiting>,
    ) -> Result<Self, Fail> {
        match previous {
            Some(previous) => {
                document.check_schema_kept(previous).map_err(Fail::invalid)?;
                check_senders_kept(previous, document).map_err(Fail::invalid)?;
            }
            None => check::first_policy(context, document)?,
        }

        let policy_id = document.policy_id().clone();
        let version = document.version();
        let comparison = previous.map(|previous| compare(previous, document));
        let (what, lines) = match &comparison {
            Some(comparison) => ("changes", changes::lines(comparison)),
            None => {
                ("full content", describe(document).iter().map(Difference::to_string).collect())
            }
        };
        let title = format!("version {version} of policy {policy_id}. Its {what}:");
        let subject = Subject::Document { policy_id, version };
        let mut review =
            Self::new(*hash.as_bytes(), document.cluster_id().clone(), subject, title, lines);

        if let Some(comparison) = &comparison {
            let needs = changes::needs(comparison, document)?;
            // The changes are only as true as the predecessor, which the coordinator may have supplied.
            review.terms = document.prev_hash().map(|base| format!("{needs}\nfollows    {base}"));
            review.comparison = Some(changes::object(comparison));
            review.loosens = comparison.change == Change::Loosen;
        }
        review.cancels = match waiting {
            Some(waiting) => Some(cancellations::of(waiting, previous, document, &hash)),
            None if document.prev_hash().is_none() => Some(Vec::new()),
            None => None,
        };
        let doubts = vaults::check(context, previous, document).await?;
        review.warnings = doubts.warnings;
        review.obstacle = doubts.obstacle;
        review.warnings.extend(warnings::of(context, previous, document).await);
        Ok(review)
    }

    pub(super) fn of_restriction(text: &RestrictionDocument) -> Self {
        let Restriction { policy_id, cluster_id, measure, .. } = &text.restriction;
        let title = format!(
            "a restriction of policy {policy_id}. It takes effect immediately, and removing it needs the loosening quorum:"
        );
        let subject =
            Subject::Document { policy_id: policy_id.clone(), version: restriction::VERSION };
        let id = *PolicyHash::of(&text.bytes).as_bytes();
        Self::new(id, cluster_id.clone(), subject, title, vec![measure.to_string()])
    }

    /// Reviews an addition or a removal. `policy` is the policy that an addition names, if known.
    pub(super) async fn of_address_record(
        client: Option<&Client>,
        record: AddressRecord,
        policy: Option<&Document>,
    ) -> Self {
        let mut warnings = Vec::new();
        let mut terms = None;
        if let AddressRecord::Addition(addition) = &record {
            warnings = lookalikes::warnings(client, addition, policy).await;
            if let Some(policy) = policy
                && let Some(list) = policy.address_lists().get(&addition.header.list)
            {
                let wait = match list.delay {
                    Period::ZERO => "with the last signature".to_owned(),
                    delay => format!("{} after the last signature", delay.in_words()),
                };
                terms = Some(format!("must sign  {}\nin force   {wait}", policy.adders(list)));
            }
        }

        let id = *record.id().as_bytes();
        let cluster = record.header().cluster_id.clone();
        let title = format!("an address-book {}:", record.kind());
        let lines = record.describe();
        let subject = Subject::AddressRecord(Box::new(record));
        Self { terms, warnings, ..Self::new(id, cluster, subject, title, lines) }
    }

    /// Reviews the unfreeze of the standing freezes, whose sorted record ids must hash to `id`.
    pub(in crate::verbs) async fn of_unfreeze(client: &Client, id: &[u8]) -> Result<Self, Fail> {
        let mut standing = client.cluster_info().await?.freeze.unwrap_or_default().standing;
        standing.sort_by(|a, b| a.record.cmp(&b.record));
        let records = standing.iter().filter_map(|freeze| freeze.record.as_ref().try_into().ok());
        let records: Vec<[u8; 32]> = records.collect();
        let digest: [u8; 32] = Sha256::digest(records.concat()).into();
        if digest != id || records.len() != standing.len() {
            let fail = Fail::new(Exit::Conflict, "the standing freezes have changed");
            return Err(fail.hint("`quorate proposal list` shows the current unfreeze"));
        }
        if !(1..=MAX_LIFTED).contains(&records.len()) {
            let message = format!("this command lifts 1 to {MAX_LIFTED} freezes");
            return Err(Fail::invalid(message).hint("use `quorate unfreeze`"));
        }

        let lines = standing.iter().map(|freeze| {
            let record = hex::encode(&freeze.record);
            let since = format_utc(freeze.since_ms);
            format!("lift the freeze by {} of {since}, record {record}", printable(&freeze.by))
        });
        let subject = Subject::Unfreeze(records.into_iter().map(RecordId::from_bytes).collect());
        let title = "an unfreeze, after which signing resumes:".to_owned();
        let cluster = client.cluster().cluster_id.clone();
        let review = Self::new(digest, cluster, subject, title, lines.collect());
        Ok(Self { warnings: vec![UNVERIFIED_FREEZES.to_owned()], ..review })
    }

    /// Returns whether the coordinator collects signatures for this kind of document.
    pub(super) fn is_proposable(&self) -> bool {
        match &self.subject {
            Subject::Document { version, .. } => *version != restriction::VERSION,
            Subject::AddressRecord(record) => matches!(**record, AddressRecord::Addition(_)),
            Subject::Unfreeze(_) => false,
        }
    }

    fn footer(&self) -> Vec<String> {
        let unknown = [UNKNOWN_CANCELLATIONS.to_owned()];
        let cancels = self.cancels.as_deref().unwrap_or(&unknown);
        let mut lines = Vec::from_iter(self.terms.clone());
        lines.push(format!("hash       {}", hex::encode(self.id)));
        // These come last, so that a long document does not scroll them away.
        lines.extend(cancels.iter().map(|line| format!("cancels    {line}")));
        lines.extend(self.warnings.iter().map(|line| format!("warning    {line}")));
        lines
    }

    /// Returns the lines of a large addition, with a summary in place of its entries.
    fn summarised(&self) -> Option<Vec<String>> {
        let Subject::AddressRecord(record) = &self.subject else {
            return None;
        };
        let AddressRecord::Addition(addition) = &**record else {
            return None;
        };
        let summary = addition_summary::of(addition)?;
        // The entries come last, one line each.
        let others = self.lines.len().saturating_sub(addition.entries.len());
        Some(self.lines.iter().take(others).cloned().chain(summary).collect())
    }

    /// Shows the change to somebody who is about to sign it, or refuses it.
    pub(in crate::verbs) fn show(&self, context: &Context) -> Result<(), Fail> {
        if let Some(obstacle) = &self.obstacle {
            return Err(Fail::new(Exit::Unavailable, obstacle).hint(
                "nothing was signed; start the coordinator and the nodes, and sign again. If they are running, suspect the coordinator",
            ));
        }

        context.output.must_see(&format!("You are about to sign {}", self.title));
        let mut footer = self.footer();
        if let Some(summary) = self.summarised() {
            context.output.must_read(&summary);
            footer.push(UNLISTED_ENTRIES.to_owned());
        } else {
            context.output.must_read(&self.lines);
        }
        context.output.must_see(&footer.join("\n"));
        Ok(())
    }

    /// Formats the whole change for a reply.
    pub(in crate::verbs) fn text(&self) -> String {
        format!(
            "This is {}\n  {}\n{}\n",
            self.title,
            self.lines.join("\n  "),
            self.footer().join("\n")
        )
    }

    /// The JSON fields `comparison`, `warnings` and `cancels`.
    pub(in crate::verbs) fn fields(&self) -> [(&'static str, Value); 3] {
        [
            ("comparison", json!(self.comparison)),
            ("warnings", json!(self.warnings)),
            ("cancels", json!(self.cancels)),
        ]
    }

    /// Adds [`Self::fields`] to a reply.
    pub(in crate::verbs) fn add_to(&self, reply: Reply) -> Reply {
        self.fields().into_iter().fold(reply, |reply, (name, value)| reply.field(name, value))
    }

    /// Builds the statement that consents to this change.
    pub(in crate::verbs) fn consent(&self, common: StatementHeader) -> Statement {
        match &self.subject {
            Subject::Document { policy_id, version } => Statement::Policy(PolicyConsent {
                common,
                policy_id: policy_id.to_string(),
                version: *version,
                policy: self.id,
            }),
            Subject::AddressRecord(record) => Statement::Policy(record.consent(common)),
            Subject::Unfreeze(freezes) => {
                Statement::Lift(NamedUnfreeze { common, freezes: freezes.clone() })
            }
        }
    }

    /// Checks that a statement which was written earlier consents to this change.
    pub(in crate::verbs) fn check(&self, statement: &Statement) -> Result<(), Fail> {
        if self.consent(statement.common().clone()) == *statement {
            return Ok(());
        }
        Err(Fail::invalid("the signed body is not for this document"))
    }
}
