//! Import of an existing key, and export.

use std::assert_matches;
use std::collections::BTreeMap;
use std::sync::Arc;

use quorate_core::dkg::{self, DkgOutput, Setup};
use quorate_core::envelope::Envelope;
use quorate_core::export::{self, ExportError, GiftFault, RefusedGift};
use quorate_core::frost::{self, Package, SigningRequest, Tweak};
use quorate_core::group::{Ed25519, Point, Scalar, Secp256k1};
use quorate_core::id::{Attempt, NodeId, Params, PartyIndex, Purpose, RequestId};
use quorate_core::identity::{ExchangeKey, IdentityKey};
use quorate_core::import::{Announcement, Dealer};
use quorate_core::keys::{KeyGroup, PublicKeyPackage};
use quorate_core::roster::{Member, Roster};
use quorate_core::secret::SecretBytes;
use quorate_core::session::{Inbound, Ready, Recipient, Session, Step, WriteKind};
use quorate_core::testing::{Committee, TIMEOUT_MS, rng};
use quorate_core::{Error, Fault, Misuse};

struct Import {
    committee: Committee,
    dealer: Arc<IdentityKey>,
    announcement: Announcement,
    purpose: Purpose,
    threshold: u16,
}

impl Import {
    fn new<G: KeyGroup>(purpose: Purpose, threshold: u16, parties: u16, secret: u64) -> Self {
        let dealer = Arc::new(IdentityKey::generate(&mut rng(31)));
        let announcement = Announcement {
            dealer: dealer.public(),
            public_key: Point::<G>::mul_base(&Scalar::from_u64(secret))
                .encode()
                .as_slice()
                .to_vec(),
            chain_code: [9; 32],
        };
        Self { committee: Committee::new(parties, 8), dealer, announcement, purpose, threshold }
    }

    fn setup(&self, me: NodeId) -> Setup {
        let parties = u16::try_from(self.committee.roster.len()).unwrap();
        Setup {
            roster: self.committee.roster.clone(),
            me,
            purpose: self.purpose,
            params: Params::new(self.threshold, parties).unwrap(),
            request_id: RequestId::from_bytes([6; 32]),
            attempt: Attempt(0),
            pairs: BTreeMap::new(),
        }
    }

    fn deal(&self, secret: [u8; 32]) -> Result<(Dealer, Step<dkg::DkgCertificate>), Error> {
        let (setup, dealer) =
            (self.setup(self.dealer.public().node_id()), Arc::clone(&self.dealer));
        let secret = SecretBytes::take(&mut { secret });
        let announcement = self.announcement.clone();
        Dealer::start(setup, announcement, secret, dealer, &mut rng(5), 0, TIMEOUT_MS)
    }

    /// Delivers all messages at once; `change` may alter the dealer's.
    fn run(
        &self,
        secret: [u8; 32],
        change: impl Fn(Vec<u8>) -> Option<Vec<u8>>,
    ) -> Vec<Result<DkgOutput, Error>> {
        let me = self.dealer.public().node_id();
        let (mut dealer, step) = self.deal(secret).unwrap();
        let mut members = Vec::new();
        let mut network: Vec<(NodeId, Recipient, Vec<u8>)> = Vec::new();
        let mut results: Vec<Option<Result<DkgOutput, Error>>> = Vec::new();
        let Ready::Now(effects) = step.split() else { panic!("a dealer stores nothing") };
        network.extend(
            effects.send.into_iter().filter_map(|out| Some((me, out.to, change(out.bytes)?))),
        );
        for (number, identity) in (1..).zip(&self.committee.identities) {
            let setup = self.setup(self.committee.node(number));
            let (announcement, identity) = (self.announcement.clone(), Arc::clone(identity));
            let mut rng = rng(100 + u64::from(number));
            let node = setup.me;
            let (session, step) =
                dkg::KeyGeneration::import(setup, announcement, identity, &mut rng, 0, TIMEOUT_MS)
                    .unwrap();
            network.extend(stored(step).0.into_iter().map(|out| (node, out.0, out.1)));
            members.push((node, session));
            results.push(None);
        }
        while !network.is_empty() {
            for (from, to, bytes) in std::mem::take(&mut network) {
                let inbound = || Inbound { from, bytes: bytes.clone() };
                if from != me && to == Recipient::Everyone {
                    let step = dealer.handle(inbound(), 0).map(Step::split);
                    if let Ok(Ready::Now(effects)) = step {
                        let said = effects
                            .send
                            .into_iter()
                            .filter_map(|out| Some((me, out.to, change(out.bytes)?)));
                        network.extend(said);
                    }
                }
                for ((node, session), result) in members.iter_mut().zip(&mut results) {
                    if *node == from || !(to == Recipient::Everyone || to == Recipient::One(*node))
                    {
                        continue;
                    }
                    let mut outcome = session.handle(inbound(), 0);
                    loop {
                        match outcome {
                            Ok(step) => {
                                let (said, output) = stored(step);
                                network.extend(said.into_iter().map(|out| (*node, out.0, out.1)));
                                if let Some(output) = output {
                                    *result = Some(Ok(output));
                                }
                            }
                            Err(Error::Rejected(_)) => {}
                            Err(error) => {
                                result.get_or_insert(Err(error));
                            }
                        }
                        if session.deadline_ms() != Some(0) {
                            break;
                        }
                        outcome = session.tick(0);
                    }
                }
            }
        }
        results.into_iter().map(Option::unwrap).collect()
    }
}

fn stored<O>(step: Step<O>) -> (Vec<(Recipient, Vec<u8>)>, Option<O>) {
    let effects = match step.split() {
        Ready::Now(effects) => effects,
        Ready::AfterWrite(write, held) => {
            assert!(!write.bytes().is_empty() || write.kind() != WriteKind::Share);
            held.release(write.stored()).unwrap()
        }
    };
    (effects.send.into_iter().map(|out| (out.to, out.bytes)).collect(), effects.output)
}

fn imports<G: KeyGroup>(purpose: Purpose) {
    let import = Import::new::<G>(purpose, 2, 3, 0x51_5EC2E7);
    let secret = Scalar::<G>::from_u64(0x51_5EC2E7).encode();
    let outputs: Vec<_> = import.run(secret, Some).into_iter().map(Result::unwrap).collect();
    let public = outputs[0].share.public().clone();
    assert_eq!(public.chain_code(), &[9; 32], "its child keys are preserved");
    assert_eq!(public.public_key(), import.announcement.public_key);
    for output in &outputs {
        assert_eq!(*output.share.public(), public);
        assert_eq!(output.certificate, outputs[0].certificate);
        output.certificate.verify(&import.committee.roster).unwrap();
        assert_eq!(output.pairs.len(), if purpose.needs_pairs() { 2 } else { 0 });
    }
    leaves_again(&outputs, &public, &secret);
}

/// Checks that the imported key can be exported, only to the intended recipient and for the
/// intended reason.
fn leaves_again(outputs: &[DkgOutput], public: &PublicKeyPackage, secret: &[u8; 32]) {
    let recipient = ExchangeKey::generate(&mut rng(1));
    let other = ExchangeKey::generate(&mut rng(2));
    let reason = [4; 32];
    let gift = |number: usize, to: &ExchangeKey, reason| {
        let share = &outputs[number].share;
        export::seal(share, &to.public(), reason, &mut rng(number as u64)).unwrap()
    };
    let gifts = [gift(0, &recipient, &reason), gift(2, &recipient, &reason)];
    let opened = export::open(&gifts, &recipient, &reason, public).unwrap();
    assert!(opened.refused.is_empty());
    assert_eq!(opened.secret.expose_secret(), secret);
    let refused = |gifts: &[Vec<u8>], key: &ExchangeKey, reason: &[u8; 32]| match export::open(
        gifts, key, reason, public,
    ) {
        Err(ExportError::TooFew { got, refused, .. }) => {
            let named = |gift: &RefusedGift| (gift.position, gift.node, gift.why);
            (got, refused.iter().map(named).collect::<Vec<_>>())
        }
        other => panic!("{other:?}"),
    };
    let node = |number: usize| public.node(outputs[number].share.index());
    let wrong = GiftFault::WrongShare;
    let both = vec![(0, node(0), wrong), (1, node(2), wrong)];
    assert_eq!(refused(&gifts, &other, &reason), (0, both.clone()));
    assert_eq!(refused(&gifts, &recipient, &[5; 32]), (0, both));
    let mut spoilt = gifts.to_vec();
    spoilt[1][120] ^= 1;
    assert_eq!(refused(&spoilt, &recipient, &reason), (1, vec![(1, node(2), wrong)]));
    // An invalid encrypted share does not affect the others.
    spoilt.push(gift(1, &recipient, &reason));
    let opened = export::open(&spoilt, &recipient, &reason, public).unwrap();
    assert_eq!(opened.refused.len(), 1);
    assert_eq!(refused(&gifts[..1], &recipient, &reason), (1, vec![]));
    let twice = [gifts[0].clone(), gifts[0].clone()];
    assert_eq!(refused(&twice, &recipient, &reason), (1, vec![]));
    for len in 0..gifts[0].len() {
        let (_, refused) = refused(&[gifts[0][..len].to_vec()], &recipient, &reason);
        assert_matches!(refused[..], [(0, None, GiftFault::Malformed(_))]);
    }
    let mut elsewhere = gifts[0].clone();
    elsewhere[40] ^= 1;
    let fault = (0, vec![(0, node(0), GiftFault::OtherSharing)]);
    assert_eq!(refused(&[elsewhere], &recipient, &reason), fault);
}

#[test]
fn an_imported_key_can_be_exported_again() {
    imports::<Ed25519>(Purpose::Ed25519);
    imports::<Secp256k1>(Purpose::Ecdsa);
    imports::<Secp256k1>(Purpose::Bip340);
}

#[test]
fn a_taproot_key_signs_for_the_output_key_that_it_had() {
    // BIP 341, wallet test vectors, key path spending without a script tree: private key, and
    // output key.
    let private = "6b973d88838f27366ed61c9ad6367663045cb456e28335c109e30717ae0c6baa";
    let output_key = "53a1f6e454df1aa2776a2814a721372d6258050de330b3c6d10ee8f4e0dda343";
    let secret: [u8; 32] = hex::decode(private).unwrap().try_into().unwrap();
    let mut import = Import::new::<Secp256k1>(Purpose::Bip340, 2, 2, 3);
    let point = Point::<Secp256k1>::mul_base(&Scalar::decode("secret", &secret).unwrap());
    import.announcement.public_key = point.encode().as_slice().to_vec();
    let outputs = import.run(secret, Some);
    let shares = outputs.into_iter().map(|output| output.unwrap().share);
    let shares: Vec<_> = shares.collect();
    assert_eq!(shares[0].public().public_key(), import.announcement.public_key);
    let tweak = Tweak::TaprootKeyPath { merkle_root: None };
    let request = SigningRequest::new(Purpose::Bip340, vec![7; 32], tweak).unwrap();
    let (mut nonces, mut commitments) = (Vec::new(), BTreeMap::new());
    for share in &shares {
        let (secret, commitment) = frost::commit(share, &mut rng(6)).unwrap();
        nonces.push(secret);
        commitments.insert(share.index(), commitment);
    }
    let package = Package::new(shares[0].public(), commitments, &request).unwrap();
    let parts = shares.iter().zip(nonces).map(|(share, nonces)| {
        let part = frost::sign(nonces, share, &package).unwrap();
        (share.index(), part)
    });
    let signature = frost::aggregate(&package, &parts.collect()).unwrap();
    let output_key = hex::decode(output_key).unwrap();
    let output_key = secp256k1::XOnlyPublicKey::from_byte_array(output_key.try_into().unwrap());
    let signature = secp256k1::schnorr::Signature::from_byte_array(*signature.as_bytes());
    signature.verify(&[7; 32], &output_key.unwrap()).unwrap();
}

#[test]
fn a_dealer_cannot_import_another_key() {
    let import = Import::new::<Ed25519>(Purpose::Ed25519, 2, 3, 40);
    let other = Scalar::<Ed25519>::from_u64(41).encode();
    assert_matches!(import.deal(other), Err(Error::Misuse(Misuse::InvalidKey(_))));
    assert_matches!(import.deal([255; 32]), Err(Error::Misuse(Misuse::InvalidKey(_))));
    let mut inside = Import::new::<Ed25519>(Purpose::Ed25519, 2, 3, 40);
    inside.dealer = Arc::clone(inside.committee.identity(1));
    inside.announcement.dealer = inside.dealer.public();
    let secret = Scalar::<Ed25519>::from_u64(40).encode();
    assert_matches!(inside.deal(secret), Err(Error::Misuse(Misuse::InvalidRoster(_))));
}

#[test]
fn a_dealer_of_a_wrong_share_is_blamed_with_evidence() {
    let import = Import::new::<Ed25519>(Purpose::Ed25519, 2, 3, 40);
    let secret = Scalar::<Ed25519>::from_u64(40).encode();
    let dealer = Arc::clone(&import.dealer);
    let seat = |(index, identity): (u16, &Arc<IdentityKey>)| Member {
        index: PartyIndex::new(index).unwrap(),
        identity: identity.public(),
        exchange: ExchangeKey::generate(&mut rng(1)).public(),
    };
    let both = [Arc::clone(&dealer), Arc::clone(import.committee.identity(1))];
    let directory = Roster::new((1..).zip(&both).map(seat).collect::<Vec<_>>()).unwrap();
    let results = import.run(secret, |bytes| {
        let Ok(envelope) = Envelope::open(&directory, &bytes) else {
            // The dealer is forwarding another member's message.
            return Some(bytes);
        };
        let (header, mut body) = (*envelope.header(), envelope.body().to_vec());
        if header.round == 2 {
            let at = body.len() - 20;
            body[at] ^= 1;
        }
        // The dealer withholds its later messages.
        (header.round < 3).then(|| Envelope::seal(&dealer, &header, &body))
    });
    for result in results {
        let error = result.unwrap_err();
        assert_eq!(error.culprits(), [dealer.public().node_id()]);
        let Error::Aborted(abort) = error else { panic!("an abort") };
        assert_eq!(abort.fault, Fault::InvalidShare);
        let proof = abort.evidence.unwrap().encode();
        let verdict = quorate_core::evidence::verify(&import.committee.roster, &proof).unwrap();
        assert_eq!(verdict, (dealer.public().node_id(), Fault::InvalidShare));
    }
}
