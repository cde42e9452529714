//! Valid and forged responses, each with its expected verdict, which this client is checked
//! against.

use bitcoin::secp256k1::{SecretKey, ecdsa};
use quorate_policy::{chain::Chain, intent::SignedIntent, solana, transaction};
use quorate_proto::v1::{self, RequestState};
use serde_json::{Map, Value, json};

use super::{
    BLOCKHASH, NOW_MS, order, prepare,
    wallets::{self, Holder},
};
use crate::{
    Ask, Error, Fix, Released, RequestId, Retry, Status, Stop, admin::Wallet, verify::own_intent,
};

type Answer = v1::RequestStatus;

const BAD_SIGNATURE: &str = "stop:bad_signature";
const WRONG_ANSWER: &str = "stop:wrong_answer";

pub(super) fn released(holder: &Holder, raw_tx: &[u8]) -> Answer {
    let order = order(raw_tx);
    let prepared = prepare(&order, &holder.wallet).unwrap();
    let unsigned = Answer {
        request_id: prepared.id().as_bytes().to_vec().into(),
        state: RequestState::Released.into(),
        wallet: order.wallet,
        idempotency_key: order.idempotency_key,
        signed_intent: prepared.as_bytes().to_vec().into(),
        ..Answer::default()
    };
    signed(&unsigned, &holder.wallet, raw_tx, |task| holder.sign(task))
}

/// Returns the response with its transaction signed by `sign`.
fn signed(
    answer: &Answer,
    wallet: &Wallet,
    raw_tx: &[u8],
    sign: impl Fn(&transaction::Task) -> Vec<u8>,
) -> Answer {
    let whole = if solana::is_open(raw_tx) {
        solana::with_blockhash(raw_tx, &BLOCKHASH).unwrap()
    } else {
        raw_tx.to_vec()
    };
    let signatures: Vec<_> = wallet.decode(&whole).unwrap().tasks.iter().map(sign).collect();
    let (chain, path) = (Chain::parse(&wallet.chain).unwrap(), wallet.path.indices());
    let signed_tx = transaction::assemble(chain, &whole, wallet, path, &signatures).unwrap();
    Answer {
        signatures: signatures.into_iter().map(Into::into).collect(),
        signed_tx: signed_tx.into(),
        ..answer.clone()
    }
}

/// Returns the valid response and variants with tampered signatures. `other` is the same
/// transaction with another amount.
pub(super) fn signatures(holder: &Holder, good: &Answer, other: &[u8]) -> Vec<Value> {
    let wallet = &holder.wallet;
    let intent = SignedIntent::decode(&good.signed_intent).unwrap();
    let raw_tx = &intent.intent().raw_tx;
    let last = wallet.decode(raw_tx).unwrap().tasks.pop().unwrap();

    // Flip the bit in the signed transaction too, so that only signature verification detects it.
    let flipped = |at: usize| {
        signed(good, wallet, raw_tx, |task| {
            let mut signature = holder.sign(task);
            signature[at] ^= u8::from(task.path == last.path);
            signature
        })
    };
    let another = signed(good, wallet, other, |task| holder.sign(task));
    let beside = changed(good, |a| a.signed_tx = another.signed_tx.clone());

    let mut forged = vec![
        ("a bit flipped in the last signature", flipped(40)),
        ("another transaction, well signed", another),
        ("another transaction beside good signatures", beside),
        ("a signature too few", changed(good, |a| drop(a.signatures.pop()))),
        ("a signature too many", changed(good, |a| a.signatures.push(a.signatures[0].clone()))),
    ];
    if wallet.scheme == "ecdsa" {
        forged.push(("the other recovery id", flipped(64)));
    }
    if wallet.scheme == "ecdsa" && wallet.chain.starts_with("bitcoin:") {
        forged.push(("the higher s", with_higher_s(good)));
    }
    if let (Ok(later), false) = (solana::with_blockhash(raw_tx, &[1; 32]), solana::is_open(raw_tx))
    {
        let later = signed(good, wallet, &later, |task| holder.sign(task));
        forged.push(("another blockhash, where none was left open", later));
    }

    let one = |name, answer, due| variant(name, (good, &holder.info), (answer, &holder.info), due);
    let forged = forged.iter().map(|(name, answer)| one(*name, answer, BAD_SIGNATURE));
    [one("as it is", good, "released")].into_iter().chain(forged).collect()
}

/// Replaces the first signature by its high-s form, which anyone can compute and which Bitcoin
/// nodes do not relay.
fn with_higher_s(good: &Answer) -> Answer {
    let low = &good.signatures[0];
    let s = SecretKey::from_slice(&low[32..64]).unwrap().negate();
    let high = [&low[..32], &s.secret_bytes(), &[low[64] ^ 1]].concat();
    let in_witness = |signature: &[u8]| {
        let parsed = ecdsa::Signature::from_compact(&signature[..64]).unwrap();
        bitcoin::consensus::encode::serialize_hex(
            &bitcoin::ecdsa::Signature::sighash_all(parsed).to_vec(),
        )
    };
    let signed_tx = hex::encode(&good.signed_tx).replace(&in_witness(low), &in_witness(&high));
    changed(good, |answer| {
        answer.signatures[0] = high.into();
        answer.signed_tx = hex::decode(signed_tx).unwrap().into();
    })
}

/// Returns responses about other requests, states without a signature, and wallets that do not
/// match the intent.
pub(super) fn circumstances(
    holder: &Holder,
    other_wallet: &Holder,
    raw_tx: &[u8],
    other: &[u8],
) -> Vec<Value> {
    let (good, twin) = (&released(holder, raw_tx), released(holder, other));
    let in_state = |state| changed(good, |a| a.set_state(state));
    let longer = |bytes: &[u8]| [bytes, &[0]].concat().into();
    let by_other_key = signed(good, &holder.wallet, raw_tx, |task| other_wallet.sign(task));

    let answers = [
        ("signed by another key", by_other_key, BAD_SIGNATURE),
        ("a short signature", changed(good, |a| a.signatures[0].truncate(63)), BAD_SIGNATURE),
        (
            "a long signature",
            changed(good, |a| a.signatures[0] = longer(&a.signatures[0])),
            BAD_SIGNATURE,
        ),
        (
            "a byte behind the transaction",
            changed(good, |a| a.signed_tx = longer(&a.signed_tx)),
            BAD_SIGNATURE,
        ),
        (
            "a byte behind the intent",
            changed(good, |a| a.signed_intent = longer(&a.signed_intent)),
            WRONG_ANSWER,
        ),
        (
            "an intent that is cut off",
            changed(good, |a| a.signed_intent.truncate(50)),
            WRONG_ANSWER,
        ),
        (
            "another request under this id",
            changed(&twin, |a| a.request_id = good.request_id.clone()),
            WRONG_ANSWER,
        ),
        (
            "this request under another id",
            changed(good, |a| a.request_id = twin.request_id.clone()),
            WRONG_ANSWER,
        ),
        ("another request", twin, WRONG_ANSWER),
        ("announced", in_state(RequestState::Announced), "ask:not_yet"),
        ("signing", in_state(RequestState::Signing), "retry:deadline"),
        ("denied", in_state(RequestState::Denied), "fix:denied"),
        ("expired", in_state(RequestState::Expired), "fix:ended"),
    ];

    let own = &holder.info;
    let wallets = [
        ("a wallet with another key", other_wallet.info.clone(), BAD_SIGNATURE),
        (
            "another key under the wallet's address",
            changed(&other_wallet.info, |w| w.address.clone_from(&own.address)),
            WRONG_ANSWER,
        ),
        (
            "a wallet with another key id",
            changed(own, |w| w.key_id = vec![1; 32].into()),
            WRONG_ANSWER,
        ),
        ("a wallet of another name", changed(own, |w| w.id.push('s')), WRONG_ANSWER),
    ];

    let answers =
        answers.map(|(name, answer, due)| variant(name, (good, own), (&answer, own), due));
    let wallets =
        wallets.map(|(name, wallet, due)| variant(name, (good, own), (good, &wallet), due));
    answers.into_iter().chain(wallets).collect()
}

fn changed<T: Clone>(value: &T, change: impl FnOnce(&mut T)) -> T {
    let mut value = value.clone();
    change(&mut value);
    value
}

fn variant(
    name: &str,
    (good, own): (&Answer, &v1::WalletInfo),
    (answer, wallet): (&Answer, &v1::WalletInfo),
    due: &str,
) -> Value {
    let id = RequestId::from_bytes(good.request_id[..].try_into().unwrap());
    let verdict = match accept(id, answer, wallet) {
        Ok(_) => "released",
        Err(Error::Ask(Ask::Approvals { .. })) => "ask:not_yet",
        Err(Error::Fix(Fix::Denied { .. })) => "fix:denied",
        Err(Error::Fix(Fix::Ended { .. })) => "fix:ended",
        Err(Error::Retry(Retry::Deadline { .. })) => "retry:deadline",
        Err(Error::Stop(Stop::BadSignature { .. })) => BAD_SIGNATURE,
        Err(Error::Stop(Stop::WrongAnswer { .. })) => WRONG_ANSWER,
        Err(other) => panic!("{name}: {other}"),
    };
    assert_eq!(verdict, due, "{}: {name}", own.chain);
    json!({
        "name": name,
        "answer": difference(&json(good), &json(answer)),
        "wallet": difference(&wallets::json(own), &wallets::json(wallet)),
        "verdict": verdict,
    })
}

/// Applies the checks of [`crate::Client::fetch`] to a status and a wallet.
fn accept(id: RequestId, answer: &Answer, wallet: &v1::WalletInfo) -> Result<Released, Error> {
    let status = Status::try_from(answer.clone())?;
    own_intent(id, &status)?;
    status.obstacle().map_or(Ok(()), Err)?;
    Released::check(id, status, &Wallet::try_from(wallet.clone())?)
}

fn difference(before: &Value, after: &Value) -> Map<String, Value> {
    let mut members = after.as_object().unwrap().clone();
    members.retain(|name, value| before[name] != *value);
    members
}

/// Renders the response as `GET /v1/requests/{id}` does.
pub(super) fn json(answer: &Answer) -> Value {
    let status = Status::try_from(answer.clone()).unwrap();
    json!({
        "id": status.id.to_string(),
        "state": status.state.as_str(),
        "revision": hex::encode([1; 8]),
        "wallet": status.wallet,
        "idempotency_key": status.idempotency_key,
        "signed_intent": hex::encode(status.signed_intent),
        "signatures": status.signatures.iter().map(hex::encode).collect::<Vec<_>>(),
        "signed_tx": hex::encode(status.signed_tx),
        "lines": [],
        "reasons": [],
        "approvals": [],
        "signers": [],
        "policy_hash": hex::encode([2; 32]),
        "created_ms": NOW_MS,
        "updated_ms": NOW_MS,
        "timings_us": {},
    })
}
