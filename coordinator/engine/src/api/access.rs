//! Ends the access of a name that the policy has removed, and keeps track of the client
//! certificates whose names the policy lacks.

use std::collections::BTreeMap;

use parking_lot::Mutex;
use quorate_policy::installed::names::party_names;
use quorate_proto::v1::{Failure, FailureCode};
use quorate_tls::identity::RoleKind;

use super::{Api, Caller};
use crate::{clock, intake::limit::Account};

/// The most certificate names that are remembered.
const MAX_NAMES: usize = 1_024;

/// The time after its last call for which a certificate counts as in use, in milliseconds.
const IN_USE_MS: u64 = 7 * 86_400_000;

/// The names in client certificates, each with the time of its last call in Unix milliseconds.
#[derive(Debug, Default)]
pub(super) struct CertificateNames(Mutex<BTreeMap<String, u64>>);

impl CertificateNames {
    pub(super) fn note_call(&self, name: &str) {
        let mut names = self.0.lock();
        if let Some(last_call_ms) = names.get_mut(name) {
            *last_call_ms = clock::now_ms();
        } else if names.len() < MAX_NAMES {
            names.insert(name.to_owned(), clock::now_ms());
        }
    }

    fn in_use(&self) -> Vec<String> {
        let since_ms = clock::now_ms().saturating_sub(IN_USE_MS);
        let mut names = self.0.lock();
        names.retain(|_, last_call_ms| *last_call_ms >= since_ms);
        names.keys().cloned().collect()
    }
}

impl Api {
    /// Refuses a caller whose name an earlier policy had and the one in force lacks. The policy
    /// does not name operators, nodes and coordinators, so their certificates always pass.
    pub(super) fn check_not_removed(&self, caller: &Caller) -> Result<(), Failure> {
        let has_certificate = matches!(caller.account, Account::Certificate(_));
        if has_certificate && caller.role != RoleKind::Client {
            return Ok(());
        }
        match (&caller.name, self.active_policy()) {
            (Some(name), Ok(policy)) if policy.has_removed(name) => {
                let message = format!("{name} was removed from the policy");
                Err(Failure::new(FailureCode::NotAuthorised, message)
                    .hint("use credentials that are issued to a name in the policy"))
            }
            _ => Ok(()),
        }
    }

    /// Returns the names in recently used client certificates that the policy in force lacks.
    pub(super) fn unlisted_certificates(&self) -> Vec<String> {
        let Ok(policy) = self.active_policy() else { return Vec::new() };
        let mut names = self.certificate_names.in_use();
        names.retain(|name| party_names(policy.document()).all(|party| party != name));
        names
    }
}
