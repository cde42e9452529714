//! Policy documents and restrictions: how they are kept, and taking in the next one.

use policy::cluster::ClusterFile;
use policy::document::restriction::Restriction;
use policy::document::{Document, PolicyHash};
use policy::governance::{self, SignedDocument};
use policy::records::{Moment, Record, RecordId};
use policy::statement::SignedStatement;
use proto::v1::{FailureCode, InstallPolicy, PolicyState};

use super::{Engine, authority};
use crate::codec::{Malformed, Reader, Writer};
use crate::failure::Refusal;
use crate::store::{Change, Table};

/// The most signatures under one document.
const MAX_SIGNATURES: usize = 64;

/// A row of the log of policies: the moment from which a document counts, and the document.
pub(super) fn encode(signed: &SignedDocument, at: Moment) -> Vec<u8> {
    let signatures = signed.signatures.iter().map(SignedStatement::encode);
    let signatures: Vec<Vec<u8>> = signatures.collect();
    Writer::new()
        .u64(at.wall_ms)
        .u64(at.witnessed_ms)
        .bytes(&signed.document)
        .list(&signatures)
        .finish()
}

/// Reads a row back.
pub(super) fn decode(bytes: &[u8]) -> Result<(SignedDocument, Moment), Malformed> {
    let mut reader = Reader::new("policy", bytes);
    let at = Moment {
        wall_ms: reader.u64()?,
        witnessed_ms: reader.u64()?,
    };
    let document = reader.bytes()?.to_vec();
    let signatures = reader
        .list()?
        .into_iter()
        .map(|bytes| SignedStatement::decode(bytes).map_err(|_| Malformed("policy")));
    let signatures = signatures.collect::<Result<_, _>>()?;
    reader.finish()?;
    let signed = SignedDocument {
        document,
        signatures,
    };
    Ok((signed, at))
}

pub(super) fn append(signed: &SignedDocument, at: Moment) -> Change {
    Change::Append {
        table: Table::Policies,
        key: PolicyHash::of(&signed.document).as_bytes().to_vec(),
        body: encode(signed, at),
    }
}

/// A new document must name keepers that are there.
fn check_keepers(document: &[u8], cluster: &ClusterFile) -> Result<(), Refusal> {
    let document = Document::parse(document).map_err(Refusal::malformed)?;
    governance::check_keepers(&document, cluster).map_err(|error| {
        let hint = "name nodes of the cluster file, at least as many as must sign";
        Refusal::new(FailureCode::Denied, error.to_string(), hint)
    })
}

impl Engine {
    pub(super) async fn install_policy(&self, call: InstallPolicy) -> Result<PolicyState, Refusal> {
        if call.signatures.len() > MAX_SIGNATURES {
            return Err(Refusal::malformed("too many signatures"));
        }
        let signatures = call
            .signatures
            .iter()
            .map(|bytes| SignedStatement::decode(bytes).map_err(Refusal::malformed));
        let signatures = signatures.collect::<Result<_, _>>()?;
        let signed = SignedDocument {
            document: call.document.into(),
            signatures,
        };
        if Restriction::is_one(&signed.document) {
            return self.restrict(&signed).await;
        }
        let hash = PolicyHash::of(&signed.document);
        // Orders and policies follow one another: each is on disk before the next is judged.
        let _turn = self.0.governance.lock().await;
        let (after, now, pending, record) = {
            let mut state = self.state();
            let now = self.now(&mut state)?;
            let book = state.policies.book();
            let mut holds = [book.in_force(&now.into()), book.pending(&now.into())].into_iter();
            if holds.any(|one| one.is_some_and(|one| *one.hash() == hash)) {
                return Ok(state.policies.policy_state(now));
            }
            let record = Record::Policy(signed);
            let after = state.policies.with(record.clone(), now)?;
            if let Record::Policy(signed) = &record {
                check_keepers(&signed.document, &self.0.who.cluster)?;
            }
            let row = authority::append(&record, now.into());
            (after, now, self.commit(&state, vec![row]), record)
        };
        pending.durable().await?;
        self.note_decision(&record, false);
        let answer = after.policy_state(now);
        let mut state = self.state();
        state.policies = after;
        super::keepers::follow(&mut state);
        drop(state);
        self.decisions_changed();
        tracing::info!(version = answer.version, hash = %hash, pending = answer.pending_version, "policy installed");
        Ok(answer)
    }

    async fn restrict(&self, signed: &SignedDocument) -> Result<PolicyState, Refusal> {
        let record = RecordId::of_text(&signed.document);
        let _turn = self.0.governance.lock().await;
        let (before, now) = {
            let mut state = self.state();
            let now = self.now(&mut state)?;
            (state.policies.clone(), now)
        };
        // Without the lock of the state: signing does not wait while a long list is read.
        let after = before.with_restriction(signed, now)?;
        let answer = after.policy_state(now);
        if before.book().follows(&record) {
            return Ok(answer);
        }
        let pending = self.commit(&self.state(), vec![append(signed, now.into())]);
        pending.durable().await?;
        self.note_decision(&Record::Policy(signed.clone()), false);
        self.state().policies = after;
        self.decisions_changed();
        tracing::warn!(%record, "restriction taken in");
        Ok(answer)
    }
}
