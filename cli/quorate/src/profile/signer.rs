//! The signer that a profile has supplied.

use std::sync::Once;

use crate::{fail::Fail, output::Output};

#[derive(Debug)]
pub(crate) struct ProfileSigner {
    description: String,
    cluster_id: String,
    announced: Once,
}

impl ProfileSigner {
    pub(super) const fn new(description: String, cluster_id: String) -> Self {
        Self { description, cluster_id, announced: Once::new() }
    }

    /// Shows the signer, unless it has been shown.
    pub(crate) fn announce(&self, output: Output) {
        self.announced.call_once(|| output.must_see(&self.description));
    }

    /// Refuses a statement for any cluster but the profile's. A policy document or an order names
    /// its own cluster, whatever the cluster file says.
    pub(crate) fn check_cluster(&self, cluster_id: &str) -> Result<(), Fail> {
        if self.cluster_id == cluster_id {
            return Ok(());
        }
        Err(Fail::invalid(format_args!(
            "nothing was signed: this is for cluster {cluster_id}, but the profile is for {}",
            self.cluster_id
        ))
        .hint("select that cluster's profile with --profile"))
    }
}
