//! Scripted attacks that get as much signed as possible. The hostile nodes, one fewer than the
//! threshold, pay with each honest holder in turn, so that no other holder reserves anything.

use quorate_core::testing::rng;
use quorate_policy::quota_share::QuotaShare;

use super::WINDOW_MS;
use super::cluster::Cluster;
use super::policy::{LIMIT_COUNTERS, Limit};
use super::rule::Rule;
use crate::simulator::mutant::{Mutant, MutantGuard};
use crate::simulator::show;

/// A limit that every number of holders divides.
const LIMIT: u64 = 60;

/// A cluster with one key, and an attack on it.
#[derive(Clone, Copy)]
struct Script {
    name: &'static str,
    nodes: usize,
    /// The threshold of the cluster.
    threshold: u16,
    /// The members and the threshold of the key.
    key: (&'static [usize], u16),
    hostile: &'static [usize],
    /// The first quota holders.
    holders: &'static [usize],
    /// The steps before the attack on each honest node.
    steps: &'static [Step],
}

#[derive(Clone, Copy)]
enum Step {
    /// Spend the quota of these honest nodes, in payments that they reserve together.
    Spend(&'static [usize]),
    /// Change the quota holders.
    Holders(&'static [usize]),
}

const TWO_OF_THREE: Script = Script {
    name: "2 of 3",
    nodes: 3,
    threshold: 2,
    key: (&[0, 1, 2], 2),
    hostile: &[0],
    holders: &[0, 1, 2],
    steps: &[],
};

const TWO_OF_FOUR: Script = Script {
    name: "2 of 4",
    nodes: 4,
    key: (&[0, 1, 2, 3], 2),
    holders: &[0, 1, 2, 3],
    ..TWO_OF_THREE
};

const THREE_OF_FIVE: Script = Script {
    name: "3 of 5",
    nodes: 5,
    threshold: 3,
    key: (&[0, 1, 2, 3, 4], 3),
    hostile: &[0, 1],
    holders: &[0, 1, 2, 3, 4],
    steps: &[],
};

const SCRIPTS: [Script; 13] = [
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
        ..TWO_OF_FOUR
    },
    Script {
        name: "a hostile node replaces two holders",
        holders: &[0, 2, 3, 4],
        steps: &[Step::Spend(&[3, 4]), Step::Holders(&[0, 1, 2])],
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
struct Attacker {
    script: Script,
    cluster: Cluster,
    signed: u64,
}

impl Attacker {
    /// Runs a script, and returns the amount signed.
    fn run(script: Script, is_budget: bool) -> u64 {
        let limit = Limit { amount: LIMIT, window_ms: WINDOW_MS, is_budget };
        let offsets = vec![0; script.nodes];
        let mut cluster = Cluster::new(&offsets, (script.threshold, limit), &[script.key], rng(0));
        cluster.start_with_holders(script.holders);

        let mut attacker = Self { script, cluster, signed: 0 };
        for step in script.steps {
            match step {
                Step::Spend(payers) => attacker.spend(payers),
                Step::Holders(holders) => {
                    attacker.cluster.set_quota_holders(holders);
                    attacker.cluster.wait(1);
                }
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
        assert_eq!([limit, budget], [LIMIT; 2], "{name}");
    }
}

/// Asserts that a script exceeds the limit if the rule is broken.
pub(super) fn assert_exceeds_limit_without(rule: Rule) {
    let _mutant = MutantGuard::new(Some(rule));
    let script = SCRIPTS.iter().find(|script| Attacker::run(**script, false) > LIMIT);
    let script = script.unwrap_or_else(|| panic!("breaking {rule:?} was not detected"));
    let detector = format!("the script \"{}\"", script.name);
    Mutant::from(rule).report_detection(&detector, "more than the limit is signed");
}
