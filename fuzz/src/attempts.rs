//! A wallet with a relayer on each chain, and the approved transfers that its attempts claim to pay.

#[expect(dead_code, reason = "the target uses a part of the policy tests' fixture")]
#[path = "../../policy/tests/decisions/support.rs"]
mod support;

use std::sync::LazyLock;

use alloy_primitives::keccak256;
use bitcoin::hashes::Hash as _;
use bitcoin::secp256k1::Secp256k1;
use bitcoin::{CompressedPublicKey, ScriptBuf, WPubkeyHash};
use quorate_policy::amount::Amount;
use quorate_policy::chain::{Address, Asset, BitcoinAddress, BitcoinScript, Chain, Network};
use quorate_policy::evaluate::attempt::FirstSeen;
use quorate_policy::evaluate::entry::evaluate_with;
use quorate_policy::evaluate::{Facts, Fraction, Verdict};
use quorate_policy::governance::Installed;
use quorate_policy::intent::{Intent, SignedIntent};
use quorate_policy::ledger::Ledger;
use quorate_policy::payload::{Attempt, Claim, TransferIntent, round_id};
use quorate_policy::solana::TokenProgram;
use quorate_policy::solana::attempt::{SolanaOptions, SolanaToken, solana_attempt};
use quorate_policy::solana::marker::Marker;
use quorate_policy::transaction::{RootKey, Scheme, WalletKeys, decode};
use sha2::{Digest as _, Sha256};

use self::support::{GOVERNANCE, HOUR, MINUTE, NOW};
use crate::wallet::{Keys, PATH};

/// The amount of every transfer, in base units.
pub const AMOUNT: u64 = 30_000;
/// The fee cap of every transfer, and a third of each wallet's `max_fee`.
pub const FEE_CAP: u64 = 2_000_000;
/// The recipient's bytes on all chains, repeated to the length of an address.
pub const RECIPIENT: u8 = 0xee;
/// The same for the token.
pub const TOKEN: u8 = 0x70;
/// The decimals of the token.
const DECIMALS: u8 = 6;

const RELAYER: &str = "svc:relayer";

/// A wallet of the fixture.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Wallet {
    Ethereum,
    Segwit,
    Taproot,
    Solana,
    Tron,
}

/// The transfers that an attempt claims.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Claims {
    /// A cancellation.
    None,
    Coin,
    /// On Bitcoin, two transfers of the coin.
    Token,
}

/// One wallet with the claims of one attempt.
pub struct Case {
    pub wallet: Wallet,
    pub claims: Claims,
    pub transfers: Vec<SignedIntent>,
    policy: Installed,
}

/// Every wallet with every kind of claims. An input's first byte selects one.
pub static CASES: LazyLock<Vec<Case>> = LazyLock::new(|| {
    let wallets = [Wallet::Ethereum, Wallet::Segwit, Wallet::Taproot, Wallet::Solana, Wallet::Tron];
    let of = |wallet| [Claims::None, Claims::Coin, Claims::Token].map(|it| Case::new(wallet, it));
    wallets.into_iter().flat_map(of).collect()
});

/// Returns the script that Bitcoin's transfers pay.
#[must_use]
pub fn recipient_script() -> ScriptBuf {
    ScriptBuf::new_p2wpkh(&WPubkeyHash::from_byte_array([RECIPIENT; 20]))
}

/// Returns a Tron address, as transactions hold it, of one repeated byte.
#[must_use]
pub fn tron_address(byte: u8) -> Vec<u8> {
    [&[0x41][..], &[byte; 20]].concat()
}

/// Returns the address of the Solana wallet.
#[must_use]
pub fn solana_address() -> Address {
    Address::from_bytes(support::wallet_key())
}

/// Returns the script of the Bitcoin wallet's key at a path below its own.
#[must_use]
pub fn own_script(wallet: Wallet, below: &[u32]) -> ScriptBuf {
    let key = wallet.keys().public_key_at(&[&PATH, below].concat()).expect("a key");
    let key = CompressedPublicKey::from_slice(&key).expect("a point");
    if wallet == Wallet::Taproot {
        ScriptBuf::new_p2tr(&Secp256k1::verification_only(), key.0.into(), None)
    } else {
        ScriptBuf::new_p2wpkh(&key.wpubkey_hash())
    }
}

/// Returns the call of a token that pays the transfer, on Ethereum or Tron.
#[must_use]
pub fn token_call() -> Vec<u8> {
    let selector = &keccak256("transfer(address,uint256)")[..4];
    [selector, &[0; 12], &[RECIPIENT; 20], &[0; 24], &AMOUNT.to_be_bytes()].concat()
}

impl Wallet {
    #[must_use]
    pub fn chain(self) -> Chain {
        let name = match self {
            Self::Ethereum => "ethereum:1",
            Self::Segwit | Self::Taproot => "bitcoin:regtest",
            Self::Solana => "solana:devnet",
            Self::Tron => "tron:nile",
        };
        Chain::parse(name).expect("a chain")
    }

    #[must_use]
    pub fn keys(self) -> &'static dyn WalletKeys {
        static SECP: LazyLock<[Keys; 2]> =
            LazyLock::new(|| [Scheme::Ecdsa, Scheme::Bip340].map(Keys::new));
        static ED25519: LazyLock<RootKey> = LazyLock::new(|| support::root(support::wallet_key()));
        match self {
            Self::Solana => &*ED25519,
            Self::Taproot => &SECP[1],
            Self::Ethereum | Self::Segwit | Self::Tron => &SECP[0],
        }
    }

    const fn is_bitcoin(self) -> bool {
        matches!(self, Self::Segwit | Self::Taproot)
    }

    fn address(self, byte: u8) -> Address {
        match self {
            Self::Ethereum => Address::Ethereum([byte; 20]),
            Self::Segwit | Self::Taproot => {
                let script = BitcoinScript::read(&recipient_script()).expect("a standard script");
                Address::Bitcoin(BitcoinAddress::new(Network::Regtest, script))
            }
            Self::Solana => Address::from_bytes([byte; 32]),
            Self::Tron => Address::parse(&bitcoin::base58::encode_check(&tron_address(byte)))
                .expect("an address"),
        }
    }

    /// Returns the name of the chain's token standard.
    const fn token_standard(self) -> Option<&'static str> {
        match self {
            Self::Ethereum => Some("erc20"),
            Self::Segwit | Self::Taproot => None,
            Self::Solana => Some("spl"),
            Self::Tron => Some("trc20"),
        }
    }

    fn token(self) -> Option<Asset> {
        let name = format!("{}:{}", self.token_standard()?, self.address(TOKEN));
        Some(Asset::parse(&name).expect("an asset"))
    }

    fn policy(self) -> Installed {
        let (chain, key_id, max_fee) = (self.chain(), "11".repeat(32), 3 * FEE_CAP);
        let relayer = hex::encode(support::public(RELAYER, "key"));
        let rest = match self.token_standard().zip(self.token()) {
            Some((standard, token)) => format!(
                "kinds = ['transfer', '{standard}_transfer']\n\
                 [[asset]]\nchain = '{chain}'\nasset = '{token}'\nname = 'T'\ndecimals = {DECIMALS}"
            ),
            None => "kinds = ['transfer']\npath = 'm/3'\nchildren = 'm/3/0/*'".to_owned(),
        };
        let tables = format!(
            "[[wallet]]\nid = 'hot'\nkey_id = '{key_id}'\nchain = '{chain}'\nmax_fee = '{max_fee}'\n{rest}\n\
             [[relayer]]\nid = '{RELAYER}'\nkey = '{relayer}'\nwallets = ['hot']\n\
             cancellations = {{ count = 2, window = '1d' }}\n\
             [[rule]]\nid = 'pay'\neffect = 'allow'\nmatch = {{}}\n"
        );
        support::installed(&support::document_of(
            1,
            None,
            &[GOVERNANCE, &support::people(), &tables],
        ))
    }

    fn intent(self, raw_tx: Vec<u8>, initiator: &str) -> Intent {
        let (wallet, chain) = ("hot".to_owned(), self.chain().to_string());
        Intent { wallet, chain, ..support::intent_of(raw_tx, initiator) }
    }

    fn transfer(self, asset: Asset, idempotency_key: &str, created_ms: u64) -> SignedIntent {
        let payment = TransferIntent {
            asset,
            amount: Amount::from_u64(AMOUNT),
            stated_amount: String::new(),
            recipient: self.address(RECIPIENT),
            memo: String::new(),
            fee_cap: Some(Amount::from_u64(FEE_CAP)),
            authorization: Vec::new(),
        };
        support::submit(Intent {
            idempotency_key: idempotency_key.to_owned(),
            created_ms,
            expires_ms: created_ms + 24 * HOUR,
            ..self.intent(payment.encode(), "svc:payout")
        })
    }

    /// Returns a transfer that expired a year ago.
    #[must_use]
    pub fn expired_transfer(self) -> SignedIntent {
        self.transfer(Asset::Native, "old", NOW - 365 * 24 * HOUR)
    }
}

impl Case {
    fn new(wallet: Wallet, claims: Claims) -> Self {
        let assets = match claims {
            Claims::None => Vec::new(),
            Claims::Coin => vec![Asset::Native],
            Claims::Token => wallet.token().map_or(vec![Asset::Native; 2], |token| vec![token]),
        };
        let transfers = assets.into_iter().zip(["1", "2"]);
        let transfers = transfers.map(|(asset, key)| wallet.transfer(asset, key, NOW - MINUTE));
        Self { wallet, claims, transfers: transfers.collect(), policy: wallet.policy() }
    }

    /// Returns the highest fee that its attempt may cost.
    #[must_use]
    pub const fn fee_limit(&self) -> u64 {
        if self.transfers.is_empty() { 3 * FEE_CAP } else { self.transfers.len() as u64 * FEE_CAP }
    }

    /// Evaluates the relayer's attempt with this transaction. Returns `None` if it fits no intent.
    #[must_use]
    pub fn evaluate(&self, transaction: &[u8]) -> Option<Verdict> {
        let claim = |transfer: &SignedIntent| Claim {
            transfer: transfer.clone(),
            conflict_key: self.conflict_key(transfer, transaction).unwrap_or_default(),
            ended: Vec::new(),
        };
        let claims = self.transfers.iter().map(claim).collect();
        let attempt = Attempt { transaction: transaction.to_vec(), number: 0, claims };
        let intent =
            Intent { expires_ms: NOW + MINUTE, ..self.wallet.intent(attempt.encode(), RELAYER) };
        let signed = SignedIntent::sign(intent, &support::initiator_key(RELAYER)).ok()?;
        let ledger = Ledger::new();
        let facts = Facts {
            now_ms: NOW,
            first_seen_ms: None,
            frozen: false,
            ledger: &ledger.view(signed.digest()),
            share_of_limit: Fraction::WHOLE,
        };
        let keys = self.wallet.keys();
        Some(evaluate_with(&self.policy, keys, &signed, &[], &facts, &FirstSeen::new()))
    }

    /// Builds the Solana message that pays its transfer.
    #[must_use]
    pub fn solana_message(&self, program: TokenProgram, options: SolanaOptions) -> Option<Vec<u8>> {
        let transfer = self.transfers.first()?;
        let payment = TransferIntent::decode(&transfer.intent().raw_tx).ok()?;
        let token = Some(SolanaToken { program, decimals: DECIMALS });
        solana_attempt(solana_address(), &Marker::of(transfer), &payment, token, options)
    }

    /// Returns the digest that a claim must name, which mutations cannot find.
    fn conflict_key(&self, transfer: &SignedIntent, transaction: &[u8]) -> Option<[u8; 32]> {
        match self.wallet {
            Wallet::Solana => Some(round_id(&transfer.digest(), 0)),
            Wallet::Tron => Some(Sha256::digest(transaction).into()),
            wallet => {
                let path: &[u32] = if wallet.is_bitcoin() { &PATH } else { &[] };
                let decoded = decode(wallet.chain(), transaction, wallet.keys(), path).ok()?;
                Some(decoded.conflicts.first()?.digest())
            }
        }
    }
}
