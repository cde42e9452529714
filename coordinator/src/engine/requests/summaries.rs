//! What the nodes read in a request: asked for when somebody looks at it or approves it, never for a payment that needs nobody.

use std::{
    collections::{BTreeMap, VecDeque},
    sync::{Arc, Mutex, MutexGuard, PoisonError},
    time::Duration,
};

use futures_util::future::join_all;
use quorate_policy::{
    approval::{Approval, Decision},
    document::PolicyHash,
    governance::Installed,
    reading::{Lines, Readings, SignedReading},
    statement::Statement,
    transaction,
};
use quorate_proto::{
    convert::wallet_keys::PackageKeys,
    v1::{self, Failure, FailureCode},
};
use serde_json::json;

use super::Requests;
use crate::{
    clock,
    error::{from_store, unknown},
    intake::Intake,
    links::Link,
    state::State,
    store::{RequestId, StoreError},
};

/// How long a person waits for a node that does not answer.
const PATIENCE: Duration = Duration::from_secs(2);
/// Of how many requests the readings are kept, at most 16 KiB from each node.
const KEPT: usize = 256;

/// A node's verified answer.
#[derive(Clone)]
struct Given {
    signed: SignedReading,
    /// A node that has started again may have been repaired, and is asked again.
    boot_id: [u8; 16],
    all_coordinators_read: bool,
}

/// One request under one policy: what is read here, and what the nodes have said.
struct Sheet {
    id: RequestId,
    policy: PolicyHash,
    lines: Lines,
    given: Mutex<BTreeMap<u16, Given>>,
}

impl Sheet {
    fn given(&self) -> MutexGuard<'_, BTreeMap<u16, Given>> {
        self.given.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Whether asking would bring the same again.
    fn has_answer(&self, link: &Link) -> bool {
        self.given().get(&link.index()).is_some_and(|given| {
            given.boot_id == *link.boot_id() && *given.signed.reading().policy() == self.policy
        })
    }
}

/// The latest sheets, oldest first. In memory only: nodes can always be asked again.
#[derive(Default)]
pub(super) struct Sheets(Mutex<VecDeque<Arc<Sheet>>>);

impl Sheets {
    fn of(&self, intake: &Intake, policy: &Installed) -> Result<Arc<Sheet>, Failure> {
        let lock = || self.0.lock().unwrap_or_else(PoisonError::into_inner);
        let is_it = |it: &&Arc<Sheet>| it.id == intake.id && it.policy == *policy.hash();
        if let Some(sheet) = lock().iter().find(is_it) {
            return Ok(Arc::clone(sheet));
        }
        let fresh = Arc::new(Sheet {
            id: intake.id,
            policy: *policy.hash(),
            lines: render(intake, policy)?,
            given: Mutex::default(),
        });
        let mut sheets = lock();
        // Somebody else may have rendered it meanwhile.
        if let Some(sheet) = sheets.iter().find(is_it) {
            return Ok(Arc::clone(sheet));
        }
        if sheets.len() >= KEPT {
            sheets.pop_front();
        }
        sheets.push_back(Arc::clone(&fresh));
        Ok(fresh)
    }
}

/// What this coordinator reads in a request.
///
/// # Errors
/// `DENIED` for a transaction that does not decode.
pub(super) fn render(intake: &Intake, policy: &Installed) -> Result<Lines, Failure> {
    let (intent, document) = (intake.signed.intent(), policy.document());
    let mut wallets = document.wallets().values();
    let wallet = wallets.find(|wallet| wallet.id.as_str() == intent.wallet);
    let wallet = wallet.ok_or_else(unknown)?;
    let keys = PackageKeys(&intake.key.package);
    let decoded = transaction::decode(wallet.chain, &intent.raw_tx, &keys, &wallet.path);
    let decoded = decoded.map_err(|refusal| {
        Failure::new(FailureCode::Denied, refusal.to_string())
            .hint("do not approve it; tell its initiator")
    })?;
    Ok(Lines::new(document, intent, &decoded))
}

/// Whether people may approve.
///
/// # Errors
/// `SECURITY_ABORT` with the nodes that read something else.
pub(super) fn check_agreement(readings: &Readings) -> Result<(), Failure> {
    let Some(objection) = readings.objection() else {
        return Ok(());
    };
    let failure = Failure::new(FailureCode::SecurityAbort, objection);
    Err(Failure {
        culprits: readings.differing().into_iter().map(u32::from).collect(),
        ..failure.hint("tell the operators; the request can still be rejected")
    })
}

impl Requests {
    /// What this coordinator and each node read in a request, under the policy of now.
    ///
    /// # Errors
    /// `UNKNOWN`; those of [`crate::intake::read`] for a request that this policy would not take in; `DENIED` if it does not decode.
    pub(crate) async fn readings(&self, id: RequestId) -> Result<Readings, Failure> {
        let (intake, policy) = self.reread(&*self.record(id).await?)?;
        self.gather_readings(&intake, &policy).await
    }

    /// The text that a person signs to vote on a request.
    ///
    /// # Errors
    /// Those of [`Self::readings`]; `CONFLICT` if it no longer waits; `NOT_AUTHORISED` for a credential that does not count;
    /// `SECURITY_ABORT` for an approval where a node reads something else.
    pub(crate) async fn vote_text(
        &self,
        id: RequestId,
        person: &str,
        credential: &str,
        decision: Decision,
    ) -> Result<String, Failure> {
        let record = self.record(id).await?;
        if record.state != State::Announced {
            let found = record.state;
            return Err(from_store(StoreError::WrongState { found }));
        }
        let (intake, policy) = self.reread(&record)?;
        // From here on both names are the policy's, and cannot add a line to the text.
        if policy.document().credential(person, credential).is_none() {
            let message = "the policy has no such person and credential, or it is suspended";
            let failure = Failure::new(FailureCode::NotAuthorised, message);
            return Err(failure.hint("name an enrolled credential"));
        }
        let readings = self.gather_readings(&intake, &policy).await?;
        if decision == Decision::Approve {
            check_agreement(&readings)?;
        }
        let common = self.governance.common(person, credential)?;
        let (hash, lines) = (*policy.hash().as_bytes(), readings.to_sign().to_vec());
        let vote = Approval::new(common, intake.signed.intent(), hash, decision, lines);
        Ok(String::from_utf8_lossy(&Statement::Approval(vote).render()).into_owned())
    }

    async fn gather_readings(
        &self,
        intake: &Intake,
        policy: &Installed,
    ) -> Result<Readings, Failure> {
        let sheet = self.sheets.of(intake, policy)?;
        let links = self.links.all();
        let unasked = links.iter().filter(|link| !sheet.has_answer(link));
        join_all(unasked.map(|link| self.hear(link, intake, &sheet))).await;
        let mut given: Vec<Given> = sheet.given().values().cloned().collect();
        // Draining and stopping a node that lies is the way out where too few others give readings to outvote it.
        given.retain(|given| {
            let node = given.signed.reading().node();
            !self.signing.is_drained(node) || self.links.get(node).is_some()
        });
        let all_are_known = given.len() == self.cluster.nodes.len()
            && given.iter().all(|given| given.all_coordinators_read);
        // Older builds refuse a policy that names assets or passkeys, so they count nothing under one.
        let headlines_count = all_are_known
            || !policy.document().assets().is_empty()
            || policy.document().needs_passkey_support();
        let signed: Vec<SignedReading> = given.into_iter().map(|given| given.signed).collect();
        Ok(Readings::compare(
            &self.cluster,
            sheet.policy,
            sheet.lines.clone(),
            &signed,
            |node| self.signing.is_drained(node),
            headlines_count,
        ))
    }

    /// Puts a node's reading on the sheet, with one alert if it differs.
    async fn hear(&self, link: &Link, intake: &Intake, sheet: &Sheet) {
        let Some(given) = self.ask_reading(link, intake).await else {
            return;
        };
        let signed = given.signed.clone();
        let before = sheet.given().insert(link.index(), given);
        let reading = signed.reading();
        let differs = *reading.policy() == sheet.policy && *reading.lines() != sheet.lines;
        if differs {
            self.signing.dissenters.insert(link);
        }
        if differs && before.is_none_or(|before| before.signed.reading() != reading) {
            self.alert_reading(sheet, &signed).await;
        }
    }

    async fn ask_reading(&self, link: &Link, intake: &Intake) -> Option<Given> {
        let call = v1::ReadingCall {
            signed_intent: intake.bytes.clone(),
            key: Some(self.signing.record_of(&intake.key)),
        };
        let answer = tokio::time::timeout(PATIENCE, self.readers.ask(link, call));
        let answer = answer.await.ok()??;
        let v1::SignedReading { text, signature } = answer.reading?;
        let (node, id) = (link.index(), intake.id);
        let signed =
            SignedReading::verify(&self.cluster, id.as_bytes(), text.as_bytes(), &signature);
        let Some(signed) = signed.filter(|signed| signed.reading().node() == node) else {
            tracing::warn!(node, request = %id, "a reading that does not verify was dropped");
            return None;
        };
        Some(Given {
            signed,
            boot_id: *link.boot_id(),
            all_coordinators_read: answer.all_coordinators_read,
        })
    }

    /// The trail keeps what the node has signed: everybody with the cluster file can check it later.
    async fn alert_reading(&self, sheet: &Sheet, signed: &SignedReading) {
        let (node, id) = (signed.reading().node(), sheet.id);
        tracing::error!(node, request = %id, "alert: a node reads something else in a request");
        let detail = json!({
            "node": node,
            "reading": signed.text(),
            "signature": hex::encode(signed.signature()),
            "expected": sheet.lines.all(),
        });
        let store = Arc::clone(&self.store);
        // A task of its own, because the caller may go away and the alert is raised once.
        let noting = self.tasks.spawn(async move {
            let noted = store.note("reading-differs", Some(id), detail, clock::now_ms());
            if let Err(error) = noted.await {
                tracing::error!(node, request = %id, %error, "an alert was not stored");
            }
        });
        let _logged = noting.await;
    }
}
