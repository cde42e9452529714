//! A device or server that signs frames which the library would not send.

use std::ops::Range;

use quorate_core::codec::{Reader, Writer};
use quorate_core::id::Purpose;
use quorate_core::identity::{ExchangeKey, IdentityKey};
use quorate_core::party::wallet::{
    GuardianKey, Guardians, RecoveryRequest, RecoverySetup, WalletError,
};
use quorate_core::session::{Outbound, Recipient};
use quorate_core::transcript::{self, Tag};
use quorate_core::{Transport, os_rng};

use super::fixture::{DELAY_MS, Fixture, NEW_PHONE, PHONE, SERVER, THIRD_PHONE, refusal};
use crate::party::cluster::{Crash, KEY, now};

/// Frame numbers of an Ed25519 ceremony.
const COMMAND: u16 = 2;
const COMMAND_REPLY: u16 = 3;
const VOTE: u16 = 4;
const COMMIT: u16 = 5;

fn body_of(frame: &[u8]) -> &[u8] {
    &frame[40..frame.len() - 64]
}

/// The body of the frame that was sent `back` frames before the last.
fn sent_body(fixture: &Fixture, back: usize) -> Vec<u8> {
    body_of(&fixture.cluster.network.borrow().sent.iter().nth_back(back).unwrap().bytes).to_vec()
}

/// Edits one frame of the exchange in `call`, and signs all frames as their receivers expect.
pub(super) fn with_edit<T>(
    fixture: &Fixture,
    device: usize,
    target: u16,
    edit: impl Fn(&mut Vec<u8>) + 'static,
    call: impl FnOnce() -> T,
) -> T {
    let keys = [device, SERVER].map(|node| {
        IdentityKey::from_seed(fixture.cluster.keys[node].identity.dangerous_to_seed())
    });
    let mut transcripts = [*keys[1].public().as_bytes(); 2];
    fixture.cluster.network.borrow_mut().tamper = Some(Box::new(move |_, frame| {
        let number = u16::from_be_bytes([frame[34], frame[35]]);
        let (sender, mut body) = (usize::from(number % 2), body_of(frame).to_vec());
        if number == target {
            edit(&mut body);
        }
        for (end, body) in [(sender, body_of(frame)), (1 - sender, &body)] {
            let hash = transcript::hash(Tag::WALLET_FRAME).field(transcripts[end]);
            transcripts[end] = hash.field(&frame[2..34]).u16(number).field(body).digest();
        }
        let mut out = Writer::default();
        out.bytes(&frame[..36]).var(&body).bytes(&keys[sender].sign(&transcripts[1 - sender]));
        *frame = out.finish();
    }));
    let result = call();
    fixture.cluster.network.borrow_mut().tamper = None;
    result
}

/// The positions of the last envelope, which is the vote, and of the backup after it.
fn vote_layout(body: &[u8]) -> (Range<usize>, Range<usize>) {
    let end_of = |at: usize| at + 4 + Reader::new(&body[at..]).var("", usize::MAX).unwrap().len();
    let vote = (0..body[0]).fold(1..1, |last, _| last.end..end_of(last.end + 32));
    (vote.clone(), vote.end + 1..end_of(vote.end + 1))
}

fn replace(bytes: &mut Vec<u8>, old: &[u8], new: &[u8]) {
    let at = bytes.windows(old.len()).position(|window| window == old).unwrap();
    bytes.splice(at..at + old.len(), new.iter().copied());
}

#[derive(Clone, Copy, Debug)]
enum VoteFault {
    NoVote,
    NoBackup,
    OldBackup,
    NewEscrow,
}

#[test]
fn the_server_votes_only_after_the_devices_vote_and_a_valid_backup() {
    use VoteFault::{NewEscrow, NoBackup, NoVote, OldBackup};

    let (fixture, _) = Fixture::with_wallet();
    let (before, creation) = (fixture.snapshot(SERVER, "wallet"), sent_body(&fixture, 1));
    for fault in [NoVote, NoBackup, OldBackup, NewEscrow] {
        let old = creation.clone();
        let edit = move |body: &mut Vec<u8>| {
            let ((vote, backup), (_, old_backup)) = (vote_layout(body), vote_layout(&old));
            *body = match fault {
                NoVote => [&[body[0] - 1], &body[1..vote.start], &body[vote.end..]].concat(),
                NoBackup => [&body[..vote.end], &[0]].concat(),
                OldBackup => [&body[..backup.start], &old[old_backup], &[0]].concat(),
                NewEscrow => [&body[..backup.end], &old[old_backup.end..]].concat(),
            };
        };
        let error = refusal(with_edit(&fixture, PHONE, VOTE, edit, || fixture.refresh(PHONE, 1)));
        let expected = match fault {
            NoVote => WalletError::InvalidFrame,
            _ => WalletError::InvalidBackup,
        };
        assert_eq!((error, sent_body(&fixture, 0).len()), (expected, 1), "{fault:?}");
        assert_eq!(fixture.snapshot(SERVER, "wallet"), before);
    }
    fixture.refresh(PHONE, 1).unwrap();
    fixture.assert_one_sharing(PHONE);
}

#[test]
fn a_change_installs_only_the_approved_guardians() {
    let (fixture, card) = Fixture::with_wallet();
    let request = fixture.started(PHONE, &card);
    fixture.wait(DELAY_MS);
    let (approved, other) = (fixture.guardians.encode(), Fixture::new().guardians.encode());
    let substitute = move |bytes: &mut Vec<u8>| replace(bytes, &approved[1..], &other[1..]);

    let mut forged = request.encode();
    substitute(&mut forged);
    let by_server = fixture.change_guardians(&RecoveryRequest::decode(&forged).unwrap());
    assert_eq!(refusal(by_server), WalletError::WrongDevice);
    let by_device =
        with_edit(&fixture, PHONE, VOTE, substitute, || fixture.change_guardians(&request));
    assert_eq!(refusal(by_device), WalletError::InvalidBackup);
}

#[test]
fn the_server_checks_every_command_itself() {
    let (fixture, card) = Fixture::with_wallet();
    let send = |device, parts: &[&[u8]]| {
        let request = fixture.request(device, &card, &fixture.guardians).unwrap();
        let command = [&parts.concat()[..], &[0]].concat();
        let edit = move |body: &mut Vec<u8>| body.clone_from(&command);
        refusal(with_edit(&fixture, device, COMMAND, edit, || fixture.release(device, &request)))
    };
    let request = |device| fixture.request(device, &card, &fixture.guardians).unwrap();
    let (genuine, other) = (request(NEW_PHONE), request(THIRD_PHONE));
    let approvals: Vec<_> =
        fixture.approvals(&card, &genuine).iter().map(|it| it.encode().split_off(1)).collect();
    let start = |device, request: &RecoveryRequest, second: usize| {
        send(device, &[&[4], &request.encode()[1..], &[2], &approvals[0], &approvals[second]])
    };
    assert_eq!(start(NEW_PHONE, &genuine, 0), WalletError::TooFewGuardians);
    assert_eq!(start(THIRD_PHONE, &other, 1), WalletError::TooFewGuardians);
    assert_eq!(start(THIRD_PHONE, &genuine, 1), WalletError::WrongDevice);
    let generate: [&[u8]; 3] = [&[1, 1], &fixture.guardians.encode()[1..], &[0]];
    assert_eq!(send(THIRD_PHONE, &generate), WalletError::NameTaken);
    let (refresh, veto, rehearse) = ([3], [5], [8]);
    for command in [refresh, veto, rehearse] {
        assert_eq!(send(THIRD_PHONE, &[&command]), WalletError::WrongDevice);
    }
    assert_eq!(send(PHONE, &[&[99]]), WalletError::InvalidFrame);

    let (request, _) = fixture.released(NEW_PHONE, &card);
    let digest = transcript::hash(Tag::WALLET_REQUEST).field(&request.encode()[1..]).digest();
    // Finish, release and replace.
    for command in [7, 9, 10] {
        for device in [PHONE, THIRD_PHONE] {
            assert_eq!(send(device, &[&[command], &digest]), WalletError::WrongDevice);
        }
    }
}

#[test]
fn a_share_that_was_released_before_a_refresh_cannot_finish_a_recovery() {
    let (fixture, card) = Fixture::with_wallet();
    fixture.released(NEW_PHONE, &card);
    let old_release = sent_body(&fixture, 2);
    fixture.veto(PHONE).unwrap();
    fixture.refresh(PHONE, 1).unwrap();

    let (request, parts) = fixture.released(NEW_PHONE, &card);
    let before = fixture.snapshot(SERVER, "wallet");
    let edit = move |body: &mut Vec<u8>| body.clone_from(&old_release);
    let restore = || fixture.restore(NEW_PHONE, &request, &parts);
    with_edit(&fixture, NEW_PHONE, COMMAND_REPLY, edit, restore).unwrap_err();
    assert_eq!(
        fixture.cluster.records(NEW_PHONE, "replay.").len(),
        1,
        "the device dealt the share"
    );
    assert_eq!(fixture.snapshot(SERVER, "wallet"), before);
    restore().unwrap();
}

/// The sealed identity is false as well, which a recovery does not depend on.
#[test]
fn an_identity_in_the_escrow_never_leaves_the_server() {
    let fixture = Fixture::new();
    let fill_identity = |body: &mut Vec<u8>| *body.iter_mut().nth_back(40).unwrap() = 1;
    let generate = || fixture.generate(Purpose::Ed25519, &fixture.setup());
    let card = with_edit(&fixture, PHONE, VOTE, fill_identity, generate).unwrap().card();
    let (request, _) = fixture.released(NEW_PHONE, &card);

    let before = fixture.snapshot(SERVER, "");
    let release = || fixture.release(NEW_PHONE, &request);
    let reserved_command = |body: &mut Vec<u8>| body[0] = 6;
    let result = with_edit(&fixture, NEW_PHONE, COMMAND, reserved_command, release);
    assert_eq!((refusal(result), sent_body(&fixture, 0).len()), (WalletError::InvalidFrame, 1));
    assert_eq!(fixture.snapshot(SERVER, ""), before);
    fixture.veto(PHONE).unwrap();

    fixture.recover(THIRD_PHONE, &card);
    assert!(fixture.can_sign(THIRD_PHONE));
}

#[test]
fn an_identity_that_is_stored_as_released_stays_refused() {
    let (fixture, card) = Fixture::with_wallet();
    let (request, _) = fixture.released(NEW_PHONE, &card);
    let mut records = fixture.snapshot(SERVER, "");
    let released_flag = records.get_mut(&format!("wallet.{KEY}")).unwrap().last_mut().unwrap();
    assert_eq!(std::mem::replace(released_flag, 1), 2);
    fixture.roll_back(SERVER, &records);

    fixture.release(NEW_PHONE, &request).unwrap();
    assert_eq!(refusal(fixture.veto(PHONE)), WalletError::AlreadyReleased);
    now(fixture.cluster.open(SERVER).cancel_recovery(KEY)).unwrap();
    assert_eq!(refusal(fixture.refresh(PHONE, 1)), WalletError::AlreadyReleased);
    assert!(!fixture.can_sign(PHONE));

    fixture.recover(THIRD_PHONE, &card);
    assert!(fixture.can_sign(THIRD_PHONE));
}

#[test]
fn a_new_device_refuses_a_false_backup_and_another_key() {
    let ((fixture, card), (other, _)) = (Fixture::with_wallet(), Fixture::with_wallet());
    let (request, parts) = fixture.released(NEW_PHONE, &card);
    let [own, other] = [&fixture, &other].map(|it| it.wallet(SERVER).unwrap().public().encode());
    let restore = || refusal(fixture.restore(NEW_PHONE, &request, &parts));
    let other_key = move |body: &mut Vec<u8>| replace(body, &own, &other);
    assert_eq!(
        with_edit(&fixture, NEW_PHONE, COMMAND_REPLY, other_key, restore),
        WalletError::WrongWallet
    );
    assert_eq!(
        with_edit(&fixture, NEW_PHONE, COMMAND_REPLY, |body| damage(body), restore),
        WalletError::InvalidBackup
    );
    assert!(fixture.snapshot(NEW_PHONE, "wallet").is_empty());
}

/// Changes the backup or certificate that ends a body.
fn damage(body: &mut [u8]) {
    body[body.len() - 20] ^= 1;
}

#[test]
fn a_device_activates_nothing_without_a_valid_certificate_and_exit_kit() {
    let (fixture, exit_key) = (Fixture::new(), ExchangeKey::generate(&mut os_rng()).public());
    fixture.backend.exit_key.set(Some(exit_key));
    let generate = || fixture.generate(Purpose::Ed25519, &fixture.setup().with_exit_key(exit_key));
    let result = with_edit(&fixture, PHONE, COMMIT, |body| damage(body), generate);
    assert_eq!(refusal(result), WalletError::InvalidBackup);
    assert_eq!(refusal(fixture.wallet(PHONE)), WalletError::NotFound);

    // The certificate of that attempt does not complete a call with other guardians.
    let other = RecoverySetup::new(Guardians::single(GuardianKey::generate().guardian()));
    assert_eq!(refusal(fixture.generate(Purpose::Ed25519, &other)), WalletError::NameTaken);

    let wallet = generate().unwrap();
    let result =
        with_edit(&fixture, PHONE, COMMIT, |body| damage(body), || fixture.refresh(PHONE, 1));
    assert_eq!(refusal(result), WalletError::InvalidFrame);
    assert_eq!(fixture.wallet(PHONE).unwrap(), wallet);
    assert_eq!(fixture.sync(PHONE).unwrap().public().epoch().0, 1);
}

#[test]
fn old_frames_are_skipped_and_a_veto_cannot_be_replayed() {
    let (fixture, card) = Fixture::with_wallet();
    let cluster = &fixture.cluster;
    cluster.network.borrow_mut().sent.clear();
    fixture.veto(PHONE).unwrap();
    let recorded = cluster.network.borrow().sent.clone();
    let resend = |numbers: [usize; 2]| {
        for number in numbers {
            let (to, bytes) = (Recipient::One(cluster.id(SERVER)), recorded[number].bytes.clone());
            now(cluster.channel(PHONE).send(Outbound { to, bytes })).unwrap();
        }
    };
    fixture.started(NEW_PHONE, &card);
    fixture.call(PHONE, async |_| resend([0, 2]));
    let wallet = fixture.call(PHONE, async |party| {
        resend([0, 0]);
        party.sync_wallet(KEY).await.unwrap()
    });
    assert!(wallet.pending_recovery().is_some());
}

/// The server's half of an exit kit is sent with the certificate.
#[test]
fn only_the_wallets_device_gets_its_certificate() {
    let (fixture, card) = Fixture::with_wallet();
    let commit = sent_body(&fixture, 0);
    let certificate = Reader::new(&commit[1..]).var("certificate", usize::MAX).unwrap();
    fixture.cluster.network.borrow_mut().sent.clear();
    fixture.request(NEW_PHONE, &card, &fixture.guardians).unwrap();
    for sent in &fixture.cluster.network.borrow().sent {
        assert!(sent.bytes.windows(certificate.len()).all(|window| window != certificate));
    }
}

#[test]
fn a_server_cannot_replace_a_wallet_by_completing_the_recovery_of_another() {
    let (fixture, card) = Fixture::with_wallet();
    let (request, parts) = fixture.released(NEW_PHONE, &card);
    fixture.cluster.crashes[NEW_PHONE].replace(Some(Crash { write: 2, applied: false }));
    fixture.restore(NEW_PHONE, &request, &parts).unwrap_err();
    assert_eq!(fixture.wallet(SERVER).unwrap().device(), fixture.identity(NEW_PHONE));

    let (recovered, server) = (fixture.snapshot(SERVER, ""), fixture.identity(SERVER));
    fixture.roll_back(SERVER, &fixture.snapshot(SERVER, "identity"));
    let wallet = fixture.call(NEW_PHONE, async |party| {
        party.generate_wallet(KEY, Purpose::Ed25519, &server, &fixture.setup()).await.unwrap()
    });
    fixture.roll_back(SERVER, &recovered);
    assert_eq!(refusal(fixture.sync(NEW_PHONE)), WalletError::StaleShare);
    assert_eq!(fixture.wallet(NEW_PHONE).unwrap(), wallet);
}
