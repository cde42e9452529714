//! The end of every run: faults stop, and all nodes must converge.

use std::collections::{BTreeMap, BTreeSet};

use quorate_policy::records::{Origin, RecordId};

use super::facts::RecordContent;
use super::governors::{self, Draft, GOVERNORS};
use super::world::World;
use super::{DAY_MS, MINUTE_MS, checks};

impl World {
    /// Stops all faults and connects all nodes. The governors then sign what is needed for
    /// convergence.
    pub(super) fn end(&mut self) -> Result<(), String> {
        self.say("all faults stop");
        for node in core::mem::take(&mut self.asleep) {
            let now_ms = self.now_ms;
            self.host(node).restart(now_ms, true);
        }
        self.check_clocks_trusted()?;
        let required = self.required_actions();
        self.exchange()?;
        for node in self.honest() {
            let book = self.host(node).book();
            if book.newest().is_none() {
                return Err(format!("node {node} never receives a policy"));
            }
            if let Some(missing) = required.iter().find(|id| !book.contains(id)) {
                return Err(format!("node {node} never receives {missing}"));
            }
        }
        self.agree()
    }

    /// Checks that all clocks are trusted again. A clock that was wrong for less than a day
    /// recovers by itself; after longer, the host's operator settles it.
    fn check_clocks_trusted(&mut self) -> Result<(), String> {
        if let Some((node, _)) = self.wrong {
            self.set_clock(node);
        }
        for node in self.wrong_for_long.clone() {
            let now_ms = self.now_ms;
            if self.host(node).now(now_ms).is_none() {
                self.host(node).settle(now_ms);
            }
        }
        for _ in 0..5 {
            self.pass(15 * MINUTE_MS, true);
        }
        let now_ms = self.now_ms;
        let honest = self.honest();
        let waits = honest.iter().find(|node| self.host(**node).now(now_ms).is_none());
        waits.map_or(Ok(()), |node| Err(format!("node {node} does not trust its correct clock")))
    }

    /// Returns the governance actions that must reach every node: those accepted by a threshold of
    /// honest nodes, and freezes and suspensions accepted by one. If a signer was ever suspended,
    /// only freezes and suspensions accepted by a threshold are required, since the suspension may
    /// have reached a node first.
    fn required_actions(&self) -> Vec<RecordId> {
        let suspended = self.facts.suspended();
        let honest = self.honest();
        let required = self.facts.0.iter().filter(|(id, fact)| {
            let knows = |node: &&u16| self.hosts[usize::from(**node) - 1].book().follows(id);
            let count = honest.iter().filter(knows).count();
            let stops = fact.record.only_stops();
            let is_suspended = fact.by.iter().any(|name| suspended.contains(name));
            let enough = match (stops, is_suspended) {
                (true, false) => count > 0,
                (false, true) => false,
                _ => count >= self.threshold,
            };
            let is_order = !matches!(fact.what, RecordContent::Policy(..));
            is_order && enough
        });
        required.map(|(id, _)| *id).collect()
    }

    /// Replicates between all nodes until all delays have passed.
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
            for node in &everybody {
                self.certify(*node);
            }
            self.check()?;
        }
        Ok(())
    }

    /// Returns the policy that most honest nodes follow, and their number.
    fn followed(&mut self) -> (RecordId, usize) {
        let now_ms = self.now_ms;
        let mut followed: BTreeMap<RecordId, usize> = BTreeMap::new();
        for node in self.honest() {
            let now = self.host(node).now(now_ms).expect("its clock is right");
            let policy = checks::policy(&self.host(node).node, now).expect("the node has a policy");
            *followed.entry(policy).or_default() += 1;
        }
        let most = followed.into_iter().max_by_key(|(_, count)| *count);
        most.expect("there is an honest node")
    }

    /// Has all governors sign a policy version that reinstates every credential. Operators install
    /// it on the nodes that did not accept it from the coordinator or their peers. One unfreeze
    /// then names every freeze that is still active anywhere.
    fn agree(&mut self) -> Result<(), String> {
        let honest = self.honest();
        let facts = self.facts.0.iter();
        let suspensions = facts.filter(|(_, fact)| matches!(fact.what, RecordContent::Suspend(_)));
        let reinstates: Vec<RecordId> = suspensions.map(|(id, _)| *id).collect();
        // Increase the version until it exceeds the longest branch of a fork.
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
            self.publish(RecordContent::Policy(draft.clone(), true), &GOVERNORS, record.clone());
            for node in &honest {
                self.hand_in(*node, &record);
            }
            self.exchange()?;
            let fresh = draft.sign(&GOVERNORS, self.now_ms);
            for node in &honest {
                self.submit(*node, &fresh, Origin::HostDespiteSuspension);
            }
            self.exchange()?;
            // Their override settles a split vote.
            for node in &honest {
                let now_ms = self.now_ms;
                let now = self.host(*node).now(now_ms).expect("its clock is right");
                self.host(*node).node.accept_held(now);
            }
            if self.followed() == (record.id(), honest.len()) {
                return self.resume_all(&honest);
            }
        }
        Err("the nodes never follow one policy".to_owned())
    }

    /// Lifts all freezes. A freeze may have been withheld until the others were lifted, so this can
    /// take several rounds.
    fn resume_all(&mut self, honest: &[u16]) -> Result<(), String> {
        for _ in 0..=self.facts.0.len() {
            let now_ms = self.now_ms;
            let mut standing = BTreeSet::new();
            for node in honest {
                let now = self.host(*node).now(now_ms);
                let now = now.expect("its clock is right");
                let freezes = self.host(*node).book().standing(&now.into());
                standing.extend(freezes.iter().map(|one| one.record));
            }
            if standing.is_empty() {
                return Ok(());
            }
            let freezes: Vec<RecordId> = standing.iter().copied().collect();
            self.signed += 1;
            let record = governors::resume(&GOVERNORS, &freezes, self.signed, now_ms);
            self.publish(RecordContent::Resume(Some(standing)), &GOVERNORS, record.clone());
            for node in honest {
                self.hand_in(*node, &record);
            }
            self.exchange()?;
        }
        Err("signing is still frozen after all freezes were lifted".to_owned())
    }
}
