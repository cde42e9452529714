//! Restrictions: denials, limits, delays and block lists that apply in addition to the policy. See
//! [`quorate_policy::document::restriction`].

use std::collections::BTreeMap;

use quorate_policy::{
    document::{MAX_GUARDIANS, restriction::Restriction},
    id::MachineId,
    records::{RESTRICTION_QUOTA, RecordId, RestrictionStorage},
    statement::SignedStatement,
};
use quorate_proto::v1;

use crate::{admin::encode, connect::Client, error::Error, stops::confirm_document};

/// An upper bound on a valid list. It allows for restrictions that former guardians left behind.
const MAX_RESTRICTIONS: usize = RESTRICTION_QUOTA.restrictions * MAX_GUARDIANS * 8;

/// A restriction that the coordinator reports as active.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Listed {
    /// The parsed restriction. Its record id is the hash of the document, computed locally.
    pub restriction: Restriction,
    /// The exact document, which can be signed and submitted again.
    pub document: Vec<u8>,
    /// The guardian that signed it; `None` if approvers did.
    pub guardian: Option<MachineId>,
    /// The time it took effect at the coordinator, in Unix milliseconds.
    pub since_ms: u64,
    /// The amount of its signer's quota that it uses.
    pub takes: RestrictionStorage,
}

impl TryFrom<v1::RestrictionInfo> for Listed {
    type Error = Error;

    fn try_from(wire: v1::RestrictionInfo) -> Result<Self, Error> {
        let restriction = Restriction::parse(&wire.document)
            .map_err(|_| Error::wrong_answer("invalid restriction document"))?;
        let guardian = (!wire.guardian.is_empty()).then(|| MachineId::parse(&wire.guardian));
        let guardian = guardian.transpose();
        Ok(Self {
            takes: RestrictionStorage::of(&restriction, wire.document.len()),
            restriction,
            document: wire.document.to_vec(),
            guardian: guardian.map_err(|_| Error::wrong_answer("invalid guardian id"))?,
            since_ms: wire.since_ms,
        })
    }
}

impl Client {
    /// Submits a restriction signed by a guardian or by the `tighten` quorum. It takes effect
    /// immediately. A client certificate is sufficient, and the call is idempotent.
    ///
    /// # Errors
    /// The document or a signature is invalid, the signer's quota is used up, or the coordinator is
    /// unavailable. As for a [freeze](Self::freeze), [`Error::Retry`] if the nodes do not confirm it.
    pub async fn restrict(
        &self,
        document: &[u8],
        statements: &[SignedStatement],
    ) -> Result<v1::RestrictionAdded, Error> {
        let signed = v1::InstallPolicy {
            document: document.to_vec().into(),
            signatures: encode(statements),
        };
        let answer =
            self.call_restrictions(|mut api| async move { api.add_restriction(signed).await });
        let mut added = answer.await?;
        confirm_document(self, RecordId::of_text(document), &mut added.nodes).await?;
        Ok(added)
    }

    /// Lists the active restrictions, oldest first.
    ///
    /// # Errors
    /// The coordinator is unavailable, or its response is invalid.
    pub async fn restrictions(&self) -> Result<Vec<Listed>, Error> {
        if let Some(saved) = self.saved() {
            return saved.restrictions.iter().cloned().map(Listed::try_from).collect();
        }

        let mut all: BTreeMap<RecordId, Listed> = BTreeMap::new();
        loop {
            let have = all.keys().map(|record| record.as_bytes().to_vec().into());
            let query = v1::RecordsQuery { have: have.collect() };
            let page = self
                .call_restrictions(|mut api| async move { api.list_restrictions(query).await })
                .await?;

            if page.restrictions.is_empty() {
                let mut all: Vec<Listed> = all.into_values().collect();
                all.sort_by_key(|one| one.since_ms);
                return Ok(all);
            }

            for one in page.restrictions {
                let one = Listed::try_from(one)?;
                if all.insert(one.restriction.record, one).is_some() || all.len() > MAX_RESTRICTIONS
                {
                    return Err(Error::wrong_answer(
                        "the restriction list has duplicates or is too long",
                    ));
                }
            }
        }
    }
}
