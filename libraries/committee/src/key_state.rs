//! The public state of a stored key, which a host keeps in memory.

use std::sync::Arc;

use quorate_core::id::KeyId;
use quorate_core::identity::IdentityPublic;
use quorate_core::party::{KeyOutline, PartyError, RecordStore as _, StoredKey};

use crate::store::HostStore;
use crate::{Error, Members, PublicKeyPackage, import};

pub(crate) struct KeyState {
    stored: Arc<StoredKey>,
    /// Whether all members or both dealers agreed on this key. A member can split a generation.
    pub(crate) is_confirmed: bool,
    pub(crate) is_imported: bool,
}

impl KeyState {
    pub(crate) async fn load(
        store: &mut HostStore,
        name: &str,
        stored: Arc<StoredKey>,
    ) -> Result<Self, PartyError> {
        let outline = stored.outline();
        let holds_active = outline.held.contains(&outline.sharing);
        // Every member signed a reshare's certificate, so a new member needs no further answer.
        let is_reshared = holds_active && outline.chain_length > 0;
        // Both dealers agreed on the key. If one withholds the certificate, a signature brings it.
        let is_joining = !holds_active && !outline.held.is_empty();
        let has_confirmation = has_confirmation(store, name, outline.key_id).await?;

        let is_imported = import::is_marked(store, name, &stored).await?;
        let is_confirmed = is_reshared || is_joining || has_confirmation;
        Ok(Self { stored, is_confirmed, is_imported })
    }

    pub(crate) fn outline(&self) -> &KeyOutline {
        self.stored.outline()
    }

    /// The first call decodes the key.
    pub(crate) fn public(&self) -> Result<&PublicKeyPackage, Error> {
        self.stored.public().map_err(Error::from_party)
    }

    pub(crate) fn has_members(&self, members: &Members) -> bool {
        self.outline().roster == members.roster.encode()
    }

    /// The key's members that `members` lists unchanged.
    pub(crate) fn remaining(&self, members: &Members) -> Result<Vec<IdentityPublic>, PartyError> {
        let holders = self.stored.roster()?.members();
        let remaining = holders.filter(|holder| members.get(holder.index.get()) == Some(holder));
        Ok(remaining.map(|member| member.identity).collect())
    }
}

/// Records that all members have this key.
pub(crate) async fn confirm(
    store: &mut HostStore,
    name: &str,
    id: KeyId,
) -> Result<(), PartyError> {
    if !has_confirmation(store, name, id).await? {
        store.put(&confirmation_record(name), id.as_bytes()).await?;
    }
    Ok(())
}

async fn has_confirmation(
    store: &mut HostStore,
    name: &str,
    id: KeyId,
) -> Result<bool, PartyError> {
    let confirmed = store.get(&confirmation_record(name)).await?;
    Ok(confirmed.is_some_and(|confirmed| *confirmed == id.as_bytes()))
}

fn confirmation_record(name: &str) -> String {
    format!("confirmed.{name}")
}
