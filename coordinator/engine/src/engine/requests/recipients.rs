//! Compares recipients with the known addresses, for approvers and for the [`hold`].

use quorate_coordinator_store::{failure::from_store, store::Record};
use quorate_policy::{
    chain::Address,
    document::Document,
    reading::summary::decode_intent,
    recipients::{AddressSource, KnownAddresses, Payee, RecipientWarning},
};
use quorate_proto::{convert::wallet_keys::PackageKeys, v1::Failure};

use super::Requests;
use crate::{
    clock,
    intake::{
        hold::{self, RecipientCheck},
        undecodable,
    },
};

fn describe(recipient: Address, warning: &RecipientWarning) -> String {
    match warning {
        RecipientWarning::Lookalike(known) => {
            format!("its recipient {recipient} resembles {}", known.address)
        }
        RecipientWarning::ZeroAddress => "its recipient is the zero address".to_owned(),
        RecipientWarning::OffCurve => format!("no key can sign for its recipient {recipient}"),
    }
}

impl Requests {
    /// Finds the wallets, listed addresses and paid addresses that equal or resemble recipients.
    pub(crate) async fn known_addresses(
        &self,
        document: &Document,
        recipients: Vec<Address>,
    ) -> Result<KnownAddresses, Failure> {
        let mut known = KnownAddresses::new(&recipients);
        known.add_policy(document, clock::now_ms());

        for wallet in document.wallets().values() {
            if recipients.iter().any(|recipient| recipient.is_on(wallet.chain))
                && let Some(address) =
                    self.key_lifecycle.keys().wallet_address(wallet, &wallet.path)
            {
                known.add(AddressSource::Wallet, address, wallet.id.as_str());
            }
        }

        self.complete_index().await?;
        for address in self.transfers.paid_resembling(recipients).await.map_err(from_store)? {
            known.add(AddressSource::Paid, address, "");
        }
        Ok(known)
    }

    /// Checks a request's recipients, if it awaits a budget's approvals and is not held yet.
    pub(super) async fn check_recipients(&self, record: &Record) -> RecipientCheck {
        let Ok(policy) = self.governance.policy() else { return RecipientCheck::NotMade };
        let reasons = &record.status.reasons;
        let awaits_approval =
            reasons.iter().any(|reason| hold::awaits_budget_approval(policy.document(), reason));
        if !awaits_approval || reasons.iter().any(hold::is_hold) {
            return RecipientCheck::NotMade;
        }

        Box::pin(self.compare_recipients(record)).await.unwrap_or_else(|failure| {
            tracing::warn!(request = %record.id, error = %failure.message, "failed to check the recipients of a waiting payment");
            RecipientCheck::NotMade
        })
    }

    async fn compare_recipients(&self, record: &Record) -> Result<RecipientCheck, Failure> {
        let (intake, policy) = self.parse_stored(record)?;
        let intent = intake.signed.intent();
        let transaction =
            decode_intent(policy.document(), intent, &PackageKeys(&intake.key.package))
                .map_err(|error| undecodable(&error))?;
        let transfers = transaction.transfers.iter().map(|transfer| (transfer.kind, transfer.to));
        let mut payees = Payee::of_request(intent, transfers);
        payees.extend(Payee::token_owners(&transaction));

        let recipients = payees.iter().map(|payee| payee.address).collect();
        let known = self.known_addresses(policy.document(), recipients).await?;
        let warning =
            payees.iter().find_map(|payee| Some(describe(payee.address, &known.warning(*payee)?)));
        Ok(warning.map_or(RecipientCheck::Clear, RecipientCheck::Warning))
    }

    /// Returns whether a request is held, or will be by its next evaluation.
    pub(in crate::engine) async fn is_held_or_due(&self, record: &Record) -> bool {
        record.status.reasons.iter().any(hold::is_hold)
            || matches!(self.check_recipients(record).await, RecipientCheck::Warning(_))
    }
}
