//! An exchange as release 5a494c80 runs it, written from the specification. Its id has no marker.

use quorate_core::codec::Writer;
use quorate_core::group::Ristretto255;
use quorate_core::identity::{ExchangeKey, IdentityKey};
use quorate_core::party::remote::RemoteTransport;
use quorate_core::party::wallet::WalletCard;
use quorate_core::session::{Outbound, Recipient};
use quorate_core::transcript::{self, Tag};
use quorate_core::{Transport as _, os_rng};
use quorate_wallet_server::HttpClient;

use crate::device::TIMEOUT_MS;

pub(super) struct OutdatedDevice {
    transport: RemoteTransport<HttpClient>,
    identity: IdentityKey,
    card: WalletCard,
    id: [u8; 32],
    number: u16,
    transcript: [u8; 32],
}

impl OutdatedDevice {
    pub(super) fn new(client: HttpClient, identity: IdentityKey, card: &WalletCard) -> Self {
        Self {
            transport: RemoteTransport::new(client, &identity, card.server(), card.name()).unwrap(),
            identity,
            card: card.clone(),
            id: ExchangeKey::generate(&mut os_rng()).public(),
            number: 0,
            transcript: *card.server().as_bytes(),
        }
    }

    /// Runs an exchange with one command that has no content. An error is the refusal's code.
    pub(super) async fn send(mut self, command: u8) -> Result<(), u8> {
        const CLOSE: u8 = 0;
        const NO_ENVELOPES: u8 = 0;

        let mut hello = Writer::default();
        hello.var(self.card.name().as_bytes()).bytes(self.identity.public().as_bytes());
        hello.bytes(&exchange_key(&self.identity).public()).u8(0);
        self.call(&hello.finish()).await.unwrap();

        self.call(&[command, NO_ENVELOPES]).await?;
        self.call(&[CLOSE, NO_ENVELOPES]).await
    }

    async fn call(&mut self, body: &[u8]) -> Result<(), u8> {
        let mut frame = Writer::default();
        frame.bytes(&[1, 17]).bytes(&self.id).u16(self.number).var(body);
        self.append(body);
        frame.bytes(&self.identity.sign(&self.transcript));
        let to = Recipient::One(self.card.server().node_id());
        self.transport.send(Outbound { to, bytes: frame.finish() }).await.unwrap();

        let deadline_ms = self.transport.now_ms() + TIMEOUT_MS;
        let frame = self.transport.receive(deadline_ms).await.unwrap().unwrap().bytes;
        let reply = &frame[40..frame.len() - 64];
        self.append(reply);
        match reply[0] {
            0 => Ok(()),
            code => Err(code),
        }
    }

    fn append(&mut self, body: &[u8]) {
        let hash = transcript::hash(Tag::WALLET_FRAME).field(self.transcript).field(self.id);
        self.transcript = hash.u16(self.number).field(body).digest();
        self.number += 1;
    }
}

fn exchange_key(identity: &IdentityKey) -> ExchangeKey {
    let hash = transcript::wide(Tag::WALLET_EXCHANGE).field(identity.dangerous_to_seed());
    ExchangeKey::dangerous_from_bytes(&hash.scalar::<Ristretto255>().encode().into()).unwrap()
}
