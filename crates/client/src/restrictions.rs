//! Denies, limits, delays and block lists that hold beside the policy; see [`quorate_policy::document::restriction`].

use std::collections::BTreeMap;

use quorate_policy::{
    document::{MAX_GUARDIANS, restriction::Restriction},
    id::MachineId,
    records::{ROOM, RecordId, Room},
    statement::SignedStatement,
};
use quorate_proto::v1;

use crate::{admin::encode, connect::Client, error::Error};

/// More restrictions than this are no honest list: guardians that have gone may have left theirs.
const MOST: usize = ROOM.restrictions * MAX_GUARDIANS * 8;

/// A restriction that the coordinator says is in force.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Listed {
    /// What it says. Its record is the hash of that, computed on this side.
    pub restriction: Restriction,
    /// Its exact text, which can be signed and handed in again.
    pub document: Vec<u8>,
    /// The guardian that signed it; `None` where people did.
    pub guardian: Option<MachineId>,
    /// Since when it counts at the coordinator, in Unix milliseconds.
    pub since_ms: u64,
    /// What it takes of its signer's room.
    pub takes: Room,
}

impl TryFrom<v1::RestrictionInfo> for Listed {
    type Error = Error;

    fn try_from(wire: v1::RestrictionInfo) -> Result<Self, Error> {
        let restriction = Restriction::parse(&wire.document)
            .map_err(|_| Error::wrong_answer("a restriction that does not read"))?;
        let guardian = (!wire.guardian.is_empty()).then(|| MachineId::parse(&wire.guardian));
        let guardian = guardian.transpose();
        Ok(Self {
            takes: Room::of(&restriction, wire.document.len()),
            restriction,
            document: wire.document.to_vec(),
            guardian: guardian.map_err(|_| Error::wrong_answer("a guardian without a name"))?,
            since_ms: wire.since_ms,
        })
    }
}

impl Client {
    /// Hands in the text of a restriction with the consent of a guardian, or those of the people of `tighten`. It holds at once. A client's
    /// certificate is enough, and sending the same again is no error.
    ///
    /// # Errors
    /// The text or a signature is refused, its signer has no room, or the coordinator is not there.
    pub async fn restrict(
        &self,
        document: &[u8],
        statements: &[SignedStatement],
    ) -> Result<v1::RestrictionAdded, Error> {
        let signed = v1::InstallPolicy {
            document: document.to_vec().into(),
            signatures: encode(statements),
        };
        self.call_restrictions(|mut api| async move { api.add_restriction(signed).await }).await
    }

    /// The restrictions in force, oldest first.
    ///
    /// # Errors
    /// The coordinator is not there, or its answer is none.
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
                if all.insert(one.restriction.record, one).is_some() || all.len() > MOST {
                    return Err(Error::wrong_answer("a list of restrictions without an end"));
                }
            }
        }
    }
}
