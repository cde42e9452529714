//! The code and the model give the same verdicts and classifications.

use std::ops::Range;

use serde_json::json;

use super::case::cases;
use super::changes::name_initiators;
use super::driver::ModelDriver;
use super::fixture::{Features, Fixture};
use super::outcome::ChangeClass;
use super::tally::Tally;
use super::{time_locks, vaults};
use crate::decisions::support::{installed, parse};

/// The reasons for a denial that the model has.
const DENIALS: [&str; 13] = [
    "address_cooling_off",
    "approvals_unreachable",
    "chain_mismatch",
    "denied_by_rule",
    "expired",
    "fee_too_high",
    "frozen",
    "initiator",
    "kind_not_allowed",
    "limit",
    "no_rule",
    "rejected",
    "unknown_wallet",
];

/// The ways in which vaults bear on a request, as the model's driver names them.
const VAULT_EFFECTS: [&str; 5] =
    ["payment approved", "payment waits", "payment not plain", "limit spared", "budget spared"];

/// The ways in which hours and waits bear on a request, as the model's driver names them.
const TIME_LOCK_EFFECTS: [&str; 5] = [
    "approved in hours",
    "waits for hours",
    "expires before hours",
    "waits beyond budget",
    "uncharged after wait",
];

#[test]
#[ignore = "slow: parses thousands of policies"]
fn classifications_agree() {
    let fixtures = Fixture::all();
    let Some(tally) = compare_classifications(&fixtures, Features::Modelled, 0..100) else {
        return;
    };
    println!("\n{}", tally.table(&fixtures));
    for fixture in &fixtures {
        tally.require(fixture, "change", &["tighten", "loosen", "refused"]);
    }
}

#[test]
#[ignore = "slow: parses thousands of policies"]
fn budget_classifications_agree() {
    let fixtures = Fixture::all();
    let Some(tally) = compare_classifications(&fixtures, Features::Budgets, 0..100) else {
        return;
    };
    println!("\n{}", tally.table(&fixtures));
    for fixture in &fixtures {
        tally.require(fixture, "change", &["tighten", "loosen"]);
    }
}

#[test]
#[ignore = "slow: parses thousands of policies"]
fn schema_4_classifications_agree() {
    let fixtures = Fixture::all();
    let Some(tally) = compare_classifications(&fixtures, Features::Schema4, 0..100) else {
        return;
    };
    println!("\n{}", tally.table(&fixtures));
    for fixture in &fixtures {
        tally.require(fixture, "schema 4 to 4", &["tighten", "loosen"]);
        tally.require(fixture, "schema 3 to 4", &["loosen"]);
        tally.require(fixture, "schema 4 to 3", &["loosen"]);
    }
}

#[test]
#[ignore = "slow: parses thousands of policies"]
fn vault_classifications_agree() {
    let fixtures = Fixture::all();
    let Some(tally) = compare_classifications(&fixtures, Features::Vaults, 0..100) else {
        return;
    };
    println!("\n{}", tally.table(&fixtures));
    for fixture in &fixtures {
        tally.require(fixture, "vault added", &["loosen"]);
        tally.require(fixture, "vault removed", &["tighten"]);
        tally.require(fixture, "vaults kept", &["tighten", "loosen"]);
    }
}

#[test]
#[ignore = "slow: parses thousands of policies"]
fn time_lock_classifications_agree() {
    let fixtures = Fixture::all();
    let Some(tally) = compare_classifications(&fixtures, Features::TimeLocks, 0..100) else {
        return;
    };
    println!("\n{}", tally.table(&fixtures));
    for fixture in &fixtures {
        tally.require(fixture, "hours added", &["tighten"]);
        tally.require(fixture, "hours removed", &["loosen"]);
        tally.require(fixture, "hours changed", &["tighten", "loosen"]);
        tally.require(fixture, "wait changed", &["tighten", "loosen"]);
    }
}

#[test]
#[ignore = "slow: evaluates thousands of signed requests"]
fn verdicts_agree() {
    let fixtures = Fixture::all();
    let Some(tally) = compare_verdicts(&fixtures, Features::Modelled, 0..120) else { return };
    println!("\n{}", tally.table(&fixtures));
    for fixture in &fixtures {
        tally.require_verdicts(fixture);
        tally.require(fixture, "approved", &["text", "transfer request", "passkey"]);
        tally.require(fixture, "approved", fixture.labels);
        tally.require(fixture, "denied", &DENIALS);
    }
}

#[test]
#[ignore = "slow: evaluates thousands of signed requests"]
fn budget_verdicts_agree() {
    let fixtures = Fixture::all();
    let Some(tally) = compare_verdicts(&fixtures, Features::Budgets, 0..120) else { return };
    println!("\n{}", tally.table(&fixtures));
    for fixture in &fixtures {
        tally.require_verdicts(fixture);
        tally.require(fixture, "budget", &["charged", "above met"]);
        tally.require(fixture, "denied", &["approvals_unreachable", "limit"]);
    }
}

#[test]
#[ignore = "slow: evaluates thousands of signed requests"]
fn schema_4_verdicts_agree() {
    let fixtures = Fixture::all();
    let Some(tally) = compare_verdicts(&fixtures, Features::Schema4, 0..120) else { return };
    println!("\n{}", tally.table(&fixtures));
    for fixture in &fixtures {
        tally.require_verdicts(fixture);
        tally.require(fixture, "budget", &["charged", "above met"]);
    }
}

#[test]
#[ignore = "slow: evaluates thousands of signed requests"]
fn vault_verdicts_agree() {
    let fixtures = Fixture::all();
    let Some(tally) = compare_verdicts(&fixtures, Features::Vaults, 0..120) else { return };
    println!("\n{}", tally.table(&fixtures));
    for fixture in &fixtures {
        tally.require(fixture, "vault", &VAULT_EFFECTS);
        tally.require(fixture, "transfer request", &["fee cap spared"]);
        tally.require(fixture, "denied", &["limit"]);
    }
}

#[test]
#[ignore = "slow: evaluates thousands of signed requests"]
fn time_lock_verdicts_agree() {
    let fixtures = Fixture::all();
    let Some(tally) = compare_verdicts(&fixtures, Features::TimeLocks, 0..240) else { return };
    println!("\n{}", tally.table(&fixtures));
    for fixture in &fixtures {
        tally.require_verdicts(fixture);
        tally.require(fixture, "time lock", &TIME_LOCK_EFFECTS);
    }
}

/// Returns `None` if there is no driver.
fn compare_classifications(
    fixtures: &[Fixture],
    features: Features,
    seeds: Range<u64>,
) -> Option<Tally> {
    let mut driver = ModelDriver::start()?;
    let mut tally = Tally::default();
    for case in cases(fixtures, features, seeds) {
        let old = parse(&case.old.to_string());
        let changes = (0..8).map(|_| case.generator.change(&case.old));
        for new in changes.chain([name_initiators(&case.old)]) {
            let code = ChangeClass::of(&old, &parse(&new.to_string()));
            let model = driver.ask(&case.old, &new, &[]).class;
            assert!(
                code == model,
                "classifications differ {}\ncode: {code:?}\nmodel: {model:?}",
                case.describe(&new)
            );
            let section = match features {
                Features::Schema4 => format!("schema {} to {}", case.old.schema, new.schema),
                Features::Vaults => vaults::describe_change(&case.old, &new).to_owned(),
                Features::TimeLocks => time_locks::describe_change(&case.old, &new).to_owned(),
                _ => "change".to_owned(),
            };
            tally.add(case.generator.fixture, &section, code.name());
        }
    }
    Some(tally)
}

/// Returns `None` if there is no driver.
fn compare_verdicts(fixtures: &[Fixture], features: Features, seeds: Range<u64>) -> Option<Tally> {
    let mut driver = ModelDriver::start()?;
    let mut tally = Tally::default();
    for case in cases(fixtures, features, seeds) {
        let (generator, new) = (&case.generator, case.generator.change(&case.old));
        let policy = installed(&new.to_string());
        let scenarios = [(); 12].map(|()| generator.scenario(&case.old));
        let verdicts = driver.ask(&case.old, &new, &scenarios).verdicts;
        for (scenario, verdicts) in scenarios.iter().zip(verdicts) {
            let inputs = || format!("{}\n{}", case.describe(&new), json!(scenario));
            assert!(verdicts.assumptions_hold, "the theorem's assumptions fail {}", inputs());
            let (code, model) = (scenario.evaluate(generator.fixture, &policy), verdicts.new);
            assert!(
                code.agrees_with(&model),
                "verdicts differ {}\nunder the new policy\ncode: {code:?}\nmodel: {model:?}",
                inputs()
            );
            tally.add_outcome(generator.fixture, &code, scenario.labels());
            for effect in &verdicts.vault_effects {
                tally.add(generator.fixture, "vault", effect);
            }
            for effect in &verdicts.time_lock_effects {
                tally.add(generator.fixture, "time lock", effect);
            }
            if verdicts.depends_on_reserved_fee {
                tally.add(generator.fixture, "transfer request", "fee cap spared");
            }
        }
    }
    Some(tally)
}
