//! The signed-in person's permissions under the policy. Pages use them to choose their buttons; the nodes decide.

use quorate_policy::{
    document::{Effect, Rule, address_list::ListId, relayer::relayer_of},
    id::{GroupId, WalletId},
    wallet_selector::wallet_id,
};
use quorate_proto::v1;

use super::{proposals::governs, visit::Visit};

impl Visit {
    pub(super) fn is_in(&self, group: &GroupId) -> bool {
        self.document().voter(&self.me.person).is_some_and(|me| me.groups().contains(group))
    }

    /// Returns whether a request lacks an approval that this person can give with the session's
    /// passkey.
    pub(super) fn is_asked(&self, status: &v1::RequestStatus) -> bool {
        let mut groups = self.groups_missing_me(status);
        groups.any(|group| group.parse().is_ok_and(|group| self.passkey_counts_in(&group)))
    }

    /// Returns the groups in which a request lacks this person's approval, with any credential.
    pub(super) fn groups_missing_me<'a>(
        &'a self,
        status: &'a v1::RequestStatus,
    ) -> impl Iterator<Item = &'a str> {
        let groups = status.needs.iter().flat_map(|needs| &needs.groups);
        groups
            .filter(|need| need.candidates.contains(&self.me.person))
            .map(|need| need.group.as_str())
    }

    /// Returns whether a group's options accept the session's passkey.
    pub(super) fn passkey_counts_in(&self, group: &GroupId) -> bool {
        let options = self.document().group_options(group);
        options.may_count(&(&self.me.passkey).into())
    }

    pub(super) fn may_freeze(&self) -> bool {
        let groups = &self.document().authority().freeze;
        !self.me.suspended && groups.iter().any(|group| self.is_in(group))
    }

    /// Returns whether the person may remove entries from an address list.
    pub(super) fn may_remove(&self, list: &ListId) -> bool {
        let Some(list) = self.document().address_lists().get(list) else { return false };
        let removers = self.document().removers(list);
        !self.me.suspended && removers.iter().any(|person| person.as_str() == self.me.person)
    }

    /// Returns whether the person may propose a policy version.
    pub(super) fn may_propose(&self) -> bool {
        let document = self.document();
        let clauses = [&document.authority().tighten, &document.authority().loosen];
        governs(document, &self.me.person)
            && clauses.iter().any(|clause| self.me.is_admitted(document, clause))
    }

    /// Returns whether the person may propose to withdraw a pending loosening, which is a tightening.
    pub(super) fn may_withdraw(&self) -> bool {
        let document = self.document();
        self.may_propose() && self.me.is_admitted(document, &document.authority().tighten)
    }

    /// Returns whether the session's passkey may initiate transfers from some wallet.
    pub(super) fn may_start_transfer(&self) -> bool {
        let rules = self.initiator_rules();
        let mut wallets = self.document().wallets().keys();
        wallets.any(|wallet| self.is_relayed_under(&rules, wallet.as_str()))
    }

    /// Returns whether the session's passkey may initiate some transfer or retry from a wallet.
    pub(super) fn may_initiate(&self, selector: &str) -> bool {
        self.is_relayed_under(&self.initiator_rules(), wallet_id(selector))
    }

    /// Returns the allow rules that name the person; none unless a group accepts their passkey.
    pub(super) fn initiator_rules(&self) -> Vec<&Rule> {
        let groups = self.document().voter(&self.me.person).map(|me| me.groups());
        let is_accepted = groups.into_iter().flatten().any(|group| self.passkey_counts_in(group));
        let names_me = |rule: &Rule| {
            rule.matches.initiators.iter().flatten().any(|id| id.as_str() == self.me.person)
        };
        let rules = self.document().rules().iter();
        rules.filter(|rule| is_accepted && rule.effect == Effect::Allow && names_me(rule)).collect()
    }

    /// Returns whether one of the rules applies to a wallet, and the wallet has a relayer.
    pub(super) fn is_relayed_under(&self, rules: &[&Rule], wallet: &str) -> bool {
        let Ok(id) = wallet.parse::<WalletId>() else { return false };
        let applies =
            |rule: &&Rule| rule.matches.wallets.as_ref().is_none_or(|ids| ids.contains(&id));
        rules.iter().any(applies) && relayer_of(self.document(), wallet).is_some()
    }
}
