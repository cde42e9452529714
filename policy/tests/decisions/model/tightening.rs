//! An accepted tightening allows nothing more, sooner, for longer or with fewer approvals. This is
//! checked on the code alone, so it includes features that the model does not have.

use serde_json::json;

use super::case::cases;
use super::fixture::{Features, Fixture};
use super::outcome::{ChangeClass, MissingApprovals, Outcome};
use super::tally::Tally;
use crate::decisions::support::{installed, parse};

#[test]
#[ignore = "slow: evaluates thousands of signed requests"]
fn a_tightening_allows_nothing_more() {
    let (fixtures, mut tally) = (Fixture::all(), Tally::default());
    for case in cases(&fixtures, Features::Extended, 0..50) {
        let (fixture, old) = (case.generator.fixture, installed(&case.old.to_string()));
        let scenarios = [(); 10].map(|()| case.generator.scenario(&case.old));
        let outcomes = scenarios.each_ref().map(|it| it.evaluate(fixture, &old));
        for successor in &[(); 6].map(|()| case.generator.change(&case.old)) {
            let text = successor.to_string();
            let class = ChangeClass::of(old.document(), &parse(&text));
            tally.add(fixture, "change", class.name());
            if class.name() != "tighten" {
                continue;
            }
            let new = installed(&text);
            for (scenario, before) in scenarios.iter().zip(&outcomes) {
                let after = scenario.evaluate(fixture, &new);
                assert!(
                    is_as_strict(&after, before),
                    "a tightening allows more {}\n{}\nold: {before:?}\nnew: {after:?}",
                    case.describe(successor),
                    json!(scenario)
                );
                tally.add_outcome(fixture, &after, scenario.labels());
            }
        }
    }
    println!("\n{}", tally.table(&fixtures));
    for fixture in &fixtures {
        tally.require_verdicts(fixture);
        if fixture.family == "evm" {
            tally.require(fixture, "approved", &["Safe confirmation", "nested call"]);
        }
    }
}

fn is_as_strict(new: &Outcome, old: &Outcome) -> bool {
    use Outcome::{Approved, Denied, Needs};
    match (new, old) {
        (Denied { .. }, _) => true,
        (_, Denied { .. }) | (Approved { .. }, Needs { .. }) => false,
        (
            Approved { expires_ms, .. } | Needs { expires_ms, .. },
            Approved { expires_ms: old_end, .. },
        ) => expires_ms <= old_end,
        (
            Needs { not_before_ms, expires_ms, groups },
            Needs { not_before_ms: old_start, expires_ms: old_end, groups: old_groups },
        ) => {
            let is_kept = |old: &MissingApprovals| {
                groups
                    .iter()
                    .any(|it| it.group == old.group && it.min >= old.min && it.have <= old.have)
            };
            not_before_ms >= old_start && expires_ms <= old_end && old_groups.iter().all(is_kept)
        }
    }
}
