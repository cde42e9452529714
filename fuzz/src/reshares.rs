//! A scripted reshare with one dishonest participant, and the checks of its outcome.

use crate::adversary::{InjectedFaults, Participants};
use crate::batch;
use crate::committee::{ADVERSARY, Key, PURPOSES};
use crate::script::Script;
use crate::sharings::{PairSetups, RESHARE_PARAMS, nodes, request, shares, start};
use quorate_core::keys::{KeyShare, PublicKeyPackage};
use quorate_core::lineage::{Learned, Lineage};
use quorate_core::reshare::{Certificate, Prepared, Request, Resharing};
use quorate_core::session::WriteKind;
use quorate_core::testing::Stage;

/// Decisions per run.
const MAX_STEPS: usize = 96;

/// Runs a reshare of a Schnorr key as the script says and checks its outcome. The nodes numbered
/// in `batching` sign each round in a batch, together with `fillers` other messages.
///
/// # Panics
/// If an honest node is blamed, honest nodes disagree, or the key changes.
pub fn play(script: &mut Script<'_>, batching: &[u16], fillers: u8) {
    let request = chosen_request(script.byte());
    let shares = shares(request.active().purpose());
    let mut run = start(&request, &shares, &PairSetups::new(), batching, 5);
    finish(script, &mut run, &request, batching, fillers);
}

/// The request that a script's byte selects: one bit for the key, and two for the parameters.
#[must_use]
pub fn chosen_request(choice: u8) -> Request {
    let purpose = PURPOSES[usize::from(choice & 1)];
    let cut = &RESHARE_PARAMS[usize::from(choice >> 1) % RESHARE_PARAMS.len()];
    request(Key::of(purpose).public(), cut, 0)
}

/// As [`play`], for a reshare that has started. Returns the shares of [`check_outcome`].
///
/// # Panics
/// As [`play`].
pub fn finish(
    script: &mut Script<'_>,
    run: &mut Stage<Resharing>,
    request: &Request,
    batching: &[u16],
    fillers: u8,
) -> Vec<KeyShare> {
    let takes_part = |number: &u16| request.participants().contains(&nodes().node(*number));
    let honest = Vec::from_iter((1..=4).filter(|it| *it != ADVERSARY).filter(takes_part));
    let cast = Participants { committee: nodes(), honest: &honest, adversary: ADVERSARY };
    let mut faults = InjectedFaults::default();
    for _ in 0..MAX_STEPS {
        let Some(decision) = script.try_byte() else { break };
        batch::sign_pending(run, fillers);
        cast.step(run, script, decision, &mut faults);
    }
    batch::deliver_all(run, fillers);
    // Time out the sessions that are still waiting, and deliver their final messages.
    run.expire();
    batch::deliver_all(run, fillers);
    let shares = check_outcome(&cast, run, request, faults);

    // Older builds cannot read version 2, so the adversary must not be able to impose it on a node
    // that does not batch.
    let all_batch = honest.iter().all(|number| batching.contains(number));
    for node in cast.honest() {
        if let Some(Ok(output)) = run.results.get(&node) {
            let encoded = output.certificate.encode();
            assert!(all_batch || encoded[0] == 1);
            assert_eq!(Certificate::decode(&encoded).as_ref(), Ok(&output.certificate));
        }
    }
    shares
}

/// Checks a reshare that has ended. If any honest node has finished, returns the new shares of all
/// honest members.
///
/// # Panics
/// As [`play`].
pub fn check_outcome(
    cast: &Participants<'_>,
    run: &Stage<Resharing>,
    request: &Request,
    faults: InjectedFaults,
) -> Vec<KeyShare> {
    let outputs = cast.check_outcome(run, faults);
    let Some((_, first)) = outputs.first() else {
        return Vec::new();
    };
    let certificate = &first.certificate;
    let new =
        certificate.verify(request.active()).expect("it continues the sharing that was replaced");
    same_key(request.active(), &new);
    for (node, output) in &outputs {
        // The adversary may seal one vote under two roots, so batched certificates can differ in
        // their seals.
        if certificate.encode()[0] == 1 {
            assert_eq!(output.certificate, *certificate);
        }
        assert_eq!(output.certificate.verify(request.active()).as_ref(), Ok(&new));
        let share = output.share.as_ref();
        assert_eq!(share.is_some(), request.is_member(node));
        assert!(share.is_none_or(|share| *share.public() == new));
    }

    let mut shares = Vec::new();
    for node in cast.honest() {
        let mut stored = run.stores.get(&node).into_iter().flatten();
        let prepared = stored
            .find(|write| write.kind == WriteKind::Share)
            .expect("every participant has prepared a certified sharing");
        let prepared =
            Prepared::dangerous_from_bytes(&prepared.bytes).expect("stored data decodes");
        assert_eq!(prepared.holds_share(), request.is_member(&node));
        let sharing = prepared.sharing();
        let activated = prepared.activate(certificate).expect("the certificate is for it");
        let share = activated.share.as_ref();
        assert!(share.is_none_or(|share| *share.public() == new));

        let holds = request.active().index_of(&node).is_some();
        let mut lineage = Lineage::new(request.active().clone(), holds);
        let admitted = lineage.prepare(sharing, request, &node, share.is_some());
        assert_eq!(admitted, Ok(()));
        let learned = lineage.learn(certificate.clone(), &node);
        let Ok(Learned::Activated(activation)) = learned else { panic!("{learned:?}") };
        assert_eq!(activation.now, sharing);
        assert_eq!(activation.erase.len(), usize::from(holds));
        assert_eq!(activation.member, request.is_member(&node));
        assert!(!activation.share_lost);
        shares.extend(activated.share);
    }
    shares
}

fn same_key(old: &PublicKeyPackage, new: &PublicKeyPackage) {
    assert_eq!(new.public_key(), old.public_key());
    assert_eq!(new.chain_code(), old.chain_code());
    assert_eq!(new.key_id(), old.key_id());
    assert_eq!(new.purpose(), old.purpose());
    assert_eq!(new.epoch().0, old.epoch().0 + 1);
}
