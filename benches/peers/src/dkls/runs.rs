//! Key generation and signing with `dkls23`. The WebAssembly benchmark compiles this file too.

use std::collections::BTreeMap;

use dkls23::protocols::dkg_session::DkgSession;
use dkls23::protocols::sign_session::SignSession;
use dkls23::protocols::signing::SignData;
use dkls23::protocols::{Parameters, PartyIndex};
use dkls23::secp256k1::Party;
use rand::RngCore;
use serde::Serialize;

pub(crate) fn size(value: &impl Serialize) -> usize {
    postcard::to_vec(value).expect("a message").len()
}

pub(crate) fn index(number: u8) -> PartyIndex {
    PartyIndex::new(number).expect("an index")
}

pub(crate) fn random() -> Vec<u8> {
    let mut bytes = vec![0; 32];
    rand::thread_rng().fill_bytes(&mut bytes);
    bytes
}

/// Signs with the first keys. Returns the bytes sent.
pub(crate) fn sign(keys: &[Party], threshold: u8) -> usize {
    let (sign_id, mut message_hash) = (random(), [0; 32]);
    message_hash.copy_from_slice(&random());
    let signers: Vec<_> = (1..=threshold).map(index).collect();
    let others = usize::from(threshold) - 1;
    let mut bytes = 0;

    let (mut sessions, mut first) = (Vec::new(), Vec::new());
    for (key, me) in keys.iter().zip(&signers) {
        let counterparties = signers.iter().copied().filter(|other| other != me).collect();
        let data = SignData { sign_id: sign_id.clone(), counterparties, message_hash };
        let (session, sent) = SignSession::new(key, data).expect("phase 1");
        sessions.push(session);
        first.extend(sent);
    }
    bytes += first.iter().map(size).sum::<usize>();

    let mut second = Vec::new();
    for (session, me) in sessions.iter_mut().zip(&signers) {
        let mine: Vec<_> =
            first.iter().filter(|sent| sent.parties.receiver == *me).cloned().collect();
        second.extend(session.phase2(&mine).expect("phase 2"));
    }
    bytes += second.iter().map(size).sum::<usize>();

    let mut third = Vec::new();
    for (session, me) in sessions.iter_mut().zip(&signers) {
        let mine: Vec<_> =
            second.iter().filter(|sent| sent.parties.receiver == *me).cloned().collect();
        third.push(session.phase3(&mine).expect("phase 3"));
    }
    bytes += third.iter().map(size).sum::<usize>() * others;

    // The last phase is the same for all parties, so run it once, as a coordinator would.
    let session = sessions.pop().expect("a signer");
    session.phase4(&third, true).expect("a signature");
    bytes
}

/// Runs a key generation. Returns the keys and the bytes sent.
pub(crate) fn generate(threshold: u8, parties: u8) -> (Vec<Party>, usize) {
    let parameters = Parameters::new(threshold, parties).expect("parameters");
    let name = random();
    let indices: Vec<_> = (1..=parties).map(index).collect();
    let others = usize::from(parties) - 1;
    let mut bytes = 0;

    let mut sessions: Vec<DkgSession<_>> =
        indices.iter().map(|me| DkgSession::new(parameters.clone(), *me, name.clone())).collect();
    let first: Vec<_> = sessions.iter().map(DkgSession::phase1).collect();
    bytes += 32 * usize::from(parties) * others;

    let (mut proofs, mut zeros2, mut derivation2) = (Vec::new(), Vec::new(), BTreeMap::new());
    for (place, (session, me)) in sessions.iter_mut().zip(&indices).enumerate() {
        let fragments: Vec<_> = first.iter().map(|row| row[place]).collect();
        let (proof, zero, derivation) = session.phase2(&fragments).expect("phase 2");
        bytes += (size(&proof) + size(&derivation)) * others;
        bytes += zero.iter().map(size).sum::<usize>();
        proofs.push(proof);
        zeros2.extend(zero);
        derivation2.insert(*me, derivation);
    }

    let (mut zeros3, mut multiplications, mut derivation3) =
        (Vec::new(), Vec::new(), BTreeMap::new());
    for (session, me) in sessions.iter_mut().zip(&indices) {
        let (zero, multiplication, derivation) = session.phase3().expect("phase 3");
        bytes += size(&derivation) * others;
        bytes += zero.iter().map(size).sum::<usize>();
        bytes += multiplication.iter().map(size).sum::<usize>();
        zeros3.extend(zero);
        multiplications.extend(multiplication);
        derivation3.insert(*me, derivation);
    }

    let keys = sessions.into_iter().zip(&indices).map(|(session, me)| {
        let zeros2: Vec<_> =
            zeros2.iter().filter(|sent| sent.parties.receiver == *me).cloned().collect();
        let zeros3: Vec<_> =
            zeros3.iter().filter(|sent| sent.parties.receiver == *me).cloned().collect();
        let mine: Vec<_> =
            multiplications.iter().filter(|sent| sent.parties.receiver == *me).cloned().collect();
        let made =
            session.phase4(&proofs, &zeros2, &zeros3, &mine, &derivation2, &derivation3, |_| {
                String::new()
            });
        made.expect("a key").0
    });
    (keys.collect(), bytes)
}
