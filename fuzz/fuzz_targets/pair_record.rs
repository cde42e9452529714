//! Stored pair setups: no panic, canonical encoding, and using a modified record leads at worst to
//! a rejection.
#![no_main]

use std::sync::Arc;

use libfuzzer_sys::fuzz_target;
use quorate_core::ecdsa::preprocess::{Preprocessing, Setup, recheck};
use quorate_core::envelope::Kind;
use quorate_core::id::PoolId;
use quorate_core::pair::PairRecord;
use quorate_core::session::{Inbound, Session as _};
use quorate_core::testing::rng;
use quorate_fuzz::signers::Trial;

fuzz_target!(|bytes: &[u8]| {
    let Ok(record) = PairRecord::dangerous_from_bytes(bytes) else {
        return;
    };
    assert_eq!(record.dangerous_to_bytes().as_slice(), bytes);
    assert!(record.generation() > 0);
    let trial = Trial::of(false);
    let (victim, adversary) = (trial.victim(), trial.adversary());
    let roster = &trial.signers.committee.roster;
    let genuine = trial.signers.pair(&victim, &adversary);
    let is_genuine = genuine.dangerous_to_bytes().as_slice() == bytes;
    let [commit, extend] =
        [Kind::EcdsaCommit, Kind::EcdsaExtend].map(|kind| trial.genuine(kind).to_vec());
    let checked = recheck(roster, &victim, &record, &trial.set, &commit, &extend);
    match &checked {
        // The check ignores the receiver's seeds, and messages that name another setup.
        Ok(_) => {}
        Err(error) => {
            assert!(!is_genuine, "{error:?}");
            let renamed = record.name() != genuine.name();
            assert!(!renamed || error.culprits().is_empty(), "{error:?}");
            trial.check_outcome(error);
        }
    }
    let setup = Setup {
        roster: roster.clone(),
        me: victim,
        signers: trial.set.clone(),
        pool_id: PoolId::from_bytes([1; 32]),
        pairs: [(adversary, Arc::new(record))].into(),
    };
    let identity = Arc::clone(trial.signers.committee.identity_of(&victim));
    let started = Preprocessing::start(setup, identity, &mut rng(1), 0, 1000);
    let Ok((mut session, _)) = started else {
        return;
    };
    for bytes in [commit, extend] {
        // The messages belong to another session.
        assert!(session.handle(Inbound { from: adversary, bytes }, 1).is_err());
    }
});
