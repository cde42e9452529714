//! Lists the credentials that a pending version gives to a holder. They cannot be suspended before
//! that version is in force.

use quorate_client::Client;
use quorate_policy::document::Document;
use serde_json::{Value, json};

use super::{credentials_in, vetoes};
use crate::{
    args::PersonArgs,
    context::{ACTIVE_VERSION, Context},
    fail::{Exit, Fail},
    output::{Reply, printable},
};

/// Adds the list to the reply of a suspension, and sets [`Exit::CheckFailed`] unless the list is
/// known to be empty.
pub(super) async fn add(
    reply: Reply,
    context: &Context,
    client: &Client,
    holder: &str,
    signer: &PersonArgs,
) -> Reply {
    let (version, credentials) = match new_credentials(client, holder).await {
        Ok(Some(found)) => found,
        Ok(None) => return reply.field("pending", json!([])),
        Err(fail) => {
            let warning = format!(
                "WARNING: the check for new credentials in a pending version failed: {}\n\
                 run this command again",
                printable(&fail.message)
            );
            return reply.line(&warning).field("pending", Value::Null).exit(Exit::CheckFailed);
        }
    };

    // A suspended credential cannot sign a veto.
    let signer = (signer.person != holder).then_some(signer);
    let veto = vetoes::commands(context, Some(version), signer);
    let warning = format!(
        "WARNING: pending policy version {version} gives {holder} a credential that is not suspended: {}. It will work unless you veto that version:\n  {}",
        credentials.join(", "),
        veto.join("\n  ")
    );
    let pending = json!([{"version": version, "credentials": credentials, "veto": veto}]);
    reply.line(&warning).field("pending", pending).exit(Exit::CheckFailed)
}

/// Returns the pending version and the names of the holder's new keys in it, if there are any.
async fn new_credentials(
    client: &Client,
    holder: &str,
) -> Result<Option<(u64, Vec<String>)>, Fail> {
    let version = client.cluster_info().await?.policy.unwrap_or_default().pending_version;
    if version == 0 {
        return Ok(None);
    }
    let parse = |bytes: &[u8]| Document::parse(bytes).map_err(Fail::invalid);
    let active = client.policy(ACTIVE_VERSION).await?;
    let pending = client.policy(version).await?;
    let active = parse(&active.document)?;
    let pending = parse(&pending.document)?;

    // A key stays suspended under any name.
    let material = |document: &Document, name: &str| {
        document.suspendable(holder, name).map(|key| key.material())
    };
    let held = credentials_in(&active, holder);
    let held = Vec::from_iter(held.iter().filter_map(|name| material(&active, name)));
    let mut names = credentials_in(&pending, holder);
    names.retain(|name| material(&pending, name).is_some_and(|key| !held.contains(&key)));
    Ok((!names.is_empty()).then_some((version, names)))
}
