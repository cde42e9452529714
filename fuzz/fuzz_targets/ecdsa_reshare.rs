//! A reshare of an ECDSA key, in which members keep some pair setups and make others. It has the
//! checks of `reshare_session`; in addition, an honest member holds every pair setup that the
//! certificate names for it.
#![no_main]

use std::collections::BTreeMap;
use std::sync::{Arc, LazyLock};

use libfuzzer_sys::fuzz_target;
use quorate_core::dkg::PairStatus;
use quorate_core::id::{NodeId, Purpose};
use quorate_core::reshare::Request;
use quorate_core::testing::Signers;
use quorate_fuzz::committee::{ADVERSARY, PARTIES, THRESHOLD, adversary, node};
use quorate_fuzz::reshares;
use quorate_fuzz::script::Script;
use quorate_fuzz::sharings::{PairSetups, RESHARE_PARAMS, again, request, start};

/// The seed gives it the identity keys of the other targets' committee.
static KEY: LazyLock<Signers> =
    LazyLock::new(|| Signers::deal(Purpose::Ecdsa, THRESHOLD, PARTIES, 1));

/// Returns the pair setups among the members that stay. If `is_poisoned`, member 2 and the adversary
/// must replace theirs.
fn kept_pairs(request: &Request, is_poisoned: bool) -> PairSetups {
    let stay = || KEY.committee.roster.nodes().filter(|it| request.is_member(it));
    let status = |pair: [NodeId; 2]| {
        let is_live = !is_poisoned || ![2, ADVERSARY].iter().all(|it| pair.contains(&node(*it)));
        let record = KEY.pair(&pair[0], &pair[1]);
        let live = is_live.then(|| Arc::clone(record));
        (pair[1], PairStatus { last_generation: record.generation(), live })
    };
    let of = |me| stay().filter(|peer| *peer != me).map(|peer| status([me, peer])).collect();
    stay().map(|me| (me, of(me))).collect()
}

fuzz_target!(|bytes: &[u8]| {
    let mut script = Script::new(bytes);
    let choice = script.byte();
    let request = request(&KEY.public, &RESHARE_PARAMS[usize::from(choice & 3)], 1);
    let pairs = kept_pairs(&request, choice & 4 != 0);
    let batching: &[u16] = if choice & 8 == 0 { &[] } else { &[1, 2, 3, 4] };
    let holders = KEY.committee.roster.nodes();
    let shares = BTreeMap::from_iter(holders.map(|it| (it, again(KEY.share(&it)))));
    let mut run = start(&request, &shares, &pairs, batching, 5);
    reshares::finish(&mut script, &mut run, &request, batching, 0);

    for me in request.roster().nodes().filter(|it| *it != adversary()) {
        let Some(Ok(output)) = run.results.get(&me) else { continue };
        for peer in request.roster().nodes().filter(|it| *it != me) {
            let kept = pairs.get(&me).and_then(|own| own.get(&peer)?.live.as_deref());
            let held = output.pairs.iter().find(|it| it.peer() == peer).or(kept);
            assert_eq!(output.certificate.pair(&me, &peer), Some(held.expect("a setup").name()));
        }
    }
});
