//! Payment events as messages for Slack-compatible incoming webhooks.
//!
//! Some receivers ignore the flags that turn off markup and automatic links. Characters that could
//! start a mention, a link or markup are therefore replaced in every value.

use serde_json::{Map, Value, json};

use super::payments::EventType;

/// The most characters shown of one value.
const MAX_VALUE: usize = 300;
/// The distance from ASCII punctuation to its fullwidth form.
const FULLWIDTH_OFFSET: u32 = 0xfee0;

const DELAY_HEADLINE: &str = "Payment waits, and will be signed unless somebody rejects it";

/// The members of an event's data that a message shows, with their labels.
const LINES: [(&str, &str); 19] = [
    ("Amount", "amount_text"),
    ("Recipient", "recipient"),
    ("Sender", "sender"),
    ("Marks", "marks"),
    ("Summary", "lines"),
    ("Wallet", "wallet"),
    ("Address", "address"),
    ("Network", "chain"),
    ("Initiator", "initiator"),
    ("Reference", "idempotency_key"),
    ("Initiator's note", "note"),
    ("Approvers", "groups"),
    ("Status", "detail"),
    ("Reported by", "vouched_by"),
    ("RPC endpoints", "endpoints"),
    ("Next step", "next_step"),
    ("Transaction", "transaction_hash"),
    ("ID", "id"),
    ("Retry or ending to approve", "retry_id"),
];

/// Builds the message for an event. Its only link is the console's, which comes from the settings.
pub(super) fn message(kind: &EventType, data: &Map<String, Value>) -> Value {
    let is_retry = data.contains_key("retry_id");
    let warning = is_retry.then(|| {
        "This allows a second payment or a refund. The transfer may already be paid.".to_owned()
    });
    let lines = LINES.iter().filter_map(|(label, member)| {
        let text = match data.get(*member)? {
            Value::Array(items) => {
                items.iter().filter_map(Value::as_str).collect::<Vec<_>>().join("; ")
            }
            // `ethereum:1` has the form of a link.
            value if *member == "chain" => value.as_str()?.replace(':', " "),
            value => value.as_str()?.to_owned(),
        };
        Some(format!("{label}: {}", plain_text(&text)))
    });

    let link = data.get("console_url").and_then(Value::as_str);
    let link = link.map(|url| format!("<{url}|Open in the console>"));

    let is_only_delayed = data.contains_key("not_before") && !data.contains_key("groups");
    let headline = if is_only_delayed { DELAY_HEADLINE } else { kind.headline };
    let all = [headline.to_owned()].into_iter().chain(warning).chain(lines);
    let all = all.chain(delay_lines(data)).chain(link);
    let text = all.collect::<Vec<_>>().join("\n");
    json!({ "text": text, "unfurl_links": false, "unfurl_media": false })
}

/// Returns the end of a delay, and the command that rejects the payment meanwhile.
fn delay_lines(data: &Map<String, Value>) -> Vec<String> {
    let text = |member: &str| data.get(member).and_then(Value::as_str);
    let (Some(end), Some(id)) = (text("not_before"), text("retry_id").or_else(|| text("id")))
    else {
        return Vec::new();
    };
    // The colons of a time start no link.
    let end = Vec::from_iter(end.splitn(3, ':').map(plain_text)).join(":");
    vec![format!("Waits until: {end}"), format!("To stop it: quorate reject {}", plain_text(id))]
}

/// Returns a bounded, single-line text in which no receiver finds a mention, a link or markup.
fn plain_text(text: &str) -> String {
    let mut plain = String::new();
    let mut rest = text.chars().peekable();
    let mut previous = ' ';
    for _ in 0..MAX_VALUE {
        let Some(current) = rest.next() else { break };
        plain.push(replacement(previous, current, rest.peek().copied().unwrap_or(' ')));
        previous = current;
    }

    if rest.next().is_some() {
        plain.push('…');
    }
    plain
}

/// Returns `current` if it is harmless between its neighbours, and otherwise a substitute.
fn replacement(previous: char, current: char, next: char) -> char {
    let is_decimal_point = previous.is_ascii_digit() && next.is_ascii_digit();
    match current {
        // All four separate the labels of a domain name.
        '.' | '。' | '．' | '｡' if next == ' ' || is_decimal_point => current,
        '.' | '。' | '．' | '｡' => '·',
        ':' if next == ' ' => current,
        '_' if previous.is_alphanumeric() && next.is_alphanumeric() => current,
        ' ' | ',' | ';' | '-' | '/' | '(' | ')' | '\'' | '"' | '?' | '=' | '+' | '%' => current,
        _ if current.is_ascii_punctuation() => {
            let fullwidth = u32::from(current).saturating_add(FULLWIDTH_OFFSET);
            char::from_u32(fullwidth).unwrap_or(char::REPLACEMENT_CHARACTER)
        }
        // Control, bidirectional and invisible characters.
        _ if !current.is_alphanumeric() && current.escape_debug().len() > 1 => {
            char::REPLACEMENT_CHARACTER
        }
        _ => current,
    }
}
