//! The part that chains with one signature for each transaction have in common.

use super::{declined, signing_key};
use crate::{
    Action, Batch, ChildKey, Committee, DerivationPath, Error, Item, Request, Scheme, Signed,
};

/// A child key that signs one item at a time.
#[derive(Clone, Debug)]
pub(super) struct Account {
    committee: Committee,
    name: String,
    scheme: Scheme,
    path: DerivationPath,
    pub(super) key: ChildKey,
    pub(super) context: Vec<u8>,
}

impl Account {
    pub(super) fn new(
        committee: &Committee,
        name: &str,
        scheme: Scheme,
        path: DerivationPath,
    ) -> Result<Self, Error> {
        let root = committee.key(name)?;
        Item::new(scheme, path.clone(), []).check(&root).map_err(Error::invalid)?;
        Ok(Self {
            committee: committee.clone(),
            name: name.to_owned(),
            scheme,
            key: root.derive(&path).map_err(Error::invalid)?,
            path,
            context: Vec::new(),
        })
    }

    pub(super) async fn sign(&self, preimage: Vec<u8>) -> Result<Signed, Error> {
        let item = Item::new(self.scheme, self.path.clone(), preimage);
        // Only a batch has a context, and only some hosts take batches.
        let action = if self.context.is_empty() {
            Action::Sign(item)
        } else {
            Action::SignBatch(Batch::new(vec![item], &*self.context).map_err(Error::not_sent)?)
        };
        self.committee.sign_one(&self.name, action).await
    }
}

/// Returns the preimage of a request with one item of `scheme`, and the key that would sign it.
pub(super) fn only_item(request: &Request, scheme: Scheme) -> Result<(&[u8], ChildKey), Error> {
    let root = signing_key(request)?;
    let [item] = request.items() else {
        return Err(declined("the request has several items; send one transaction at a time"));
    };
    if item.scheme != scheme {
        return Err(declined(format!(
            "the item's scheme is not {scheme:?}; use this chain's signer"
        )));
    }
    Ok((&item.preimage, root.derive(&item.path).map_err(Error::invalid)?))
}
