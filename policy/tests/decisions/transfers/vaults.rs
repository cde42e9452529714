//! Vaults: limits count only the fee of a plain payment to one.

use std::assert_matches;

use alloy_consensus::{SignableTransaction as _, TxEip1559};
use quorate_policy::chain::{BitcoinAddress, BitcoinScript, Network};
use quorate_policy::document::Document;
use quorate_policy::governance::{Change, KeyOperationError, classify};
use quorate_policy::id::WalletId;
use quorate_policy::payload::round_id;
use quorate_policy::records::{GovernanceRecord, Moment, RecordSet};
use quorate_policy::solana::TokenProgram;
use quorate_policy::solana::attempt::{SolanaOptions, SolanaToken, solana_attempt};
use quorate_policy::solana::build::Instruction;
use quorate_policy::solana::marker::Marker;
use quorate_policy::statement::{KeyRef, Retirement};
use quorate_testkit::edit::EditText as _;

use super::ethereum::{account, call, coins, nonce_key};
use super::*;
use crate::chains::psbt::{Case as Psbt, unknown_party};
use crate::decisions::chains::{DESK, OTHER, TOKEN, at, number, word};
use crate::decisions::passkeys::{GOVERNORS, successor};
use crate::decisions::restrictions::book;
use crate::decisions::safe_schema::with_schema;
use crate::decisions::transfers::bitcoin;
use crate::statements::key_ref;

const USDC: Asset = Asset::Erc20(TOKEN);
/// The limit of each asset on the EVM chain, in base units: 0.01 ETH.
const LIMIT: u64 = 10_000_000_000_000_000;
/// 100,000 gas at 1 gwei.
const EVM_FEE: u64 = 100_000_000_000_000;

/// Returns a policy in schema 4, with a vault of its first wallet.
pub(super) fn with_vault(text: &str, vault: Address) -> String {
    with_schema(4, text).edit_first("max_fee =", &format!("vaults = ['{vault}']\nmax_fee ="))
}

/// Returns a rule for any recipient, which limits these assets for each transaction and each day.
pub(super) fn limited(assets: &[Asset], max: u64) -> String {
    let limits = assets.iter().map(|asset| {
        format!(
            "{{ scope = 'tx', asset = '{asset}', max = '{max}' }}, \
             {{ scope = 'wallet', window = '1d', asset = '{asset}', max = '{max}' }}"
        )
    });
    format!("{ANYWHERE}limits = [{}]\n", Vec::from_iter(limits).join(", "))
}

/// Returns the EVM fixture with `DESK` as its vault.
fn party(rules: &str) -> Party {
    Party::new(&with_vault(&ethereum::text(rules), at(DESK)), ethereum::keys())
}

impl Party {
    pub(super) fn raw_request(&self, transaction: Vec<u8>) -> SignedIntent {
        submit(self.intent(transaction, "svc:payout", "raw"))
    }

    /// Returns one EVM payment as a raw request, as a transfer and as that transfer's attempt.
    fn requests(&self, asset: Asset, to: [u8; 20], amount: u64) -> [SignedIntent; 3] {
        let transaction = if asset == Asset::Native {
            coins(to, amount, 0)
        } else {
            call("transfer(address,uint256)", &[word(to), number(amount)], 0)
        };
        let bytes = transaction.encoded_for_signing();
        let transfer = self.transfer(&payment(asset, amount, at(to)), "1");
        let attempt = self.attempt(bytes.clone(), 0, vec![claim(&transfer, nonce_key(0))]);
        [self.raw_request(bytes), transfer, attempt]
    }

    /// Returns the recipient and the amount of each debit of an approved request. The fee has no
    /// recipient.
    #[track_caller]
    fn counted(&self, signed: &SignedIntent) -> Vec<(Option<Address>, u64)> {
        let approved = self.approved(signed, &[]);
        let debits = approved.debits().iter();
        debits.map(|debit| (debit.destination, debit.amount.to_u64().unwrap())).collect()
    }

    #[track_caller]
    pub(super) fn assert_counts_only_fee(&self, signed: &SignedIntent) {
        let counted = self.counted(signed);
        assert_matches!(counted[..], [(None, _)], "{counted:?}");
    }

    fn shows_vault(&self, signed: &SignedIntent) -> bool {
        self.summary(signed).lines.all().join("\n").contains("is a vault of the wallet")
    }
}

#[test]
fn five_times_the_limit_reaches_a_vault_and_nobody_else() {
    let party = party(&limited(&[Asset::Native, USDC], LIMIT));
    for asset in [Asset::Native, USDC] {
        let [raw, transfer, attempt] = party.requests(asset, DESK, 5 * LIMIT);
        assert!(party.is_ready(&transfer, &[]) && party.shows_vault(&transfer));
        for signed in [raw, attempt] {
            assert_eq!(party.counted(&signed), [(None, EVM_FEE)]);
        }

        for signed in party.requests(asset, OTHER, 5 * LIMIT) {
            party.assert_denied(&signed, Code::Limit, "");
        }
    }
}

#[test]
fn the_fee_of_a_payment_to_a_vault_must_fit_the_limit() {
    let limit =
        format!("{{ scope = 'wallet', window = '1d', asset = 'native', max = '{}' }}", EVM_FEE - 1);
    let party = party(&format!("{ANYWHERE}limits = [{limit}]"));
    let [raw, _, attempt] = party.requests(Asset::Native, DESK, LIMIT);
    for signed in [raw, attempt] {
        party.assert_denied(&signed, Code::Limit, "");
    }
}

#[test]
fn a_payment_to_a_vault_needs_a_rule_and_the_approvals_for_its_amount() {
    let party = party(&format!(
        "{ANYWHERE}[[rule]]\nid = 'large'\neffect = 'allow'\nrequire = [{{ group = 'risk', min = 1 }}]\n\
         match = {{ asset = 'native', amount_over = '{LIMIT}' }}"
    ));
    let [raw, transfer, attempt] = party.requests(Asset::Native, DESK, 5 * LIMIT);
    for signed in [&raw, &transfer, &attempt] {
        assert_eq!(needs(&party.decide(signed, &[])), [Code::ApprovalsMissing]);
    }
    party.approved(&raw, &[party.vote(&raw, "dave", Decision::Approve)]);
    party.approved(&attempt, &[party.vote(&transfer, "dave", Decision::Approve)]);

    let listed_only = self::party(&ANYWHERE.edit("{}", "{ to = 'allowlist' }"));
    for signed in [&raw, &transfer, &attempt] {
        assert!(!denied(&listed_only.decide(signed, &[])).is_empty());
    }
}

#[test]
fn a_payment_to_a_vault_is_charged_to_no_budget() {
    let party =
        party(&format!("{ANYWHERE}[[budget]]\nid = 'cap'\nmax = '0.01 ETH'\nwindow = '24h'\n"));
    let [raw, transfer, attempt] = party.requests(Asset::Native, DESK, 5 * LIMIT);
    assert!(party.is_ready(&transfer, &[]));
    for signed in [raw, attempt] {
        let approved = party.approved(&signed, &[]);
        assert!(approved.metered().iter().all(|demand| !demand.meter.is_budget()));
    }

    for signed in party.requests(Asset::Native, OTHER, 5 * LIMIT) {
        party.assert_denied(&signed, Code::Limit, "budget cap");
    }
}

#[test]
fn an_allowance_or_a_call_that_names_a_vault_counts() {
    let rule = limited(&[Asset::Native, USDC], LIMIT);
    let call_rule = format!(
        "[[rule]]\nid = 'call'\neffect = 'allow'\nmatch = {{ contract = '{}', selector = '0x01020304' }}\n{}",
        at(DESK),
        rule.strip_prefix(ANYWHERE).unwrap()
    );
    let text = ethereum::text(&(rule + &call_rule));
    let text = with_vault(&text.edit("'message'", "'contract_call'"), at(DESK));
    let party = Party::new(&text, ethereum::keys());
    let amount = number(5 * LIMIT);
    for transaction in [
        call("approve(address,uint256)", &[word(DESK), amount], 0),
        call("transferFrom(address,address,uint256)", &[word(account(&[])), word(DESK), amount], 0),
        TxEip1559 { input: vec![1, 2, 3, 4].into(), ..coins(DESK, 5 * LIMIT, 0) },
    ] {
        let signed = party.raw_request(transaction.encoded_for_signing());
        assert!(!party.shows_vault(&signed), "{transaction:?}");
        party.assert_denied(&signed, Code::Limit, "");
    }
}

#[test]
fn a_named_deposit_address_counts_even_if_it_is_a_vault() {
    let child = account(&[1, 7]);
    let text = with_vault(&ethereum::text(&limited(&[Asset::Native], LIMIT)), at(child));
    let party = Party { selector: "hot/to/7", ..Party::new(&text, ethereum::keys()) };
    for signed in party.requests(Asset::Native, child, 5 * LIMIT) {
        party.assert_denied(&signed, Code::Limit, "");
    }
}

fn bitcoin_address(seed: u8) -> Address {
    let script = BitcoinScript::read(&unknown_party(seed)).unwrap();
    Address::Bitcoin(BitcoinAddress::new(Network::Regtest, script))
}

fn bitcoin_party(limit: u64) -> Party {
    let text = bitcoin::text(&limited(&[Asset::Native], limit));
    Party::new(&with_vault(&text, bitcoin_address(1)), bitcoin::keys())
}

#[test]
fn a_bitcoin_payment_to_a_vault_counts_only_its_fee_unless_it_has_data() {
    let party = bitcoin_party(18_000);
    let outputs = vec![bitcoin::output(unknown_party(1), 90_000), bitcoin::change(&[3], 9_000)];
    let mut psbt = Psbt { outputs, ..bitcoin::batch() };
    let transfers = [bitcoin::transfer(&party, &unknown_party(1), 90_000)];
    assert!(party.is_ready(&transfers[0], &[]));
    for signed in
        [party.raw_request(psbt.maps(0).write()), bitcoin::attempt(&party, &psbt, &transfers)]
    {
        assert_eq!(party.counted(&signed), [(None, 1_000)]);
    }

    psbt.outputs.push(bitcoin::output(::bitcoin::ScriptBuf::new_op_return([1]), 0));
    party.assert_denied(&party.raw_request(psbt.maps(0).write()), Code::Limit, "");
}

#[test]
fn a_batch_counts_the_payment_beside_that_to_a_vault() {
    let party = bitcoin_party(32_000);
    let transfers = [(1, 40_000), (2, 30_000)]
        .map(|(seed, satoshi)| bitcoin::transfer(&party, &unknown_party(seed), satoshi));
    let psbt = bitcoin::batch();
    for signed in
        [party.raw_request(psbt.maps(0).write()), bitcoin::attempt(&party, &psbt, &transfers)]
    {
        assert_eq!(party.counted(&signed), [(Some(bitcoin_address(2)), 30_000), (None, 2_000)]);
        bitcoin_party(31_999).assert_denied(&signed, Code::Limit, "");
    }
}

#[test]
fn a_solana_payment_to_a_vault_counts_only_its_fee_unless_it_has_a_memo() {
    let vault = place(1);
    let mint = Asset::SplMint([60; 32]);
    let wallet = "kinds = ['transfer', 'spl_transfer']\nmax_fee = '100000'";
    let text = policy_text("solana:devnet", wallet, &limited(&[Asset::Native, mint], SOL));
    let party = Party::new(&with_vault(&text, vault), root(wallet_key()));

    let own = Address::from_bytes(wallet_key());
    let options = SolanaOptions { blockhash: [4; 32], unit_limit: 60_000, unit_price: 1 };
    let token = SolanaToken { program: TokenProgram::Token, decimals: 6 };
    for (asset, token) in [(Asset::Native, None), (mint, Some(token))] {
        let requests = |memo: &str| {
            let payment =
                TransferIntent { memo: memo.to_owned(), ..payment(asset, 5 * SOL, vault) };
            let transfer = party.transfer(&payment, "1");
            let raw = solana_attempt(own, &Marker::of(&transfer), &payment, token, options);
            let claims = vec![claim(&transfer, round_id(&transfer.digest(), 0))];
            [transfer, party.attempt(raw.unwrap(), 0, claims)]
        };
        let [transfer, attempt] = requests("");
        assert!(party.is_ready(&transfer, &[]));
        party.assert_counts_only_fee(&attempt);
        for signed in requests("tag 7") {
            party.assert_denied(&signed, Code::Limit, "");
        }
    }

    let both = party.raw_request(message(&[(vault, 5 * SOL), (place(2), 7)], &[], 3));
    assert_eq!(party.counted(&both), [(Some(place(2)), 7), (None, FEE)]);
    let tagged = message(&[(vault, 5 * SOL)], &[Instruction::memo("tag 7")], 3);
    party.assert_denied(&party.raw_request(tagged), Code::Limit, "");
}

#[test]
fn invalid_vaults_are_refused() {
    let valid = with_vault(&ethereum::text(ANYWHERE), at(DESK));
    let with_count = |count: u8| {
        let vaults = Vec::from_iter((1..=count).map(|byte| at([byte; 20]).to_string()));
        valid.edit(&at(DESK).to_string(), &vaults.join("', '"))
    };
    assert_eq!(parse(&with_count(16)).wallets().values().next().unwrap().vaults.len(), 16);

    for (text, words) in [
        (valid.edit("schema = 4", "schema = 3"), "vaults need schema 4"),
        (with_count(17), "at most 16 vaults"),
        (with_vault(&ethereum::text(ANYWHERE), place(1)), "is not an address on ethereum:1"),
    ] {
        let error = Document::parse(text.as_bytes()).unwrap_err().to_string();
        assert!(error.contains(words), "{error}");
    }
}

#[test]
fn a_new_vault_loosens_and_its_removal_tightens() {
    let text = ethereum::text(ANYWHERE);
    let without = parse(&with_schema(4, &text));
    let [desk, other] = [DESK, OTHER].map(|vault| parse(&with_vault(&text, at(vault))));

    let reason = format!("wallet hot may pay any amount to the new vault {}", at(DESK));
    for before in [&without, &other] {
        let found = classify(before, &desk);
        assert!(found.change == Change::Loosen && found.loosened.contains(&reason), "{reason}");
    }
    assert_eq!(classify(&desk, &without).change, Change::Tighten);
}

#[test]
fn removing_a_bitcoin_vault_loosens_only_while_a_rule_of_its_wallet_names_it() {
    let vault = bitcoin_address(1);
    let other = format!(
        "[[wallet]]\nid = 'other'\nkey_id = '{}'\nchain = 'bitcoin:regtest'\n\
         kinds = ['transfer']\nmax_fee = '50000'\nmax_change_index = 19\n",
        "ab".repeat(32)
    );
    for (wallet, change) in [("hot", Change::Loosen), ("other", Change::Tighten)] {
        let rule = format!(
            "[[rule]]\nid = 'cold'\neffect = 'allow'\nmatch = {{ wallet = '{wallet}', to = ['{vault}'] }}\n"
        );
        let text = bitcoin::text(&format!("{other}{rule}"));
        let [with, without] = [with_vault(&text, vault), with_schema(4, &text)];
        assert_eq!(classify(&parse(&with), &parse(&without)).change, change, "{wallet}");
    }
}

#[test]
fn a_key_is_not_retired_while_one_of_its_addresses_is_a_vault() {
    let check = |book: &RecordSet, key| {
        let key = KeyRef { key, ..key_ref() };
        let order = Retirement { request: [8; 32], key, reason: "unused".into() };
        book.check_key_is_no_vault(&order, &ethereum::keys(), &Moment::of_wall(NOW))
    };
    let refusal = |path: &[u32]| {
        let wallet = WalletId::parse("hot").unwrap();
        Err(KeyOperationError::KeyIsVault { wallet, vault: Box::new(at(account(path))) })
    };
    let text = ethereum::text(&format!(
        "[[wallet]]\nid = 'cold'\nkey_id = '{}'\npath = 'm/5'\nchain = 'ethereum:1'\n\
         kinds = ['transfer']\nmax_fee = '1'\n",
        "33".repeat(32)
    ));

    let at_path = book(&with_vault(&text, at(account(&[5]))));
    assert_eq!(check(&at_path, [0x33; 32]), refusal(&[5]));
    assert_eq!(check(&at_path, [0x44; 32]), Ok(()));

    // A key's own address counts without a wallet, and so does a pending version.
    let first = with_vault(&text, at(DESK));
    assert_eq!(check(&book(&first), [0x44; 32]), Ok(()));
    let next = successor(&first).edit(&at(DESK).to_string(), &at(account(&[])).to_string());
    let record = GovernanceRecord::Policy(signed_document(&next, &GOVERNORS, NOW));
    let pending = book(&first).with(record, Moment::of_wall(NOW)).unwrap();
    assert_eq!(check(&pending, [0x44; 32]), refusal(&[]));
}
