//! One decision under a policy without budgets, and under one with 20 that all cover the payment.

use benches::{Contestant, Effort, Filter, compare};
use quorate_core::keys::PublicKeyPackage;
use quorate_policy::transaction::Memory;
use quorate_proto::convert::wallet_keys::PackageKeys;

use super::{document, request, time_decision};

const BUDGETS: u8 = 20;

/// Prints a row for a transaction that is decoded, and one for a transaction that is cached.
pub(crate) fn run(effort: Effort, filter: &Filter, key: &PublicKeyPackage) {
    let plain = document(key);
    let budgeted = with_budgets(&plain);
    let signed = request(key, 2);
    let memory = Memory::default();

    for (name, is_cached) in [("budgets, decoded", false), ("budgets, cached", true)] {
        let decide = |text: &str| {
            if is_cached {
                time_decision(text, &PackageKeys(key).remembering(&memory), &signed)
            } else {
                time_decision(text, &PackageKeys(key), &signed)
            }
        };
        let contestants: Vec<Contestant<'_>> = vec![
            ("no budgets", Box::new(|| decide(&plain))),
            ("20 budgets", Box::new(|| decide(&budgeted))),
        ];
        if filter.admits(name) {
            println!("{}", compare(name.to_owned(), effort, contestants));
        }
    }
}

fn with_budgets(plain: &str) -> String {
    let budgets = (0..BUDGETS).map(|number| {
        format!(
            "[[budget]]\nid='b{number}'\nper='initiator'\nmax='100,000 USD'\nwindow='24h'\n\
             above={{require=[{{group='desk',min=1}}]}}\n"
        )
    });
    let budgets: String = budgets.collect();
    format!("{}{budgets}[prices]\nBTC='200,000 USD'\n", plain.replace("schema = 1", "schema = 3"))
}
