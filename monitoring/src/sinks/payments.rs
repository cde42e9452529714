//! Payment events: the audit entries of coordinators and watchers that backends and people act on.
//!
//! This module selects those entries, and turns each into the body of a webhook: a JSON event or a
//! chat message.

use quorate_audit::{AuditEntry, IndexedEntry, Kind, Origin, export::printable};
use quorate_host::settings::{Tables, value::list};
use serde::{Deserialize, Deserializer};
use serde_json::{Map, Value, json};

use super::{chat, time_of};
use quorate_http::Target;

/// The type of a payment event.
#[derive(Debug, PartialEq, Eq)]
pub(super) struct EventType {
    /// The `type` of its webhooks.
    name: &'static str,
    /// The `event` of its audit entries.
    audit_event: &'static str,
    /// The first line of its chat messages.
    pub(super) headline: &'static str,
    /// Whether a chat sink sends it by default. These events need a person's attention.
    notifies: bool,
}

const fn event_type(
    name: &'static str,
    audit_event: &'static str,
    headline: &'static str,
    notifies: bool,
) -> EventType {
    EventType { name, audit_event, headline, notifies }
}

const SUBMIT: &str = "submit";
const VOID: &str = "payment-void";

/// The members that would tell a receiver that a transfer is unpaid. Only the coordinator signs an
/// event, so that must never cause a refund or a second payment.
const UNPAID_CLAIMS: [&str; 3] = ["state", "vouched_by", "next_step"];
const UNVERIFIED_DETAIL: &str =
    "The coordinator reports that it has ended. Get it by its idempotency key to verify that.";

static EVENT_TYPES: [EventType; 28] = [
    event_type("request.needs_approval", SUBMIT, "Request needs approval", true),
    event_type(
        "transfer.needs_approval",
        "payment-needs-approval",
        "Transfer needs approval",
        true,
    ),
    event_type("transfer.signed", "payment-signed", "Transfer signed; not paid yet", false),
    event_type("transfer.sent", "payment-sent", "Transfer sent; not final yet", false),
    event_type("transfer.replaced", "payment-replaced", "Transfer has a new transaction", false),
    event_type("transfer.final", "payment-final", "Transfer paid", false),
    event_type(
        "transfer.unverified",
        VOID,
        "Transfer reported as ended; verify that with the CLI before you act",
        true,
    ),
    event_type(
        "transfer.unknown",
        "payment-unknown",
        "Transfer outcome unknown; do not pay it again",
        true,
    ),
    event_type("deposit.seen", "deposit-seen", "Deposit seen; not final yet", false),
    event_type("deposit.confirmed", "deposit-confirmed", "Deposit confirmed", false),
    event_type("deposit.reverted", "deposit-reverted", "Deposit removed by a reorg", false),
    event_type("deposit.found", "deposit-found", "Deposit found by its balance", false),
    event_type("deposit.held", "deposit-held", "Deposit cannot be spent; do not credit it", true),
    event_type("internal.seen", "internal-seen", "Internal transfer seen; not final yet", false),
    event_type("internal.confirmed", "internal-confirmed", "Internal transfer confirmed", false),
    event_type(
        "internal.reverted",
        "internal-reverted",
        "Internal transfer removed by a reorg",
        false,
    ),
    event_type(
        "balance.unexplained",
        "balance-unexplained",
        "Balance differs from the books",
        true,
    ),
    event_type("outflow.unsigned", "outflow-unsigned", "Outflow not signed by the cluster", true),
    event_type("outflow.unverified", "outflow-unverified", "Outflow not verified", true),
    event_type("outflow.verified", "outflow-verified", "Outflow verified after a delay", true),
    event_type("watcher.froze", "watcher-froze", "Signing frozen by the watcher", true),
    event_type("watcher.stalled", "watcher-stalled", "Watcher gets no new blocks", true),
    event_type("watcher.recovered", "watcher-recovered", "Watcher gets new blocks again", true),
    event_type("watcher.silent", "watcher-silent", "Watcher sends no pages of the books", true),
    event_type("account.delegated", "account-delegated", "Wallet runs delegated code", true),
    event_type(
        "token.wrong_decimals",
        "token-wrong-decimals",
        "Policy has wrong decimals for a token",
        true,
    ),
    event_type("endpoints.disagree", "endpoints-disagree", "RPC endpoints disagree", true),
    event_type(
        "transaction.unreadable",
        "transaction-unreadable",
        "Watcher cannot read a transaction",
        true,
    ),
];

/// The members of an event's `data`, each with the detail of the audit entry that it comes from.
const MEMBERS: [(&str, &str); 37] = [
    ("idempotency_key", "key"),
    ("initiator", "initiator"),
    ("wallet", "wallet"),
    ("chain", "chain"),
    ("asset", "asset"),
    ("amount", "amount"),
    ("amount_text", "amount_text"),
    ("amount_received", "amount_received"),
    ("amount_received_text", "amount_received_text"),
    ("recipient", "recipient"),
    ("note", "note"),
    ("lines", "lines"),
    ("state", "state"),
    ("vouched_by", "vouched_by"),
    ("unknown_reason", "unknown_reason"),
    ("detail", "reason"),
    ("next_step", "next_step"),
    ("round", "round"),
    ("transaction_hash", "transaction_hash"),
    ("replaced_hash", "replaced_hash"),
    ("cancellation_hash", "cancellation_hash"),
    ("explorer_url", "explorer_url"),
    ("block", "block"),
    ("fee", "fee"),
    ("groups", "groups"),
    ("not_before", "not_before"),
    ("retry_id", "retry"),
    ("movement_id", "movement"),
    ("row_id", "row"),
    ("address", "address"),
    ("sender", "sender"),
    ("block_hash", "block_hash"),
    ("confirmations", "confirmations"),
    ("marks", "marks"),
    ("resembles", "resembles"),
    ("endpoints", "endpoints"),
    ("has_quorum", "has_quorum"),
];

/// The settings of a webhook sink that sends payment events instead of audit entries.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct PaymentFormat {
    /// Whether it sends chat messages instead of JSON events.
    is_chat: bool,
    types: Vec<&'static EventType>,
    /// The console's origin, without a final slash.
    console: Option<String>,
}

impl PaymentFormat {
    pub(super) fn read(tables: &mut Tables<'_>, table: &str, is_chat: bool) -> Option<Self> {
        let PaymentKeys { events: mut types, console } = tables.read(table)?;
        if types.is_empty() {
            types.extend(EVENT_TYPES.iter().filter(|kind| kind.notifies || !is_chat));
        }

        let console = console.trim().trim_end_matches('/');
        // A `Target` displays as its origin.
        let is_origin =
            Target::new(console, None).is_ok_and(|target| target.to_string() == console);
        if !(console.is_empty() || is_origin) {
            let rule = "must be the coordinator's http.origin, such as https://pay.example.com";
            tables.refuse(table, "console", rule);
        }
        Some(Self { is_chat, types, console: is_origin.then(|| console.to_owned()) })
    }

    /// Returns the type of the entry's event, or `None` if this sink does not send the entry.
    pub(super) fn type_of(&self, entry: &AuditEntry) -> Option<&'static EventType> {
        if ![Kind::REQUEST, Kind::DEPOSIT, Kind::ALERT].contains(&entry.kind) {
            return None;
        }
        let event = match entry.text("event")? {
            "payment-failed" => VOID,
            "wait" => SUBMIT,
            event => event,
        };

        // A raw request causes an event only if it waits for approvals or a delay.
        let groups = entry.details.get("groups").and_then(Value::as_array);
        if event == SUBMIT && groups.is_none_or(Vec::is_empty) && entry.text("not_before").is_none()
        {
            return None;
        }
        self.types.iter().copied().find(|kind| kind.audit_event == event)
    }

    /// Returns the request body for an entry, or `None` if this sink does not send the entry.
    pub(super) fn body(&self, origin: &Origin, record: &IndexedEntry) -> Option<String> {
        let kind = self.type_of(&record.entry)?;
        let mut data = self.data(origin, record);
        if kind.audit_event == VOID {
            data.retain(|member, _| !UNPAID_CLAIMS.contains(&member.as_str()));
            data.insert("detail".to_owned(), UNVERIFIED_DETAIL.into());
        }
        Some(printable(&if self.is_chat {
            chat::message(kind, &data)
        } else {
            json!({ "type": kind.name, "timestamp": time_of(record), "data": data })
        }))
    }

    fn data(&self, origin: &Origin, record: &IndexedEntry) -> Map<String, Value> {
        let entry = &record.entry;
        let id = entry.request.map(hex::encode);
        // A retry asks to pay a transfer again and is approved as a separate request, so link to it
        // instead of the transfer.
        let page = entry.text("retry").filter(|id| id.bytes().all(|c| c.is_ascii_hexdigit()));
        let link = self.console.as_ref().zip(page.or(id.as_deref()));
        let link = link.map(|(console, id)| format!("{console}/console/requests/{id}"));

        let own = [
            ("id", json!(id)),
            ("initiator", json!(entry.actor)),
            ("console_url", json!(link)),
            ("log", json!(origin.to_string())),
            ("index", json!(record.index)),
        ];
        let details = MEMBERS.map(|(member, detail)| (member, json!(entry.details.get(detail))));
        let members = own.into_iter().chain(details);
        let present = members.filter(|(_, value)| !value.is_null() && value != "");
        present.map(|(name, value)| (name.to_owned(), value)).collect()
    }
}

#[derive(Default, Deserialize)]
#[serde(default)]
struct PaymentKeys {
    #[serde(deserialize_with = "event_types")]
    events: Vec<&'static EventType>,
    console: String,
}

/// Unknown types are rejected, because they would silently match nothing.
fn event_types<'de, D: Deserializer<'de>>(input: D) -> Result<Vec<&'static EventType>, D::Error> {
    let all = Vec::from_iter(EVENT_TYPES.iter().map(|kind| kind.name)).join(", ");
    list(input, format_args!("types of events ({all})"), |name| {
        // Stored configurations have the two names that this type had in 0.2.0.
        let is_renamed = matches!(name, "transfer.void" | "transfer.failed");
        let name = if is_renamed { "transfer.unverified" } else { name };
        EVENT_TYPES.iter().find(|kind| kind.name == name)
    })
}
