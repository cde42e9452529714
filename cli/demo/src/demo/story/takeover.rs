//! Shows what an attacker who controls the coordinator can and cannot get from the nodes.

use std::time::{Duration, Instant};

use ed25519_dalek::SigningKey;
use quorate_client::Prepared;
use quorate_policy::intent::{Intent, SignedIntent};

use super::{APPROVAL_DELAY, EXCHANGE, SOL, Story, TIMEOUT};
use crate::{
    demo::{
        report::CHAIN,
        rogue::{Reaction, Rogue},
    },
    fail::Fail,
};

impl Story<'_> {
    /// Replaces the coordinator and sends requests directly to nodes 1 and 2.
    pub(super) async fn hostile(&mut self) -> Result<(), Fail> {
        self.report.heading("An attacker takes over the coordinator's host, certificate and key");
        let (_, plain) = self.order("no-approvals", EXCHANGE, 3 * SOL / 2).await?;
        let (raw, approved) = self.order("approved", EXCHANGE, 3 * SOL / 2 + 7).await?;
        self.client.submit(&approved).await?;
        let review = self.client.review(approved.id()).await?;
        let approvals = self.approvals(&review)?;

        let address = self.cluster.made().cluster.coordinator.addr.parse().map_err(Fail::failed)?;
        self.cluster.crash_coordinator()?;
        let id = &self.cluster.made().cluster.cluster_id;
        let rogue = Rogue::start(self.cluster.layout(), id, address).await?;
        let nodes = [1, 2];
        rogue.connected(&nodes, TIMEOUT).await?;
        self.report.check_and_show(
            "take-over",
            true,
            "nodes 1 and 2 connected to the compromised coordinator",
        );

        let started = Instant::now();
        let (flipped_raw, flipped) = flip(approved.as_bytes(), None)?;
        let (_, resigned) = flip(approved.as_bytes(), Some(&self.initiator))?;
        let mut receipts = Vec::new();
        for prepared in [&plain, &approved, &flipped, &resigned] {
            receipts.push(rogue.announce(&nodes, prepared.as_bytes()).await?.0);
            rogue.forward_approvals(&nodes, prepared.as_bytes(), &approvals).await?;
        }
        // Wait out the delay, so that it is not the reason for the refusals.
        tokio::time::sleep(APPROVAL_DELAY.saturating_add(Duration::from_millis(500))).await;

        let plain_raw = intent_of(&plain)?.raw_tx;
        let cases = [
            ("no-approvals", &plain, &plain_raw, &[][..], 0, "1.5 SOL requested without approvals"),
            (
                "byte-changed",
                &flipped,
                &flipped_raw,
                &approvals[..],
                2,
                "one byte of the amount changed after two approvals",
            ),
            (
                "byte-changed-and-re-signed",
                &resigned,
                &flipped_raw,
                &approvals[..],
                3,
                "the same change, re-signed with the initiator's stolen key and a new idempotency key",
            ),
        ];
        for (name, prepared, raw, approvals, at, what) in cases {
            let own = receipts.get(at).map_or(&[][..], |r| &r[..]);
            let reactions =
                rogue.sign(&nodes, (&self.key.id, 0), prepared.as_bytes(), approvals, own).await?;
            let refused = reactions.values().all(Reaction::is_refusal);
            let why = reactions
                .iter()
                .map(|(node, reaction)| format!("node {node}: {}", reaction.why()))
                .collect::<Vec<_>>()
                .join("; ");
            self.report.refused(name, CHAIN, raw, prepared, &why, started);
            self.report.check(name, refused, format!("{what}: {why}"));
            self.report.summary(&format!("{what}: denied"));
        }
        let own = receipts.get(1).map_or(&[][..], |r| &r[..]);
        let reactions =
            rogue.sign(&nodes, (&self.key.id, 0), approved.as_bytes(), &approvals, own).await?;
        self.report.check(
            "same-question-unchanged",
            !raw.is_empty() && reactions.values().all(|r| !r.is_refusal()),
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

fn intent_of(prepared: &Prepared) -> Result<Intent, Fail> {
    SignedIntent::decode(prepared.as_bytes())
        .map(|signed| signed.intent().clone())
        .map_err(Fail::failed)
}

/// Changes one byte of the amount in a signed intent. With `key`, re-signs it under a new
/// idempotency key, so that missing approvals are the only reason to refuse it.
fn flip(signed: &[u8], key: Option<&SigningKey>) -> Result<(Vec<u8>, Prepared), Fail> {
    let bytes = SignedIntent::decode(signed).map_err(Fail::failed)?;
    let mut intent = bytes.intent().clone();
    let old = intent.raw_tx.clone();

    // The amount is the last eight bytes, little-endian.
    let at = old.len().saturating_sub(8);
    if let Some(byte) = intent.raw_tx.get_mut(at) {
        *byte ^= 1;
    }
    let raw = intent.raw_tx.clone();

    let prepared = match key {
        Some(key) => {
            intent.idempotency_key.push_str("-again");
            let again = SignedIntent::sign(intent, key).map_err(Fail::failed)?;
            Prepared::from_bytes(&again.encode())?
        }
        None => {
            let mut changed = signed.to_vec();
            let start =
                signed.windows(old.len()).position(|window| window == old).ok_or_else(|| {
                    Fail::failed("the encoded intent does not contain its transaction")
                })?;
            if let Some(place) = start.checked_add(at).and_then(|at| changed.get_mut(at)) {
                *place ^= 1;
            }
            Prepared::from_bytes(&changed)?
        }
    };
    Ok((raw, prepared))
}
