//! Retries that name the conflict key of their round.

use quorate_policy::credential::CredentialKey;
use quorate_policy::payload::{RetryIntent, RoundEnd, RoundKey, round_id};
use quorate_policy::solana::attempt::{SolanaOptions, solana_attempt};
use quorate_policy::solana::marker::Marker;
use quorate_policy::transfers::initiation::{authorize, transfer_challenge};
use quorate_policy::transfers::rounds::bindings;
use quorate_testkit::edit::EditText as _;

use super::ethereum::{nonce_key, party, text, usdc};
use super::rounds::next_round;
use super::*;
use crate::decisions::webauthn::{BOUND, RP_ID, answer, authenticator_data, client_data, passkey};

impl Party {
    fn retry(&self, transfer: &SignedIntent, key: &str) -> SignedIntent {
        let retry = RetryIntent::new(transfer.clone(), 0, RoundKey::parse(key).unwrap());
        submit(self.intent(retry.encode(), "svc:payout", "retry"))
    }

    /// Returns the key to which the attempts after a retry bind round 0.
    fn bound_by(&self, transfer: &SignedIntent, retry: SignedIntent) -> Option<[u8; 32]> {
        let all = bindings(next_round(self, transfer, vec![RoundEnd::Retry(retry)]).intent());
        all.iter().find(|it| it.name == round_id(&transfer.digest(), 0)).map(|it| it.value)
    }

    /// Asserts that an attempt has this key, and that a retry with it shows these words and binds
    /// what the attempt has bound.
    #[track_caller]
    pub(super) fn assert_retry_shows(&self, attempt: &SignedIntent, key: &str, words: &str) {
        let claim = Attempt::decode(&attempt.intent().raw_tx).unwrap().claims.pop().unwrap();
        let (document, transfer) = (self.policy.document(), &claim.transfer);
        let found = RoundKey::of_attempt(document, &*self.keys, attempt.intent(), transfer);
        assert_eq!(found.unwrap().to_string(), key);
        let retry = self.retry(transfer, key);
        let lines = self.summary(&retry).lines.all().join("\n");
        assert!(lines.contains(words) && !lines.contains("UNVERIFIED"), "{lines}");
        assert!(self.is_ready(&retry, &[self.vote(&retry, "carol", Decision::Approve)]));
        assert_eq!(self.bound_by(transfer, retry), Some(claim.conflict_key));
    }

    #[track_caller]
    pub(super) fn assert_misfit(&self, transfer: &SignedIntent, key: &str) {
        self.assert_denied(&self.retry(transfer, key), Code::Undecodable, "conflict key");
    }
}

#[test]
fn a_retry_binds_its_round_to_the_nonce_that_it_shows() {
    let party = party(ANYWHERE);
    let transfer = party.transfer(&usdc(7), "1");
    let sender = party.summary(&transfer).transaction.transfers[0].from;
    let (attempt, key) = (next_round(&party, &transfer, Vec::new()), format!("nonce:{sender}:9"));
    party.assert_retry_shows(&attempt, &key, &format!("that round used nonce 9 of {sender}"));
    let other = party.retry(&transfer, &format!("nonce:{sender}:3"));
    assert_eq!(party.bound_by(&transfer, other), Some(nonce_key(3)));

    // This key has the nonce's digest, and approvers would find no such transaction.
    let disguised = format!("transaction:{}:00", hex::encode(nonce_key(9)));
    for key in [disguised, format!("marker:{sender}")] {
        party.assert_misfit(&transfer, &key);
        let ended = vec![RoundEnd::Retry(party.retry(&transfer, &key))];
        party.assert_denied(&next_round(&party, &transfer, ended), Code::Undecodable, "");
    }
}

#[test]
fn a_solana_retry_shows_the_marker_and_no_warning() {
    let policy = policy_text("solana:devnet", "kinds = ['transfer']\nmax_fee = '100000'", ANYWHERE);
    let (party, own) = (Party::new(&policy, root(wallet_key())), Address::from_bytes(wallet_key()));
    let payment = payment(Asset::Native, SOL, place(1));
    let transfer = party.transfer(&payment, "1");
    let options = SolanaOptions { blockhash: [4; 32], unit_limit: 60_000, unit_price: 1 };
    let marker = Marker::of(&transfer);
    let raw = solana_attempt(own, &marker, &payment, None, options).unwrap();
    let attempt = party.attempt(raw, 0, vec![claim(&transfer, round_id(&transfer.digest(), 0))]);
    let address = marker.address(own).unwrap();
    for words in [format!("all rounds use marker {address} "), "RETRY: 1 ".to_owned()] {
        party.assert_retry_shows(&attempt, &format!("marker:{address}"), &words);
    }
    party.assert_misfit(&transfer, &format!("marker:{}", place(2)));
    party.assert_misfit(&transfer, &format!("nonce:{own}:0"));
}

#[test]
fn a_retry_has_one_encoding() {
    let id = "ab".repeat(32);
    for text in [
        String::new(),
        format!("coin:{id}"),
        format!("coin:{id}:01"),
        format!("coin:{id}:+1"),
        format!("coin:{}:1", id.to_uppercase()),
        format!("coin:transfer:{id}:0"),
        format!("transaction:{id}:{}", "00".repeat(1024)),
    ] {
        assert!(RoundKey::parse(&text).is_err(), "{text}");
    }
    let party = party(ANYWHERE);
    let (transfer, key) = (party.transfer(&usdc(7), "1"), format!("coin:{id}:1"));
    let field = |bytes: &[u8]| [&(bytes.len() as u32).to_be_bytes(), bytes].concat();
    let start = [b"\0quorate/retry/v1\0".to_vec(), field(&transfer.encode()), vec![0]].concat();
    let tail = [field(key.as_bytes()), field(b"")].concat();
    let keyed = [&start[..], &[0], &tail].concat();
    assert_eq!(party.retry(&transfer, &key).intent().raw_tx, keyed);
    let released = [&start[..], &[1], &field(b"0xabc")].concat();
    for raw in [&keyed, &released] {
        assert_eq!(RetryIntent::decode(raw).unwrap().encode(), *raw);
        assert!(RetryIntent::decode(&[&raw[..], &tail].concat()).is_err());
    }
    assert_eq!(party.bound_by(&transfer, submit(party.intent(released, "bob", "retry"))), None);
}

#[test]
fn a_passkey_requests_a_retry_only_under_a_rule_that_names_its_owner() {
    let table = |id: &str, key: CredentialKey| {
        format!("[[person.credential]]\nid = \"{id}\"\n{}\n", key.toml_pairs().join("\n"))
    };
    let laptop = table("laptop", CredentialKey::Ed25519(public("bob", "laptop")));
    let both = format!("{laptop}{}", table("passkey", (&passkey("bob")).into()));
    let with_rule = |matches: &str| {
        let rules = format!("{ANYWHERE}[[rule]]\nid = 'own'\neffect = 'allow'\nmatch = {matches}");
        Party { policy: installed(&text(&rules).edit(&laptop, &both)), ..party(ANYWHERE) }
    };
    let party = with_rule("{ initiator = 'bob' }");
    let transfer = party.transfer(&usdc(7), "1");
    let sender = party.summary(&transfer).transaction.transfers[0].from;
    let intent = |nonce| {
        let retry = RetryIntent::new(transfer.clone(), 0, RoundKey::Nonce { sender, nonce });
        party.intent(retry.encode(), "bob", "retry")
    };
    let json = client_data(&transfer_challenge(&intent(3)));
    let assertion = answer("bob", &authenticator_data(RP_ID, BOUND), json.as_bytes()).unwrap();
    let retry = authorize(intent(3), &assertion).unwrap();
    let attempt = next_round(&party, &transfer, vec![RoundEnd::Retry(retry.clone())]);
    assert!(!party.is_ready(&retry, &[party.vote(&retry, "bob", Decision::Approve)]));
    party.approved(&attempt, &[party.vote(&retry, "carol", Decision::Approve)]);

    party.assert_denied(&authorize(intent(4), &assertion).unwrap(), Code::Initiator, "passkey");
    party.assert_denied(&submit(retry.intent().clone()), Code::Initiator, "passkey");
    let unverified = RetryIntent::unverified(transfer.clone(), 0, Vec::new()).encode();
    assert!(authorize(party.intent(unverified, "bob", "retry"), &assertion).is_none());
    for matches in ["{ initiator = 'alice' }", "{ initiator = 'bob', kind = 'transfer' }"] {
        for signed in [&retry, &attempt] {
            with_rule(matches).assert_denied(signed, Code::NoRule, "cannot request its retry");
        }
    }
}
