//! The review of batches that third-party libraries have built.
#![expect(clippy::unwrap_in_result, reason = "the result is the one under test")]

mod evm;
mod psbt;
mod server;
mod settings;
mod solana;

use std::collections::BTreeMap;
use std::sync::LazyLock;

use quorate_core::hd::DerivationPath;
use quorate_core::id::Purpose;
use quorate_core::party::channel::{Item, Scheme, example_key};
use quorate_wallet_server::SigningBatch;
use quorate_wallet_server::review::{PayloadSummary, Refusal, Review, Reviewer, SettingsError};

const SETTINGS: &str = r#"
bitcoin_path = "m/84"
asset = [
  { chain = "ethereum:1", asset = "erc20:0x1111111111111111111111111111111111111111", name = "USD", decimals = 6 },
  { chain = "ethereum:1", asset = "erc20:0x2222222222222222222222222222222222222222", name = "ART", decimals = 0 },
]
limit = [
  { chain = "ethereum:1", asset = "native", amount = "1 ETH", window = "24h" },
  { chain = "ethereum:1", asset = "erc20:0x1111111111111111111111111111111111111111", amount = "1,000 USD", window = "24h" },
  { chain = "ethereum:1", asset = "erc20:0x2222222222222222222222222222222222222222", amount = "2 ART", window = "24h" },
  { chain = "ethereum:137", asset = "native", amount = "50 POL", window = "24h" },
  { chain = "solana:mainnet", asset = "native", amount = "10 SOL", window = "24h" },
  { chain = "solana:mainnet", asset = "spl:EPjFWdd5AufqSSqeM2qN1xzybapC8G4wEGGkZwyTDt1v", amount = "5000", window = "24h" },
  { chain = "solana:mainnet", asset = "spl:So11111111111111111111111111111111111111112", amount = "6000", window = "24h" },
  { chain = "bitcoin:mainnet", asset = "native", amount = "0.1 BTC", window = "24h" },
]
"#;

/// The positions of the limits in [`SETTINGS`].
const ETH: usize = 0;
const USD: usize = 1;
const ART: usize = 2;
const POL: usize = 3;
const SOL: usize = 4;
const SPL: usize = 5;
const WRAPPED_SOL: usize = 6;
const BTC: usize = 7;

static REVIEWER: LazyLock<Reviewer> = LazyLock::new(|| reviewer(SETTINGS).unwrap());

fn reviewer(settings: &str) -> Result<Reviewer, SettingsError> {
    Ok(Reviewer::builder(&toml::from_str(settings).unwrap())?.forget_replaced_limits())
}

fn public_key(purpose: Purpose, path: &[u32]) -> Vec<u8> {
    example_key(purpose).unwrap().derive(&DerivationPath::new(path).unwrap()).unwrap().public_key
}

#[derive(Clone)]
struct Batch {
    purpose: Purpose,
    items: Vec<Item>,
    context: Vec<u8>,
}

impl Batch {
    /// One item of the root key.
    fn new(purpose: Purpose, scheme: Scheme, preimage: impl Into<Vec<u8>>) -> Self {
        let item = Item::new(scheme, DerivationPath::new([]).unwrap(), preimage);
        Self { purpose, items: vec![item], context: Vec::new() }
    }

    fn and(mut self, other: Self) -> Self {
        self.items.extend(other.items);
        self
    }

    fn at(mut self, path: &[u32]) -> Self {
        self.items[0].path = DerivationPath::new(path).unwrap();
        self
    }

    fn with_scheme(mut self, scheme: Scheme) -> Self {
        self.items.iter_mut().for_each(|item| item.scheme = scheme);
        self
    }

    fn with_context(self, context: impl Into<Vec<u8>>) -> Self {
        Self { context: context.into(), ..self }
    }

    fn review(&self, reviewer: &Reviewer) -> Result<Review, Refusal> {
        let public = example_key(self.purpose).unwrap();
        let mut batch = SigningBatch::new("alice", &public, &self.items);
        batch.context = &self.context;
        reviewer.review(batch)
    }

    /// Checks the amount for each limit, by its position.
    #[track_caller]
    fn assert_charges(&self, expected: &[(usize, u128)]) {
        let charges = self.review(&REVIEWER).unwrap().charges;
        let found = BTreeMap::from_iter(charges.iter().map(|it| (it.counter(), it.amount())));
        let limits = REVIEWER.limits();
        let expected = expected.iter().map(|&(at, amount)| (limits[at].counter.as_str(), amount));
        assert_eq!(found, expected.collect());
        assert_eq!(found.len(), charges.len());
    }

    #[track_caller]
    fn assert_declined(&self, words: &str) {
        match self.review(&REVIEWER) {
            Err(Refusal::Declined { reason, .. }) => {
                assert!(reason.contains(words) && reason.len() <= 256, "{reason}");
            }
            other => panic!("{other:?}"),
        }
    }

    #[track_caller]
    fn assert_undecoded(&self) -> PayloadSummary {
        match self.review(&REVIEWER) {
            Err(Refusal::Undecoded { reason, payload, .. }) if reason.len() <= 256 => *payload,
            other => panic!("{other:?}"),
        }
    }

    /// Checks that a text is declined by default, and free where texts are allowed.
    #[track_caller]
    fn assert_text(&self) {
        self.assert_declined("does not sign texts");
        let review = self.review(&reviewer(&format!("texts = true\n{SETTINGS}")).unwrap()).unwrap();
        assert_eq!(review.charges, []);
        assert_eq!(review.payloads[0].transfers[0].kind, "message");
    }

    /// Checks that a change to any byte of a preimage is noticed, where the context is the payload.
    #[track_caller]
    fn assert_bound_to_context(&self) {
        let last = self.items.len() - 1;
        for position in (0..self.items[last].preimage.len()).step_by(7) {
            let mut altered = self.clone();
            altered.items[last].preimage[position] ^= 1;
            altered.assert_declined("");
        }
    }
}
