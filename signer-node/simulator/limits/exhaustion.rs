//! Scripted attacks that get as much signed as possible. The hostile nodes, one fewer than the
//! threshold, pay with each honest holder in turn, so that no other holder reserves anything.

use quorate_core::testing::rng;
use quorate_policy::amount::Amount;
use quorate_policy::division::Divisor;
use quorate_policy::quota_share::QuotaShare;

use super::WINDOW_MS;
use super::cluster::{Cluster, FIRST_SCHEMA};
use super::policy::{LIMIT_COUNTERS, Limit};
use super::rule::Rule;
use crate::simulator::mutant::{Mutant, MutantGuard};
use crate::simulator::{show, subsets};

/// A limit that every number of holders divides.
const LIMIT: u64 = 60;

/// A cluster with one key, and an attack on it.
#[derive(Clone, Copy)]
struct Script<'a> {
    name: &'static str,
    schema: u8,
    nodes: usize,
    /// The threshold of the cluster.
    threshold: u16,
    /// The members and the threshold of the key.
    key: (&'a [usize], u16),
    hostile: &'a [usize],
    /// The first quota holders.
    holders: &'a [usize],
    /// The steps before the attack on each honest node.
    steps: &'a [Step<'a>],
    /// Whether the attack gets the whole limit signed. A new hostile holder does not help it.
    reaches_limit: bool,
}

#[derive(Clone, Copy)]
enum Step<'a> {
    /// Spend the quota of these honest nodes, in payments that they reserve together.
    Spend(&'a [usize]),
    /// Change the quota holders.
    Holders(&'a [usize]),
    /// Change the quota holders without telling some nodes, and wait for more than a window.
    HiddenHolders { holders: &'a [usize], uninformed: &'a [usize] },
    /// Make all four nodes of a 2-of-4 key quota holders, between the proofs for one large payment
    /// and its signature.
    HoldersAfterProofs,
}

const TWO_OF_THREE: Script<'static> = Script {
    name: "2 of 3",
    schema: FIRST_SCHEMA,
    nodes: 3,
    threshold: 2,
    key: (&[0, 1, 2], 2),
    hostile: &[0],
    holders: &[0, 1, 2],
    steps: &[],
    reaches_limit: true,
};

const TWO_OF_FOUR: Script<'static> = Script {
    name: "2 of 4",
    nodes: 4,
    key: (&[0, 1, 2, 3], 2),
    holders: &[0, 1, 2, 3],
    ..TWO_OF_THREE
};

const THREE_OF_FIVE: Script<'static> = Script {
    name: "3 of 5",
    nodes: 5,
    threshold: 3,
    key: (&[0, 1, 2, 3, 4], 3),
    hostile: &[0, 1],
    holders: &[0, 1, 2, 3, 4],
    ..TWO_OF_THREE
};

const SCRIPTS: [Script<'static>; 14] = [
    TWO_OF_THREE,
    TWO_OF_FOUR,
    THREE_OF_FIVE,
    Script { name: "a holder without a share", key: (&[0, 1, 2], 2), ..TWO_OF_FOUR },
    Script { name: "a key below the cluster's threshold", key: (&[1, 2, 3], 2), ..THREE_OF_FIVE },
    Script {
        name: "a hostile signer that is no holder",
        holders: &[1, 2],
        steps: &[Step::Spend(&[1]), Step::Spend(&[2]), Step::Spend(&[1, 2])],
        ..TWO_OF_THREE
    },
    Script {
        name: "an honest holder is added",
        holders: &[0, 1, 2],
        steps: &[Step::Spend(&[1]), Step::Spend(&[2]), Step::Holders(&[0, 1, 2, 3])],
        ..TWO_OF_FOUR
    },
    Script {
        name: "a hostile holder is added",
        holders: &[1, 2, 3],
        steps: &[Step::Holders(&[0, 1, 2, 3])],
        reaches_limit: false,
        ..TWO_OF_FOUR
    },
    Script {
        name: "a hostile holder is added after the proofs",
        schema: 5,
        holders: &[1, 2, 3],
        steps: &[Step::HoldersAfterProofs],
        reaches_limit: false,
        ..TWO_OF_FOUR
    },
    Script {
        name: "a holder is removed",
        steps: &[Step::Spend(&[3]), Step::Holders(&[0, 1, 2])],
        ..TWO_OF_FOUR
    },
    Script {
        name: "an honest node replaces a holder",
        holders: &[0, 1, 2],
        steps: &[Step::Spend(&[2]), Step::Holders(&[0, 1, 3])],
        ..TWO_OF_FOUR
    },
    Script {
        name: "a hostile node replaces a holder",
        holders: &[1, 2, 3],
        steps: &[Step::Spend(&[2, 3]), Step::Holders(&[0, 1, 2])],
        reaches_limit: false,
        ..TWO_OF_FOUR
    },
    Script {
        name: "a hostile node replaces two holders",
        holders: &[0, 2, 3, 4],
        steps: &[Step::Spend(&[3, 4]), Step::Holders(&[0, 1, 2])],
        reaches_limit: false,
        ..THREE_OF_FIVE
    },
    Script {
        name: "two holders are removed, and one returns",
        steps: &[
            Step::Spend(&[3]),
            Step::Spend(&[4]),
            Step::Holders(&[0, 1, 2]),
            Step::Holders(&[0, 1, 2, 4]),
        ],
        ..THREE_OF_FIVE
    },
];

/// A hostile coordinator, and the amount that it has had signed.
struct Attacker<'a> {
    script: Script<'a>,
    cluster: Cluster,
    signed: u64,
}

impl<'a> Attacker<'a> {
    /// Runs a script, and returns the amount signed.
    fn run(script: Script<'a>, is_budget: bool) -> u64 {
        let limit = Limit { amount: LIMIT, window_ms: WINDOW_MS, is_budget };
        let offsets = vec![0; script.nodes];
        let mut cluster = Cluster::new(&offsets, (script.threshold, limit), &[script.key], rng(0));
        cluster.schema = script.schema;
        cluster.start_with_holders(script.holders);

        let mut attacker = Self { script, cluster, signed: 0 };
        for step in script.steps {
            match step {
                Step::Spend(payers) => attacker.spend(payers),
                Step::Holders(holders) => {
                    attacker.cluster.set_quota_holders(holders);
                    attacker.cluster.wait(1);
                }
                Step::HiddenHolders { holders, uninformed } => {
                    attacker.cluster.set_quota_holders_hidden_from(holders, uninformed);
                    attacker.cluster.wait(2 * WINDOW_MS);
                }
                Step::HoldersAfterProofs => attacker.pay_across_a_change(),
            }
        }
        for node in attacker.honest() {
            attacker.spend(&[node]);
        }

        // Honest signers must not each leave a payment to the others.
        let honest = attacker.honest();
        attacker.exhaust(&attacker.signers(&honest), &[]);
        attacker.signed
    }

    /// Nodes 2 and 3 prove a share for three of four holders, from their quota as two of three.
    fn pay_across_a_change(&mut self) {
        let amount = LIMIT * 8 / 9;
        let request = self.cluster.request(0, [amount, 0], None);
        let counted = Amount::from_u64(self.cluster.limit.counted(amount));
        let share = Divisor { holders: 4, threshold: 2 }.share(counted, 3);
        let sharing = self.cluster.active(0);
        let mut proofs = vec![self.cluster.false_proof(0, &request)];
        for node in [2, 3] {
            let proof = self.cluster.reserve(node, &request, &sharing, [share; LIMIT_COUNTERS]);
            proofs.push(proof.expect("the share fits a third of the limit"));
        }

        self.cluster.set_quota_holders(&[0, 1, 2, 3]);
        if self.cluster.sign_now((1, &[0, 1]), &request, &proofs) {
            self.signed += amount;
        }
    }

    fn honest(&self) -> Vec<usize> {
        (0..self.script.nodes).filter(|node| !self.script.hostile.contains(node)).collect()
    }

    /// Returns a threshold of the key's members, with as many of the `preferred` as possible.
    fn signers(&self, preferred: &[usize]) -> Vec<usize> {
        let (members, threshold) = self.script.key;
        let mut signers = members.to_vec();
        signers.sort_by_key(|node| !preferred.contains(node));
        signers.truncate(threshold.into());
        signers
    }

    fn spend(&mut self, payers: &[usize]) {
        let signers = self.signers(&[self.script.hostile, payers].concat());
        let provers = payers.iter().copied().filter(|node| !signers.contains(node));
        self.exhaust(&signers, &Vec::from_iter(provers));
    }

    /// Makes ever smaller payments until none passes, or the limit is exceeded.
    fn exhaust(&mut self, signers: &[usize], provers: &[usize]) {
        for amount in [32, 16, 8, 4, 2, 1] {
            while self.signed <= LIMIT && self.pay(amount, signers, provers) {
                self.signed += amount;
            }
        }
    }

    /// Returns whether a payment is signed. The `provers` reserve as much as they will, the other
    /// honest nodes prove that they have reserved nothing, and the hostile ones lie.
    fn pay(&mut self, amount: u64, signers: &[usize], provers: &[usize]) -> bool {
        let request = self.cluster.request(0, [amount, 0], None);
        let sharing = self.cluster.active(0);
        let mut proofs = Vec::new();
        for node in self.honest() {
            let asked =
                if provers.contains(&node) { QuotaShare::ENDLESS } else { QuotaShare::ZERO };
            match self.cluster.reserve(node, &request, &sharing, [asked; LIMIT_COUNTERS]) {
                Some(proof) => proofs.push(proof),
                None if provers.contains(&node) => return false,
                None => {}
            }
        }
        let hostile = self.script.hostile;
        proofs.extend(hostile.iter().map(|liar| self.cluster.false_proof(*liar, &request)));

        let mut honest = signers.iter().filter(|node| !hostile.contains(node));
        honest.all(|node| self.cluster.sign_now((*node, signers), &request, &proofs))
    }
}

#[test]
fn hostile_nodes_get_exactly_the_limit_signed() {
    for script in SCRIPTS {
        let [limit, budget] = [false, true].map(|is_budget| Attacker::run(script, is_budget));
        let name = script.name;
        show(&format!(
            "limits: {name}: signed {limit} of a limit, {budget} of a budget of {LIMIT}"
        ));
        assert!(limit.max(budget) <= LIMIT, "{name}");
        assert_eq!([limit, budget] == [LIMIT; 2], script.reaches_limit, "{name}");
    }
}

/// Attacks each change of a cluster's quota holders, hidden from each set of honest nodes. Returns the
/// most that is signed. One more node has a share, and the hostile nodes come first.
fn most_signed_with_a_hidden_change(schema: u8, threshold: u16, holders: usize) -> u64 {
    let all = Vec::from_iter(0..=holders);
    let (hostile, honest) = all.split_at(usize::from(threshold) - 1);
    let without = |node: usize| Vec::from_iter(all.iter().copied().filter(|it| *it != node));
    let changes = [
        ("an honest node replaces an honest one", without(holders), without(holders - 1)),
        ("a hostile node replaces an honest one", without(0), without(holders)),
        ("a hostile node is added", without(0), all.clone()),
        ("an honest node is removed", all.clone(), without(holders)),
    ];

    let mut most = 0;
    for (name, before, after) in &changes {
        for uninformed in subsets(honest) {
            let steps = [Step::HiddenHolders { holders: after, uninformed: &uninformed }];
            let script = Script {
                name,
                schema,
                nodes: all.len(),
                threshold,
                key: (&all, threshold),
                hostile,
                holders: before,
                steps: &steps,
                reaches_limit: uninformed.is_empty(),
            };
            let signed = Attacker::run(script, false);
            assert!(signed == LIMIT || !script.reaches_limit, "{name}: only {signed} is signed");
            most = most.max(signed);
        }
    }
    most
}

#[test]
fn a_hidden_change_of_holders_adds_nothing_to_a_limit_in_2_of_3() {
    assert_eq!(most_signed_with_a_hidden_change(5, 2, 3), LIMIT);
}

#[test]
fn a_hidden_change_of_holders_adds_nothing_to_a_limit_in_2_of_4() {
    assert_eq!(most_signed_with_a_hidden_change(5, 2, 4), LIMIT);
}

#[test]
#[ignore = "slow: attacks every set of four honest nodes"]
fn a_hidden_change_of_holders_adds_nothing_to_a_limit_in_3_of_5() {
    assert_eq!(most_signed_with_a_hidden_change(5, 3, 5), LIMIT);
}

#[test]
fn limit_a_hidden_change_of_holders_exceeds_a_limit_below_schema_5() {
    assert!(most_signed_with_a_hidden_change(4, 2, 3) > LIMIT);
}

/// Asserts that a script exceeds the limit if the rule is broken.
pub(super) fn assert_exceeds_limit_without(rule: Rule) {
    let _mutant = MutantGuard::new(Some(rule));
    let script = SCRIPTS.iter().find(|script| Attacker::run(**script, false) > LIMIT);
    let script = script.unwrap_or_else(|| panic!("breaking {rule:?} was not detected"));
    let detector = format!("the script \"{}\"", script.name);
    Mutant::from(rule).report_detection(&detector, "more than the limit is signed");
}
