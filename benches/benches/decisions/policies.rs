//! Comparing two policies of 4,096 addresses, 1,000 wallets and 200 rules.

use std::hint::black_box;

use benches::{Contestant, Effort, Filter, compare, timed};
use quorate_policy::{
    chain::Address, compare, document::Document, governance::classify, lint::lint,
};

const ADDRESSES: u16 = 4_096;
const WALLETS: u16 = 1_000;
const RULES: u16 = 200;

/// Prints a row for each kind of change. `base` is a small valid policy.
pub(crate) fn run(effort: Effort, filter: &Filter, base: &str) {
    let text = large(base);
    let shorter = text.replace(&address(0), "");
    let changes = [
        ("one address added", &shorter, text.clone()),
        ("one address removed", &text, shorter.clone()),
        ("every rule changed", &text, text.replace("24h", "48h")),
        ("every address changed", &text, text.replace("11-22", "11-23")),
    ];
    let parse = |text: &str| Document::parse(text.as_bytes()).expect("a policy");
    for (change, original, changed) in changes {
        let name = format!("policies, {change}");
        if !filter.admits(&name) {
            continue;
        }
        let (old, new) = (parse(original), parse(&changed));
        let contestants = vec![
            contestant("classify", || classify(&old, &new)),
            contestant("compare", || compare::compare(&old, &new)),
            contestant("parse", || parse(&changed)),
            contestant("lint", || lint(&new, None)),
        ];
        println!("{}", compare(name, effort, contestants));
    }
}

fn contestant<'a, T>(name: &'static str, call: impl Fn() -> T + 'a) -> Contestant<'a> {
    (name, Box::new(move || timed(|| black_box(call())).1))
}

/// Builds a large policy, without whitespace so that it fits the size limit.
fn large(base: &str) -> String {
    let key = "22".repeat(32);
    let wallets = (0..WALLETS).map(|number| {
        format!(
            "[[wallet]]\nid='w{number}'\nkey_id='{key}'\npath='m/{number}'\nchain='ethereum:1'\nkinds=['transfer']\nmax_fee='1000'\n"
        )
    });
    let rules = (0..RULES).map(|number| {
        let own = (number..WALLETS).step_by(RULES.into());
        let wallets: Vec<String> = own.map(|wallet| format!("w{wallet}")).collect();
        format!(
            "[[rule]]\nid='r{number}'\neffect='allow'\nmatch={{wallet={wallets:?},to='allowlist'}}\n\
             limits=[{{scope='wallet',window='24h',asset='native',max='1000000'}}]\n"
        )
    });
    let entries = wallets.chain(rules).chain((0..ADDRESSES).map(address));
    base.to_owned() + &entries.collect::<String>()
}

fn address(number: u16) -> String {
    let mut account = [7; 20];
    [account[0], account[1]] = number.to_be_bytes();
    format!(
        "[[address]]\nlabel='a{number}'\nchain='ethereum:1'\nto='{}'\nassets=['native']\n\
         added='2026-11-20T00:00:00Z'\nusable_after='2026-11-22T00:00:00Z'\n",
        Address::Ethereum(account)
    )
}
