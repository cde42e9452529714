//! Warns the signer of a key's retirement. The signed text names no wallet and cannot change, so the
//! wallets come from the active policy.

use quorate_client::Client;
use quorate_policy::{document::Document, statement::Retirement};

use crate::{
    context::Context,
    offline::{COORDINATOR_TIMEOUT, Source},
    verbs::transfer::active_policy,
};

const UNKNOWN_WALLETS: &str = "cannot list the wallets that use this key, because no policy is available; check them with `quorate policy show`, or add --state FILE when you sign offline";

const FINAL: &str =
    "A retirement is final. Only rebuilding the whole key can move the funds that remain.";

/// Shows the wallets that keep the key from being retired, and that its retirement is final.
pub(super) async fn warn(context: &Context, client: &Client, retirement: &Retirement) {
    let warn = |text: &str| context.output.must_see(&format!("warning    {text}"));
    match policy(context, client).await {
        Some(policy) => wallet_lines(&policy, retirement).iter().for_each(|line| warn(line)),
        None => warn(UNKNOWN_WALLETS),
    }
    warn(FINAL);
}

/// Returns the active policy. A signer who has only another approver's statement needs no
/// coordinator, but may still reach one.
async fn policy(context: &Context, client: &Client) -> Option<Document> {
    let fetch = async {
        if matches!(context.source, Source::ClusterFile) {
            let client = context.dial("operator", COORDINATOR_TIMEOUT).await.ok()?;
            active_policy(&client).await.ok()
        } else {
            active_policy(client).await.ok()
        }
    };
    tokio::time::timeout(COORDINATOR_TIMEOUT, fetch).await.ok()?
}

fn wallet_lines(policy: &Document, retirement: &Retirement) -> Vec<String> {
    let wallets = policy.wallets().values().filter(|wallet| wallet.key_id == retirement.key.key);
    let mut lines = Vec::from_iter(wallets.map(|wallet| {
        format!(
            "wallet {} on {} uses this key, so the retirement will be refused; move its funds, remove it from the policy, and wait for the loosening delay of {}",
            wallet.id,
            wallet.chain,
            policy.authority().loosen.delay
        )
    }));
    if lines.is_empty() {
        lines.push(format!(
            "no wallet of policy version {} uses this key, but its addresses may still hold funds",
            policy.version()
        ));
    }
    lines
}
