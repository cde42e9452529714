//! Lints. Each warning is tested with a document that triggers it and the complete expected output.

use quorate_policy::lint::{Level, Lint, Nodes, lint, waits_on_solana};
use quorate_testkit::edit::EditText as _;

use crate::decisions::support::*;

const GOOD: &str = "[[rule]]\nid = \"pay\"\neffect = \"allow\"\nmatch = { wallet = \"hot-sol\", initiator = \"svc:payout\" }\nlimits = [{ scope = \"wallet\", window = \"24h\", asset = \"native\", max = \"1000\" }]\nrequire = [{ group = \"treasury\", min = 2 }, { group = \"risk\", min = 1 }, { group = \"aml\", min = 1 }]\n";

fn warnings(text: &str) -> Vec<(Lint, String)> {
    lint(&parse(text), None)
        .into_iter()
        .map(|warning| (warning.lint, warning.to_string()))
        .collect()
}

/// Returns the messages of one lint for a cluster of the given size.
fn about(text: &str, (threshold, parties): (u16, u16), wanted: Lint) -> Vec<String> {
    lint(&parse(text), Some(Nodes { threshold, parties }))
        .iter()
        .filter(|warning| warning.lint == wanted)
        .map(ToString::to_string)
        .collect()
}

#[test]
fn a_sound_document_has_no_warnings() {
    assert_eq!(warnings(&document(GOOD)), []);
}

#[test]
fn staking_may_be_denied_before_a_wallet_can_stake() {
    let denying = |criteria: &str| {
        let rule = format!("[[rule]]\nid = \"r\"\neffect = \"deny\"\nmatch = {{ {criteria} }}\n");
        // On Solana, a wallet's kind `transfer` already includes staking.
        warnings(&document(&format!("{GOOD}{rule}")).edit("solana:devnet", "ethereum:1"))
    };

    assert_eq!(denying("kind = ['own_account', 'stake']"), []);
    assert_eq!(denying("kind = ['spl_transfer', 'stake']")[0].0, Lint::RuleNeverMatches);

    let typed = format!("kind = 'stake', contract = '0x{}', type = 'Mail'", "11".repeat(20));
    assert_eq!(denying(&typed)[0].0, Lint::RuleNeverMatches);
}

#[test]
fn each_warning_is_given_for_its_cause_alone() {
    let entry = address("x", place(1), "2026-11-20T00:00:00Z");
    let with_rule = |rule: &str| document(&format!("{GOOD}{rule}"));
    let allow = |matches: &str, rest: &str| {
        with_rule(&format!(
            "[[rule]]\nid = \"r\"\neffect = \"allow\"\nmatch = {{ {matches} }}\n{rest}"
        ))
    };
    let limits = "limits = [{ scope = \"tx\", asset = \"native\", max = \"10\" }]\n";
    let asked = "require = [{ group = \"risk\", min = 1 }]\n";
    let by_service = "initiator = \"svc:payout\"";
    let cases: Vec<(String, Lint, &str)> = vec![
        (
            allow(by_service, asked),
            Lint::NoLimit,
            "rule r: it has no limit: one request can empty the wallet",
        ),
        (
            allow(by_service, &format!("limits = [{{ scope = \"wallet\", window = \"1h\", count = 9 }}]\n{asked}")),
            Lint::AssetWithoutLimit,
            "rule r: nothing limits how much of native it moves",
        ),
        (
            document(&GOOD.edit("wallet = \"hot-sol\"", "kind = \"spl_transfer\""))
                .edit("kinds = [\"transfer\"]", "kinds = [\"spl_transfer\"]"),
            Lint::AssetWithoutLimit,
            "rule pay: it allows any token, but each limit counts only one asset: list the assets in match.asset",
        ),
        (
            allow(by_service, limits),
            Lint::Unattended,
            "rule r: it lets transfers go to any address without an approval",
        ),
        (
            allow(&format!("to = \"{}\"", place(1)), &format!("{limits}delay = \"1h\"\n")),
            Lint::DelayWithoutApprovals,
            "rule r: its delay of 1 hour has no approval requirement, so nobody is asked to review",
        ),
        (
            allow(by_service, &format!("{limits}require = [{{ group = \"risk\", min = 2 }}]\n")),
            Lint::UnreachableGroup,
            "rule r: 2 of group risk must approve and it has 1",
        ),
        (
            allow("initiator = \"dave\"", &format!("{limits}{asked}")),
            Lint::UnreachableGroup,
            "rule r: all 1 of group risk must approve, so a request initiated by a member can never be signed",
        ),
        (
            allow(&format!("{by_service}, kind = \"spl_transfer\""), &format!("{limits}{asked}")),
            Lint::RuleNeverMatches,
            "rule r: none of its wallets makes a transfer of these kinds and assets",
        ),
        (
            allow(&format!("{by_service}, to = \"allowlist\""), &format!("{limits}{asked}")),
            Lint::RuleNeverMatches,
            "rule r: the allow-list has no entry for its wallets and assets",
        ),
        (
            document(&format!(
                "{}[[rule]]\nid = \"r\"\neffect = \"deny\"\nmatch = {{ wallet = \"hot-sol\" }}\n",
                GOOD
            )),
            Lint::RuleNeverMatches,
            "rule pay: deny rule r stops everything it matches",
        ),
        (
            allow(
                by_service,
                &format!("limits = [{{ scope = \"tx\", asset = \"native\", max = \"11\" }}, {{ scope = \"wallet\", window = \"24h\", asset = \"native\", max = \"10\" }}]\n{asked}"),
            ),
            Lint::TxLimitAboveWindow,
            "rule r: a transaction may move 0.000000011 SOL (11 lamports), its 1d wallet limit lets only 0.00000001 SOL (10 lamports) through",
        ),
        (
            document(GOOD).edit("groups = [\"risk\"]", "groups = [\"risk\", \"treasury\"]"),
            Lint::OnePersonTwoGroups,
            "rule pay: dave counts for treasury and for risk at once",
        ),
        (
            format!("{}{entry}", document(GOOD)),
            Lint::AllowlistUnused,
            "the allow-list has entries and no rule says to = \"allowlist\"",
        ),
        (
            document(GOOD).edit(&machine("svc:payout", ""), &machine("svc:payout", "\"payouts\"")),
            Lint::GroupUnused,
            "no rule or quorum uses group payouts",
        ),
        (
            document(&GOOD.edit("wallet = \"hot-sol\"", "wallet = \"cold\"")).edit_first(
                "[[wallet]]",
                "[[wallet]]\nid = \"cold\"\nkey_id = \"2222222222222222222222222222222222222222222222222222222222222222\"\nchain = \"solana:devnet\"\nkinds = [\"transfer\"]\nmax_fee = \"1\"\n[[wallet]]"),
            Lint::WalletUnused,
            "no rule lets wallet hot-sol move anything",
        ),
        (
            document(GOOD).edit(
                "loosen = { quorum = [{ group = \"security\", min = 2 }, { group = \"board\", min = 1 }], delay = \"48h\" }",
                "loosen = { quorum = [{ group = \"board\", min = 1 }], delay = \"48h\" }",
            ),
            Lint::OnePersonLoosens,
            "grace alone can loosen this document, after a delay of 2 days",
        ),
    ];
    for (text, lint, message) in cases {
        assert_eq!(warnings(&text), [(lint, message.to_owned())]);
    }
}

#[test]
fn a_wider_rules_limit_suppresses_the_no_limit_warning() {
    let narrow = |matches: &str| {
        document(&format!(
            "{GOOD}[[rule]]\nid = \"r\"\neffect = \"allow\"\nmatch = {{ wallet = \"hot-sol\", {matches} }}\nrequire = [{{ group = \"treasury\", min = 2 }}]\n"
        ))
    };
    assert_eq!(
        warnings(&narrow("initiator = \"svc:payout\", asset = \"native\", amount_over = \"5\"")),
        []
    );
    let anybody = warnings(&narrow("asset = \"native\", amount_over = \"5\""));
    assert_eq!(anybody.len(), 1, "others may ask under this rule alone");
    assert_eq!(anybody[0].0, Lint::NoLimit);
}

#[test]
fn the_spendable_amount_of_a_limit_is_reported() {
    let print = |text: &str, threshold, parties| about(text, (threshold, parties), Lint::NodeShare);
    let good = document(&GOOD.edit("1000", "3000000000"));
    assert_eq!(
        print(&good, 2, 3),
        [
            "rule pay: 1d wallet limit of 3 SOL (3000000000 lamports), shared among 3 nodes: the full limit is available while all are up; \
             1.5 SOL (1500000000 lamports) with one of them down"
        ]
    );
    assert_eq!(
        print(&good, 3, 3),
        [
            "rule pay: 1d wallet limit of 3 SOL (3000000000 lamports), shared among 3 nodes: the full limit is available while all are up; \
             nothing with one of them down"
        ]
    );
    assert!(print(&good, 3, 2).is_empty());
    let named = format!("{good}[ledger]\nnodes = [1, 2, 3, 4, 7]\n");
    let counted = named.edit("max = \"3000000000\"", "count = 9");
    assert_eq!(
        print(&counted, 2, 32),
        [
            "rule pay: 1d wallet limit of 9 transactions, shared among 5 nodes: the full limit is available while all are up; \
             6 transactions with one of them down"
        ]
    );
}

#[test]
fn enrolling_a_node_changes_nothing_if_quota_holders_are_listed() {
    let nodes = |parties| (2, parties);
    let named = document(GOOD) + "[ledger]\nnodes = [1, 2, 3]\n";
    let shares = about(&named, nodes(3), Lint::NodeShare);
    assert_eq!(shares.len(), 1);
    assert_eq!(about(&named, nodes(4), Lint::NodeShare), shares);
    assert!(about(&named, nodes(4), Lint::KeepersUnnamed).is_empty());

    // If no quota holders are listed, the new node counts and starts without quota.
    let unnamed = document(GOOD);
    assert_ne!(about(&unnamed, nodes(4), Lint::NodeShare), shares);
    assert_eq!(
        about(&unnamed, nodes(4), Lint::KeepersUnnamed),
        [
            "no [ledger] nodes are named, so every node of the cluster file holds a quota share of each windowed limit: \
             a newly enrolled node has no quota until a whole window has passed; name the nodes before another one is enrolled"
        ]
    );
}

#[test]
fn a_limit_on_two_chains_is_shown_in_both_coins() {
    let ether = "[[wallet]]\nid = \"eth\"\nkey_id = \"2222222222222222222222222222222222222222222222222222222222222222\"\nchain = \"ethereum:1\"\nkinds = [\"transfer\"]\nmax_fee = \"1\"\n";
    let both = GOOD
        .edit("wallet = \"hot-sol\"", "wallet = [\"hot-sol\", \"eth\"]")
        .edit("1000", "50000000000");
    let shares = about(&document(&format!("{ether}{both}")), (2, 2), Lint::NodeShare);
    assert!(
        shares[0].starts_with(
            "rule pay: 1d wallet limit of 50000000000 base units (50 SOL, 0.00000005 ETH), shared among 2 nodes"
        ),
        "{shares:?}"
    );
}

#[test]
fn delayed_solana_payments_get_a_blockhash_note() {
    let told = |text: &str| {
        waits_on_solana(&parse(text)).map(|hint| (hint.lint.level(), hint.to_string()))
    };
    let expected = Some((
        Level::Note,
        "rule pay can delay Solana payments, but an ordinary blockhash expires after about a minute: build them on a durable nonce; \
         or add the blockhash once all other conditions are met: quorate request submit --wait SECONDS --blockhash-from PROGRAM"
            .to_owned(),
    ));
    assert_eq!(told(&document(GOOD)), expected);
    let (rule, _) = GOOD.split_once("require").expect("approvals");
    assert_eq!(told(&document(rule)), None);
    let delayed = document(&format!("{rule}delay = \"1h\"\n"));
    assert_eq!(told(&delayed), expected);
}
