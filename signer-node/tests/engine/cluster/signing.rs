//! Requests, approvals and FROST signing, driven as a coordinator would.

use std::collections::BTreeMap;
use std::time::Duration;

use prost::bytes::Bytes;
use quorate_core::frost::{self, Package, SigningRequest, Tweak, wire};
use quorate_core::id::{Attempt, RequestId};
use quorate_policy::approval::{Approval, Decision, summary_lines};
use quorate_policy::chain::Address;
use quorate_policy::document::PolicyHash;
use quorate_policy::intent::{Intent, SignedIntent};
use quorate_policy::solana::build::{self, Instruction};
use quorate_policy::solana::{self, Version};
use quorate_policy::statement::{SignedStatement, Statement};
use quorate_proto::convert::reshare::{sharing_of, sharing_to_wire};
use quorate_proto::v1::coordinator_frame::Body as Call;
use quorate_proto::v1::node_frame::Body as Answer;
use quorate_proto::v1::{self, Failure, FailureCode};

use super::{Cluster, HOUR, key, place};

impl Cluster {
    /// A transfer from the wallet `wallet`, as the payout service asks for it.
    pub(crate) fn intent(&self, wallet: &str, to: Address, lamports: u64, salt: u8) -> Intent {
        let from = self.wallet_address(wallet);
        let message = build::message(
            from,
            &[Instruction::transfer(from, to, lamports)],
            [salt; 32],
            Version::V0,
        )
        .unwrap();
        Intent {
            cluster_id: "c-01".to_owned(),
            key_id: self.key_id(wallet),
            wallet: wallet.to_owned(),
            chain: "solana:devnet".to_owned(),
            raw_tx: message,
            initiator: "svc:payout".to_owned(),
            idempotency_key: format!("payout {salt}"),
            created_ms: self.now(),
            expires_ms: self.now() + 20 * HOUR,
            note: String::new(),
        }
    }

    fn wallet_address(&self, wallet: &str) -> Address {
        let public = self.keys[wallet].public_key();
        Address::from_bytes(public[public.len() - 32..].try_into().unwrap())
    }

    pub(crate) fn pay(&self, lamports: u64, salt: u8) -> SignedIntent {
        SignedIntent::sign(self.intent("hot", place(9), lamports, salt), &key("svc:payout"))
            .unwrap()
    }

    pub(crate) fn approve(
        &self,
        signed: &SignedIntent,
        policy: &str,
        name: &str,
    ) -> SignedStatement {
        self.vote(signed, policy, name, name, Decision::Approve)
    }

    pub(crate) fn vote(
        &self,
        signed: &SignedIntent,
        policy: &str,
        name: &str,
        signer: &str,
        decision: Decision,
    ) -> SignedStatement {
        let intent = signed.intent();
        let wallet = self.wallet_address(&intent.wallet);
        let transaction = solana::decode(&intent.raw_tx, wallet.solana().unwrap()).unwrap();
        let lines = summary_lines(intent, &transaction.rendering);
        let hash = *PolicyHash::of(policy.as_bytes()).as_bytes();
        let approval = Approval::new(self.common(name, 3), intent, hash, decision, lines);
        SignedStatement::sign(&Statement::Approval(approval), &key(signer)).unwrap()
    }

    pub(crate) async fn announce(
        &self,
        node: usize,
        signed: &SignedIntent,
    ) -> Result<Vec<u8>, Failure> {
        let call = Call::Announce(v1::Announce {
            signed_intent: signed.encode().into(),
            ..v1::Announce::default()
        });
        match self.call(node, call).await? {
            Answer::Receipt(receipt) => Ok(receipt.signed_receipt.to_vec()),
            other => panic!("{other:?}"),
        }
    }

    pub(crate) async fn prepare(
        &self,
        node: usize,
        key: &str,
        count: u32,
    ) -> Result<Vec<Vec<u8>>, Failure> {
        let call = Call::Prepare(v1::Prepare {
            key_id: self.key_id(key).to_vec().into(),
            epoch: self.keys[key].epoch().0,
            count,
            sharing: Some(sharing_to_wire(sharing_of(&self.keys[key]))),
        });
        match self.call(node, call).await? {
            Answer::Commitments(answer) => {
                Ok(answer.envelopes.iter().map(|bytes| bytes.to_vec()).collect())
            }
            other => panic!("{other:?}"),
        }
    }

    pub(crate) async fn request(
        &self,
        quorum: &[usize],
        signed: &SignedIntent,
        approvals: &[SignedStatement],
    ) -> v1::Sign {
        let name = self
            .keys
            .iter()
            .find(|(_, key)| *key.key_id().as_bytes() == signed.intent().key_id)
            .map_or("hot", |(name, _)| name.as_str());
        let mut commitments = Vec::new();
        for node in quorum {
            commitments.push(self.prepare(*node, name, 1).await.unwrap().remove(0).into());
        }
        v1::Sign {
            signed_intent: signed.encode().into(),
            approvals: approvals.iter().map(|approval| approval.encode().into()).collect(),
            receipts: Vec::new(),
            epoch: self.keys[name].epoch().0,
            attempt: 0,
            commitments,
            task: 0,
            sharing: Some(sharing_to_wire(sharing_of(&self.keys[name]))),
            vouchers: Vec::new(),
            turn: 0,
            replaced: Vec::new().into(),
        }
    }

    pub(crate) async fn share(
        &self,
        node: usize,
        request: &v1::Sign,
    ) -> Result<v1::Share, Failure> {
        let mut request = request.clone();
        loop {
            match self.call(node, Call::Sign(request.clone())).await {
                Ok(Answer::Share(share)) => return Ok(share),
                Err(failure) if self.needs_acknowledgements(&failure) => {
                    request.receipts = self.receipts(&request.signed_intent).await;
                }
                Err(failure) => return Err(failure),
                other => panic!("{other:?}"),
            }
        }
    }

    /// Returns whether the failure says that more nodes must record the request's idempotency key.
    pub(crate) fn needs_acknowledgements(&self, failure: &Failure) -> bool {
        failure.code() == FailureCode::NotYet
            && failure.message.contains("recorded the request's idempotency key")
    }

    /// Announces the request to all running nodes and collects their acknowledgements, as a
    /// coordinator would. Meanwhile new nodes copy the earlier idempotency keys.
    pub(crate) async fn receipts(&self, signed_intent: &Bytes) -> Vec<Bytes> {
        let mut receipts = Vec::new();
        for node in (0..self.clocks.len()).filter(|node| self.runs(*node)) {
            let _unheard = self.engine(node).tick().await;
            let announce =
                v1::Announce { signed_intent: signed_intent.clone(), ..v1::Announce::default() };
            if let Ok(Answer::Receipt(receipt)) = self.call(node, Call::Announce(announce)).await {
                receipts.push(receipt.signed_receipt);
            }
        }
        tokio::time::sleep(Duration::from_millis(20)).await;
        receipts
    }

    /// Everything a coordinator does for one signature; the signature is verified.
    pub(crate) async fn sign(
        &self,
        quorum: &[usize],
        signed: &SignedIntent,
        approvals: &[SignedStatement],
    ) -> Result<[u8; 64], Failure> {
        let request = self.request(quorum, signed, approvals).await;
        let key = self
            .keys
            .values()
            .find(|key| *key.key_id().as_bytes() == signed.intent().key_id)
            .unwrap();
        let commitments = request.commitments.iter().map(|bytes| {
            let opened = wire::open_commitment(&self.roster, key, bytes).unwrap();
            (opened.index, opened.commitment)
        });
        let message =
            SigningRequest::new(key.purpose(), signed.intent().raw_tx.clone(), Tweak::None)
                .unwrap();
        let package = Package::new(key, commitments.collect(), &message).unwrap();
        let mut shares = BTreeMap::new();
        for node in quorum {
            let share = self.share(*node, &request).await?;
            let request_id = RequestId::from_bytes(signed.digest());
            let (index, share) =
                wire::open_share(&self.roster, &package, request_id, Attempt(0), &share.envelope)
                    .unwrap();
            shares.insert(index, share);
        }
        let signature = frost::aggregate(&package, &shares).unwrap();
        let bytes: [u8; 64] = signature.as_bytes().to_owned();
        let verifying = ed25519_dalek::VerifyingKey::from_bytes(
            self.wallet_address(&signed.intent().wallet).solana().unwrap(),
        )
        .unwrap();
        verifying
            .verify_strict(&signed.intent().raw_tx, &ed25519_dalek::Signature::from_bytes(&bytes))
            .unwrap();
        Ok(bytes)
    }
}
