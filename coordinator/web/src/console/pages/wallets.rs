//! The page that lists the wallets, whether they are safe to fund, and the allowed recipients.

use std::{collections::BTreeSet, sync::Arc};

use askama::Template;
use quorate_coordinator_engine::clock;
use quorate_policy::{
    chain::{Asset, Chain},
    document::{Document, address_book::entry::Recipient},
    records::addresses::{EntryQuery, EntryState},
};
use quorate_proto::{
    v1,
    verdict::{BackupShortage, ReportedShares, Verdict},
};

use crate::console::{
    display::{self, Mark, Time, Tone},
    run_blocking,
    text::Text,
    visit::{Outcome, Visit},
};

/// Maximum entries of the address book listed. Its own page has all.
const LISTED: usize = 50;

#[derive(Template)]
#[template(path = "wallets.html")]
struct Page {
    t: Text,
    is_fit: bool,
    wallets: Vec<WalletRow>,
    recipients: Vec<RecipientRow>,
    omitted: usize,
}

struct WalletRow {
    info: v1::WalletInfo,
    state: Mark,
    /// The reason for which it is not safe to fund.
    risk: Option<String>,
}

struct RecipientRow {
    label: String,
    recipient: Recipient,
    /// The address list that has it; `None` for the policy's allow-list.
    list: Option<String>,
    assets: String,
    /// The end of its cool-off, while that lasts.
    usable: Option<Time>,
}

/// Returns the reason for which the CLI would withhold a wallet's addresses.
fn funding_risk(
    visit: &Visit,
    shares: &ReportedShares,
    threshold: u16,
    id: &str,
) -> Option<String> {
    let t = visit.guest.t;
    let wallet = display::wallet(visit.document(), id);
    if let Some(wallet) = wallet
        && let Some(key_threshold) = visit.calls.key_threshold(wallet)
        && shares.holders(&wallet.key_id) >= usize::from(threshold)
    {
        let BackupShortage { backed_up, needed } =
            shares.backup_shortage(&wallet.key_id, key_threshold, wallet.chain)?;
        return Some(t.fill("wallets.few_backups", &[&backed_up, &needed]));
    }
    Some(t.say("wallets.unconfirmed").to_owned())
}

fn asset_names(t: Text, document: &Document, chain: Chain, assets: &BTreeSet<Asset>) -> String {
    t.list(assets.iter().map(|asset| display::asset(document, chain, *asset)))
}

impl Page {
    /// Adds the policy's allow-list, then the newest entries of the address book.
    async fn add_recipients(&mut self, visit: &Visit) -> Result<(), v1::Failure> {
        let document = visit.document();
        let now_ms = clock::now_ms();
        for entry in document.addresses() {
            self.recipients.push(RecipientRow {
                label: entry.label.clone(),
                recipient: Recipient { chain: entry.chain, address: entry.to, tag: None },
                list: None,
                assets: asset_names(self.t, document, entry.chain, &entry.assets),
                usable: (entry.usable_after_ms > now_ms)
                    .then(|| Time::until(entry.usable_after_ms)),
            });
        }

        let states = vec![EntryState::Waiting, EntryState::Active];
        let query = EntryQuery { states, limit: LISTED, ..EntryQuery::default() };
        let book = visit.calls.address_entries(query).await?;
        self.omitted = book.total.saturating_sub(book.entries.len());
        for listed in book.entries {
            let entry = listed.entry;
            self.recipients.push(RecipientRow {
                assets: asset_names(self.t, document, entry.recipient.chain, &entry.assets),
                label: entry.label,
                recipient: entry.recipient,
                list: Some(listed.list.to_string()),
                usable: (listed.state == EntryState::Waiting)
                    .then(|| Time::until(listed.effective_ms)),
            });
        }
        Ok(())
    }
}

pub(in crate::console) async fn show(visit: Arc<Visit>) -> Outcome {
    let t = visit.guest.t;
    let mut assessment = visit.calls.fitness().await;
    assessment
        .reports
        .retain(|report| report.policy_hash[..] == visit.policy.hash().as_bytes()[..]);
    let threshold = visit.api().cluster_file().threshold;
    let shares = ReportedShares::new(&assessment.reports, threshold, None);

    let asking = Arc::clone(&visit);
    let wallets = run_blocking(move || asking.calls.wallets()).await??;
    let row = |info: v1::WalletInfo| {
        let risk = funding_risk(&visit, &shares, threshold, &info.id);
        let state = match risk {
            Some(_) => Tone::Bad.says(t.say("wallets.do_not_deposit")),
            None if info.ready => Tone::Good.says(t.say("wallets.ready")),
            None => Tone::Bad.says(t.say("wallets.not_ready")),
        };
        WalletRow { info, state, risk }
    };

    let mut page = Page {
        t,
        is_fit: assessment.verdict() == Verdict::Fit,
        wallets: wallets.into_iter().map(row).collect(),
        recipients: Vec::new(),
        omitted: 0,
    };
    page.add_recipients(&visit).await?;
    visit.show("wallets", t.say("wallets.title"), &page).await
}
