//! Warnings about recipients, before an approval and before a transfer or a payout file is sent.

use std::{collections::BTreeSet, time::Duration};

use quorate_client::Client;
use quorate_node_cli::clock::now_ms;
use quorate_policy::{
    chain::Address,
    document::Document,
    recipients::{AddressSource, KnownAddresses, Payee, RecipientWarning},
    text::appearance::MarkedAddress,
};
use quorate_proto::limits::MAX_COMPARED_ADDRESSES;
use serde_json::{Value, json};

use crate::{
    fail::Fail,
    output::{Output, printable},
};

/// The longest wait for one answer of the coordinator.
const LOOKUP_TIMEOUT: Duration = Duration::from_secs(10);

const UNCHECKED: &str = "Warning: recipients were not compared with the address book, the cluster's wallets or earlier payments, because the coordinator is unavailable; check each address in full";

/// The warnings about some payees.
pub(crate) struct RecipientWarnings {
    found: Vec<PayeeWarning>,
    /// Whether the coordinator compared every payee.
    is_complete: bool,
}

struct PayeeWarning {
    /// The payee's line in a payout file, if there is one.
    line: Option<usize>,
    recipient: Address,
    warning: RecipientWarning,
}

impl RecipientWarnings {
    /// Compares payees with the policy on this machine and with the addresses that the coordinator
    /// knows. A coordinator that does not answer is reported, but is not an error.
    pub(crate) async fn find(
        client: &Client,
        policy: Option<&Document>,
        payees: Vec<(Option<usize>, Payee)>,
    ) -> Result<Self, Fail> {
        let addresses = BTreeSet::from_iter(payees.iter().map(|(_, payee)| payee.address));
        let addresses = Vec::from_iter(addresses);

        let mut known = KnownAddresses::new(&addresses);
        if let Some(policy) = policy {
            known.add_policy(policy, now_ms()?);
        }
        let is_complete = add_from_coordinator(client, &addresses, &mut known).await.is_some();

        let warn = |(line, payee): (_, Payee)| {
            Some(PayeeWarning { line, recipient: payee.address, warning: known.warning(payee)? })
        };
        Ok(Self { found: payees.into_iter().filter_map(warn).collect(), is_complete })
    }

    /// Returns whether there is a warning other than that the comparison is incomplete.
    pub(crate) const fn names_a_recipient(&self) -> bool {
        !self.found.is_empty()
    }

    /// Prints the warnings on standard error, so that they are visible with `--json` too.
    pub(crate) fn show(&self, output: Output) {
        for PayeeWarning { line, recipient, warning } in &self.found {
            let place = line.map(|line| format!("line {line}: ")).unwrap_or_default();
            output.must_see(&format!("Warning: {place}{}", describe(*recipient, warning)));
        }
        if !self.is_complete {
            output.must_see(UNCHECKED);
        }
    }

    /// The JSON field `recipient_warnings`.
    pub(crate) fn to_json(&self) -> Value {
        let object = |PayeeWarning { line, recipient, warning }: &_| {
            let (code, known) = match warning {
                RecipientWarning::Lookalike(known) => ("lookalike", Some(known)),
                RecipientWarning::ZeroAddress => ("zero_address", None),
                RecipientWarning::OffCurve => ("off_curve", None),
            };
            let resembles = known.map(|known| {
                let address = known.address.to_string();
                json!({"address": address, "source": known.source.as_str(), "name": known.name})
            });
            let recipient = recipient.to_string();
            json!({"code": code, "line": line, "recipient": recipient, "resembles": resembles})
        };
        let unchecked = (!self.is_complete).then(|| json!({"code": "unchecked"}));
        self.found.iter().map(object).chain(unchecked).collect()
    }
}

/// Returns `None` if a call fails.
async fn add_from_coordinator(
    client: &Client,
    addresses: &[Address],
    known: &mut KnownAddresses,
) -> Option<()> {
    for chunk in addresses.chunks(MAX_COMPARED_ADDRESSES) {
        let call = client.find_known_addresses(chunk);
        for entry in tokio::time::timeout(LOOKUP_TIMEOUT, call).await.ok()?.ok()?.entries {
            let source =
                AddressSource::ALL.into_iter().find(|source| source.as_str() == entry.source)?;
            known.add(source, Address::parse(&entry.address).ok()?, &printable(&entry.name));
        }
    }
    Some(())
}

fn describe(recipient: Address, warning: &RecipientWarning) -> String {
    let known = match warning {
        RecipientWarning::Lookalike(known) => known,
        RecipientWarning::ZeroAddress => {
            return format!(
                "the recipient {recipient} is the zero address; funds sent there are lost for good"
            );
        }
        RecipientWarning::OffCurve => {
            return format!(
                "the recipient {recipient} is off the curve, so no key can sign for it. It may be a \
                 closed token account, where funds are lost; confirm it with the recipient"
            );
        }
    };

    let what = match known.source {
        AddressSource::Wallet => "the address of this cluster's wallet",
        AddressSource::Listed => "a listed address",
        AddressSource::Waiting => "an address that waits to be listed",
        AddressSource::Paid => "an address that was paid before",
    };
    let name = if known.name.is_empty() { String::new() } else { format!(" {:?}", known.name) };

    let other = known.address;
    let marked = MarkedAddress::new(&recipient.to_string(), &other.to_string());
    let indent = " ".repeat(marked.start.len());
    let marks = "^".repeat(marked.difference.len());
    [
        format!("the recipient resembles {what}{name}, but is a different address"),
        format!("      recipient  {recipient}"),
        format!("                 {indent}{marks}"),
        format!("      resembles  {other}"),
        "      This may be address poisoning; confirm the whole address with the recipient.".into(),
    ]
    .join("\n")
}
