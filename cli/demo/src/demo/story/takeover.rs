//! Shows what an attacker who controls the coordinator can and cannot get from the nodes.

use std::{
    collections::BTreeMap,
    time::{Duration, Instant},
};

use ed25519_dalek::SigningKey;
use quorate_client::Prepared;
use quorate_policy::{
    intent::{Intent, SignedIntent},
    statement::SignedStatement,
};

use super::{APPROVAL_DELAY, EXCHANGE, SOL, Story, TIMEOUT};
use crate::{
    DemoError, Result,
    demo::{
        report::CHAIN,
        rogue::{Reaction, Rogue},
    },
};

/// The nodes that still run.
const NODES: [u32; 2] = [1, 2];

impl Story<'_> {
    /// Replaces the coordinator and sends requests directly to nodes 1 and 2.
    pub(super) async fn takeover(&mut self) -> Result<()> {
        self.report.heading("An attacker takes over the coordinator's host, certificate and key");
        let unapproved = self.prepare_sol("no-approvals", EXCHANGE, 3 * SOL / 2).await?.prepared;
        let approved = self.prepare_sol("approved", EXCHANGE, 3 * SOL / 2 + 7).await?.prepared;
        self.client.submit(&approved).await?;
        let review = self.client.review(approved.id()).await?;
        let approvals = self.two_approvals(&review)?;

        let address =
            self.cluster.made().cluster.coordinator.addr.parse().map_err(DemoError::failed)?;
        self.cluster.crash_coordinator()?;
        let id = &self.cluster.made().cluster.cluster_id;
        let rogue = Rogue::start(self.cluster.layout(), id, address).await?;
        rogue.connected(&NODES, TIMEOUT).await?;
        self.report.check_and_show(
            "take-over",
            true,
            "nodes 1 and 2 connected to the compromised coordinator",
        );

        let started = Instant::now();
        let changed = change_amount(&approved)?;
        let resigned = change_amount_and_sign(&approved, &self.initiator)?;
        let unapproved = Announced::by(&rogue, unapproved, &approvals).await?;
        let approved = Announced::by(&rogue, approved, &approvals).await?;
        let changed = Announced::by(&rogue, changed, &approvals).await?;
        let resigned = Announced::by(&rogue, resigned, &approvals).await?;
        // Wait out the delay, so that it is not the reason for the refusals.
        tokio::time::sleep(APPROVAL_DELAY.saturating_add(Duration::from_millis(500))).await;

        for (name, request, approvals, what) in [
            ("no-approvals", &unapproved, &[][..], "1.5 SOL requested without approvals"),
            (
                "byte-changed",
                &changed,
                &approvals[..],
                "one byte of the amount changed after two approvals",
            ),
            (
                "byte-changed-and-re-signed",
                &resigned,
                &approvals[..],
                "the same change, re-signed with the initiator's stolen key and a new idempotency key",
            ),
        ] {
            let reactions = request.ask_for_shares(&rogue, &self.hot_key.id, approvals).await?;
            let why =
                reactions.iter().map(|(node, reaction)| format!("node {node}: {}", reaction.why()));
            let why = why.collect::<Vec<_>>().join("; ");
            let raw = intent_of(&request.prepared)?.raw_tx;
            self.report.refused(name, CHAIN, &raw, &request.prepared, &why, started);
            self.report.check(
                name,
                reactions.values().all(Reaction::is_refusal),
                format!("{what}: {why}"),
            );
            self.report.summary(&format!("{what}: denied"));
        }

        let reactions = approved.ask_for_shares(&rogue, &self.hot_key.id, &approvals).await?;
        self.report.check(
            "same-question-unchanged",
            !reactions.values().any(Reaction::is_refusal),
            "control: for the unchanged, approved request both nodes return their signature share",
        );
        self.report.summary(
            "only for the unchanged, approved payment did the nodes return their signature shares",
        );

        rogue.stop().await;
        self.cluster.start_coordinator()?;
        self.cluster.start_node(3)?;
        self.cluster.connected(3).await?;
        self.report.check_and_show(
            "everybody-back",
            true,
            "the real coordinator and node 3 restarted from their stores",
        );
        Ok(())
    }
}

/// A request that the attacker has shown to the nodes, with their first-seen acknowledgements.
struct Announced {
    prepared: Prepared,
    acknowledgements: Vec<Vec<u8>>,
}

impl Announced {
    async fn by(rogue: &Rogue, prepared: Prepared, approvals: &[SignedStatement]) -> Result<Self> {
        let (acknowledgements, _refusals) = rogue.announce(&NODES, prepared.as_bytes()).await?;
        rogue.forward_approvals(&NODES, prepared.as_bytes(), approvals).await?;
        Ok(Self { prepared, acknowledgements })
    }

    async fn ask_for_shares(
        &self,
        rogue: &Rogue,
        key_id: &[u8; 32],
        approvals: &[SignedStatement],
    ) -> Result<BTreeMap<u32, Reaction>> {
        let first_epoch = 0;
        let intent = self.prepared.as_bytes();
        rogue.sign(&NODES, (key_id, first_epoch), intent, approvals, &self.acknowledgements).await
    }
}

fn intent_of(prepared: &Prepared) -> Result<Intent> {
    SignedIntent::decode(prepared.as_bytes())
        .map(|signed| signed.intent().clone())
        .map_err(DemoError::failed)
}

/// Flips one bit of the amount, which is the last eight bytes of a transfer, little-endian.
fn flip_amount(raw_tx: &mut [u8]) {
    if let Some([lowest, ..]) = raw_tx.last_chunk_mut::<8>() {
        *lowest ^= 1;
    }
}

/// Changes the amount inside the encoded request, and keeps the signature.
fn change_amount(prepared: &Prepared) -> Result<Prepared> {
    let raw_tx = intent_of(prepared)?.raw_tx;
    let mut bytes = prepared.as_bytes().to_vec();
    let start = bytes.windows(raw_tx.len()).position(|window| window == raw_tx);
    let encoded_tx = start.and_then(|start| bytes.get_mut(start..)?.get_mut(..raw_tx.len()));
    let missing = "the encoded intent does not contain its transaction";
    flip_amount(encoded_tx.ok_or_else(|| DemoError::failed(missing))?);
    Ok(Prepared::from_bytes(&bytes)?)
}

/// Changes the amount and signs the request again under a new idempotency key, so that missing
/// approvals are the only reason to refuse it.
fn change_amount_and_sign(prepared: &Prepared, key: &SigningKey) -> Result<Prepared> {
    let mut intent = intent_of(prepared)?;
    flip_amount(&mut intent.raw_tx);
    intent.idempotency_key.push_str("-again");
    let signed = SignedIntent::sign(intent, key).map_err(DemoError::failed)?;
    Ok(Prepared::from_bytes(&signed.encode())?)
}
