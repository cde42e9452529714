//! One method of a device wallet from a recorded state, with a hostile end that signs its changed
//! frames; or one changed message to or from a guardian. The wallet keeps its key, and no device
//! replaces another without the guardians and the delay.
#![no_main]

#[expect(dead_code, reason = "the target uses a part of it")]
#[path = "../../mpc-core/tests/party/channel/loopback.rs"]
mod loopback;

use std::io;

use libfuzzer_sys::fuzz_target;
use quorate_core::codec::Writer;
use quorate_core::id::{Epoch, Purpose};
use quorate_core::party::PartyError;
use quorate_core::party::wallet::{
    Approval, ExitKit, GuardianKey, GuardianPart, Guardians, PendingRecovery, RecoveryRelease,
    RecoveryRequest, RecoverySetup, Rehearsal, Wallet, WalletCard, WalletPolicy,
};
use quorate_core::transcript::{self, Tag};
use quorate_fuzz::{backups, last_round, parties::disturb, script::Script};

use self::loopback::{DEVICE, KEY, LoopbackParty, SERVER, TwoParties, deliver};

const DELAY_MS: u64 = 3_600_000;
/// Offsets in a wallet frame.
const EXCHANGE: usize = 2;
const NUMBER: usize = 34;
const BODY: usize = 40;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Method {
    Generate,
    Sync,
    Refresh,
    Rehearse,
    Request,
    StartUnapproved,
    Start,
    Veto,
    ReleaseEarly,
    Release,
    Restore,
}

struct Backend;

impl WalletPolicy for Backend {
    fn is_logged_in(&self) -> bool {
        true
    }

    fn delay_ms(&self) -> u64 {
        DELAY_MS
    }

    fn exit_key(&self) -> Option<[u8; 32]> {
        Some(backups::recovery().public())
    }

    async fn notify(&mut self, _: &PendingRecovery) -> io::Result<()> {
        Ok(())
    }
}

/// An honest recovery: the stores before each method, and the messages that people carry.
struct Recording {
    states: Vec<(Method, TwoParties)>,
    guardian: GuardianKey,
    setup: RecoverySetup,
    card: WalletCard,
    exit_kit: ExitKit,
    rehearsal: Rehearsal,
    request: RecoveryRequest,
    approvals: [Approval; 2],
    release: RecoveryRelease,
    parts: [GuardianPart; 2],
}

thread_local!(static RECORDING: Recording = Recording::new());

fuzz_target!(|bytes: &[u8]| RECORDING.with(|recording| {
    let script = &mut Script::new(bytes);
    match recording.states.get(script.below(16)) {
        Some((method, parties)) => recording.change_frames(*method, &copy(parties), script),
        None => recording.change_message(script),
    }
}));

fn copy(parties: &TwoParties) -> TwoParties {
    TwoParties { elapsed_ms: parties.elapsed_ms, ..parties.copy() }
}

fn call<T>(
    parties: &TwoParties,
    filter: impl FnMut(usize, Vec<u8>) -> Vec<Vec<u8>>,
    method: impl AsyncFnOnce(&mut LoopbackParty) -> T,
) -> T {
    let device = parties.id(DEVICE);
    parties.run(filter, method, async |it| it.serve_wallet(KEY, device, &mut Backend).await).0
}

fn honest<T>(
    parties: &TwoParties,
    method: impl AsyncFnOnce(&mut LoopbackParty) -> Result<T, PartyError>,
) -> T {
    call(parties, deliver, method).expect("an honest run")
}

fn wallets(parties: &TwoParties) -> [Option<Wallet>; 2] {
    let read = async |party: &mut LoopbackParty| party.wallet(KEY).await.ok();
    parties.run(deliver, read, read).into()
}

impl Recording {
    fn new() -> Self {
        let keys = [1, 2].map(|seed| GuardianKey::from_seed([seed; 32].into()));
        let guardians = Guardians::new(2, keys.iter().map(GuardianKey::guardian)).expect("2 of 2");
        let setup = RecoverySetup::new(guardians.clone());
        let (old, mut new) = (TwoParties::default(), TwoParties::default());
        new.stores[SERVER] = old.stores[SERVER].clone();
        let mut states = Vec::new();
        let mut record = |parties: &TwoParties, methods: &[Method]| {
            states.extend(methods.iter().map(|method| (*method, copy(parties))));
        };
        let server = old.keys(SERVER).identity.public();
        record(&old, &[Method::Generate]);
        let with_exit = setup.clone().with_exit_key(backups::recovery().public());
        let wallet = honest(&old, async |it| {
            it.generate_wallet(KEY, Purpose::Ed25519, &server, &with_exit).await
        });
        let card = wallet.card();
        record(&old, &[Method::Sync, Method::Refresh, Method::Rehearse]);
        let exit_kit = honest(&old, async |it| it.exit_kit(KEY).await).expect("an exit kit");
        let rehearsal = honest(&old, async |it| it.rehearse_recovery(KEY).await);
        record(&new, &[Method::Request]);
        let request = honest(&new, async |it| it.request_recovery(&card, &guardians).await);
        let code = request.code();
        let approvals =
            keys.each_ref().map(|it| it.approve(&card, &request, &code).expect("valid"));
        record(&new, &[Method::StartUnapproved, Method::Start]);
        honest(&new, async |it| it.start_recovery(&request, &approvals).await);
        record(&old, &[Method::Veto]);
        record(&new, &[Method::ReleaseEarly]);
        new.elapsed_ms = 2 * DELAY_MS;
        record(&new, &[Method::Release]);
        let release = honest(&new, async |it| it.release_backup(&request).await);
        let parts = keys.each_ref().map(|it| it.release(&card, &release, &code).expect("valid"));
        record(&new, &[Method::Restore]);
        let [guardian, _] = keys;
        Self {
            states,
            guardian,
            setup,
            card,
            exit_kit,
            rehearsal,
            request,
            approvals,
            release,
            parts,
        }
    }

    async fn run(&self, method: Method, party: &mut LoopbackParty) -> Result<(), PartyError> {
        let Self { card, request, approvals, setup, .. } = self;
        match method {
            Method::Generate => {
                party.generate_wallet(KEY, Purpose::Ed25519, &card.server(), setup).await.map(drop)
            }
            Method::Sync => party.sync_wallet(KEY).await.map(drop),
            Method::Refresh => party.refresh_wallet(KEY, Epoch(1)).await.map(drop),
            Method::Rehearse => party.rehearse_recovery(KEY).await.map(drop),
            Method::Request => party.request_recovery(card, request.guardians()).await.map(drop),
            Method::StartUnapproved => {
                party.start_recovery(request, &approvals[..1]).await.map(drop)
            }
            Method::Start => party.start_recovery(request, approvals).await.map(drop),
            Method::Veto => party.veto_recovery(KEY).await,
            Method::ReleaseEarly | Method::Release => party.release_backup(request).await.map(drop),
            Method::Restore => party.restore(request, &self.parts).await.map(drop),
        }
    }

    fn change_frames(&self, method: Method, parties: &TwoParties, script: &mut Script<'_>) {
        let (hostile, before, mut is_harmed) = (script.below(2), wallets(parties), false);
        let identities = [DEVICE, SERVER].map(|side| parties.keys(side).identity);
        let mut transcripts = [[0; 32]; 2];
        // After a change the two ends have different transcripts, so each frame is signed again
        // over that of its receiver.
        let filter = |side: usize, frame: Vec<u8>| {
            let number = u16::from_be_bytes([frame[NUMBER], frame[NUMBER + 1]]);
            if number == 0 {
                transcripts = [*self.card.server().as_bytes(); 2];
            }
            let mut append = |side: usize, body: &[u8]| {
                let hash = transcript::hash(Tag::WALLET_FRAME).field(transcripts[side]);
                transcripts[side] =
                    hash.field(&frame[EXCHANGE..NUMBER]).u16(number).field(body).digest();
                transcripts[side]
            };
            let mut body = frame[BODY..frame.len() - 64].to_vec();
            append(side, &body);
            let decision = if side == hostile { script.below(8) } else { 0 };
            is_harmed |= decision > 1;
            if decision >= 5 {
                script.change(&mut body);
            }
            let signature = identities[side].sign(&append(1 - side, &body));
            let mut signed = Writer::default();
            signed.bytes(&frame[..NUMBER]).u16(number).var(&body).bytes(&signature);
            disturb(script, if decision < 5 { decision } else { 0 }, signed.finish())
        };
        let result = call(parties, filter, async |party| self.run(method, party).await);
        let result = result.inspect(|()| last_round::count());
        if matches!(method, Method::StartUnapproved | Method::ReleaseEarly) {
            assert!(result.is_err() || is_harmed && hostile == SERVER, "{method:?} succeeded");
        } else {
            assert!(is_harmed || result.is_ok(), "{method:?} in an honest run: {result:?}");
        }
        let after = wallets(parties);
        let (before, after) = (&before[1 - hostile], &after[1 - hostile]);
        assert!(method == Method::Generate || after.iter().all(|it| it.card() == self.card));
        let Some(before) = before else { return };
        let after = after.as_ref().expect("the honest end keeps its wallet");
        // After the delay, the new device is entitled to finish.
        let may_restore = matches!(method, Method::Release | Method::Restore);
        assert!(may_restore || after.device() == before.device());
        if hostile == DEVICE && before.pending_recovery().is_none() {
            assert!(method == Method::Start || after.pending_recovery().is_none());
        }
    }

    fn change_message(&self, script: &mut Script<'_>) {
        let Self { guardian, card, request, .. } = self;
        /// Evaluates to the changed message if it decodes and differs from the genuine one.
        macro_rules! changed {
            ($type:ident, $genuine:expr) => {{
                let genuine = $genuine.encode();
                let bytes = script.edit(&genuine);
                let decoded = $type::decode(&bytes).ok();
                assert!(decoded.as_ref().map_or(bytes != genuine, |it| it.encode() == bytes));
                decoded.filter(|_| bytes != genuine)
            }};
        }
        let code = request.code();
        match script.below(8) {
            0 => assert!(
                changed!(WalletCard, card)
                    .is_none_or(|it| guardian.approve(&it, request, &code).is_err())
            ),
            1 => assert!(
                changed!(RecoveryRequest, request)
                    .is_none_or(|it| guardian.approve(card, &it, &code).is_err())
            ),
            2 => assert!(
                changed!(RecoveryRelease, self.release)
                    .is_none_or(|it| guardian.release(card, &it, &code).is_err())
            ),
            3 => {
                let answer = changed!(Rehearsal, self.rehearsal)
                    .and_then(|it| guardian.rehearse(card, &it).ok());
                assert!(self.rehearsal.confirmed_by(answer.as_slice()).is_empty());
            }
            4 => {
                let answer = guardian.rehearse(card, &self.rehearsal).expect("its part");
                assert!(
                    self.rehearsal.confirmed_by(changed!(Approval, answer).as_slice()).is_empty()
                );
            }
            5 => {
                let open =
                    |kit: &ExitKit| Some(*kit.open(backups::recovery()).ok()?.expose_secret());
                let secret = changed!(ExitKit, self.exit_kit).and_then(|it| open(&it));
                assert!(secret.is_none() || secret == open(&self.exit_kit));
            }
            6 => _ = changed!(GuardianPart, self.parts[0]),
            _ => drop(changed!(Guardians, request.guardians())),
        }
    }
}
