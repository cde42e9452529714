//! The end of every run: nothing goes wrong any more, and all nodes come to the same.

use std::collections::{BTreeMap, BTreeSet};

use quorate_policy::records::{Origin, RecordId};

use super::facts::What;
use super::people::{self, Draft, GOVERNORS};
use super::world::World;
use super::{DAY_MS, MINUTE_MS, checks};

impl World {
    /// Everything is right again, and everybody meets. People then sign what brings them together.
    pub(super) fn end(&mut self) -> Result<(), String> {
        self.say("everything is right again");
        for node in core::mem::take(&mut self.asleep) {
            let now_ms = self.now_ms;
            self.node(node).restart(now_ms, true);
        }
        self.older.clear();
        self.believe_clocks()?;
        let told = self.told_to_enough();
        self.exchange()?;
        for node in self.honest() {
            let book = self.node(node).book();
            if book.newest().is_none() {
                return Err(format!("node {node} never hears of a policy"));
            }
            if let Some(missing) = told.iter().find(|id| !book.contains(id)) {
                return Err(format!("node {node} never hears of {missing}"));
            }
        }
        self.agree()
    }

    /// A clock that was wrong for less than a day stops nobody once it is right. Of a longer time the operator of its host says so.
    fn believe_clocks(&mut self) -> Result<(), String> {
        if let Some((node, _)) = self.wrong {
            self.set_clock(node);
        }
        for node in self.wrong_for_long.clone() {
            let now_ms = self.now_ms;
            if self.node(node).now(now_ms).is_none() {
                self.node(node).settle(now_ms);
            }
        }
        for _ in 0..5 {
            self.pass(15 * MINUTE_MS, true);
        }
        let now_ms = self.now_ms;
        let honest = self.honest();
        let waits = honest.iter().find(|node| self.node(**node).now(now_ms).is_none());
        waits.map_or(Ok(()), |node| Err(format!("node {node} waits for a clock that is right")))
    }

    /// The orders that every node must end up with: those that a threshold of honest nodes have accepted, and freezes and suspensions
    /// that one has. A suspension of a signer that came first at a node excuses it, except from a freeze or a suspension of a threshold.
    fn told_to_enough(&self) -> Vec<RecordId> {
        let suspended = self.facts.suspended();
        let honest = self.honest();
        let told = self.facts.0.iter().filter(|(id, fact)| {
            let knows = |node: &&u16| self.nodes[usize::from(**node) - 1].book().follows(id);
            let count = honest.iter().filter(knows).count();
            let stops = fact.record.only_stops();
            let is_suspended = fact.by.iter().any(|name| suspended.contains(name));
            let enough = match (stops, is_suspended) {
                (true, false) => count > 0,
                (false, true) => false,
                _ => count >= self.threshold,
            };
            let is_order = !matches!(fact.what, What::Policy(..));
            is_order && enough
        });
        told.map(|(id, _)| *id).collect()
    }

    /// All nodes tell each other everything, until all waits are over.
    fn exchange(&mut self) -> Result<(), String> {
        let everybody = self.awake();
        // A record is attested only when its wait is over.
        for ms in [MINUTE_MS, 3 * DAY_MS, MINUTE_MS, 3 * DAY_MS] {
            for one in &everybody {
                for other in &everybody {
                    self.meet(*one, *other);
                }
            }
            self.pass(ms, true);
            self.check()?;
        }
        Ok(())
    }

    /// The policy that most honest nodes follow, and how many.
    fn followed(&mut self) -> (RecordId, usize) {
        let now_ms = self.now_ms;
        let mut followed: BTreeMap<RecordId, usize> = BTreeMap::new();
        for node in self.honest() {
            let now = self.node(node).moment(now_ms).expect("its clock is right");
            let policy = checks::policy(self.node(node), &now).expect("it has one");
            *followed.entry(policy).or_default() += 1;
        }
        let most = followed.into_iter().max_by_key(|(_, count)| *count);
        most.expect("somebody is honest")
    }

    /// All governors sign a version that reinstates every key. Operators give it to the nodes that did not take it from the coordinator
    /// or from their peers. Then one unfreeze names what still stops signing anywhere.
    fn agree(&mut self) -> Result<(), String> {
        let honest = self.honest();
        let facts = self.facts.0.iter();
        let suspensions = facts.filter(|(_, fact)| matches!(fact.what, What::Suspend(_)));
        let reinstates: Vec<RecordId> = suspensions.map(|(id, _)| *id).collect();
        // Each version is one higher, until it passes the longest side of a fork.
        for _ in 0..self.facts.0.len() {
            let (before, _) = self.followed();
            let last = self.facts.chain(before).next().expect("a policy").0;
            self.signed += 1;
            let draft = Draft {
                number: self.signed,
                version: last.version + 1,
                before: Some(before),
                most: last.most + 1,
                reinstates: reinstates.clone(),
            };
            let record = draft.sign(&GOVERNORS, self.now_ms);
            self.publish(What::Policy(draft.clone(), true), &GOVERNORS, record.clone());
            for node in &honest {
                self.hand_in(*node, &record);
            }
            self.exchange()?;
            let fresh = draft.sign(&GOVERNORS, self.now_ms);
            for node in &honest {
                self.submit(*node, &fresh, Origin::HostDespiteSuspension);
            }
            self.exchange()?;
            if self.followed() == (record.id(), honest.len()) {
                return self.resume_all(&honest);
            }
        }
        Err("the nodes never follow one policy".to_owned())
    }

    /// Somebody may have kept a freeze back until the others were lifted, so people may have to do so more than once.
    fn resume_all(&mut self, honest: &[u16]) -> Result<(), String> {
        for _ in 0..=self.facts.0.len() {
            let now_ms = self.now_ms;
            let mut standing = BTreeSet::new();
            for node in honest {
                let now = self.node(*node).moment(now_ms);
                let now = now.expect("its clock is right");
                let freezes = self.node(*node).book().standing(&now);
                standing.extend(freezes.iter().map(|one| one.record));
            }
            if standing.is_empty() {
                return Ok(());
            }
            let freezes: Vec<RecordId> = standing.iter().copied().collect();
            self.signed += 1;
            let record = people::resume(&GOVERNORS, &freezes, self.signed, now_ms);
            self.publish(What::Resume(Some(standing)), &GOVERNORS, record.clone());
            for node in honest {
                self.hand_in(*node, &record);
            }
            self.exchange()?;
        }
        Err("signing stays stopped though all freezes were lifted".to_owned())
    }
}
