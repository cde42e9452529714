//! Entries as events of the Open Cybersecurity Schema Framework.

use std::net::IpAddr;

use serde_json::{Value, json};

use super::is_failure;
use crate::{AuditEntry, Cursor, IndexedEntry, Kind, Origin};

const VERSION: &str = "1.3.0";

/// An OCSF id with its caption.
type Named<'a> = (u32, &'a str);

const FINDINGS: Named<'_> = (2, "Findings");
const IDENTITY: Named<'_> = (3, "Identity & Access Management");
const APPLICATION: Named<'_> = (6, "Application Activity");
/// The activity id "Other", for which the event supplies its own name.
const OTHER: u32 = 99;

/// The OCSF classification of an entry.
struct Class<'a> {
    category: Named<'a>,
    class: Named<'a>,
    activity: Named<'a>,
    /// The attributes that only this class has.
    own: Value,
}

fn product() -> Value {
    json!({"name": "Quorate", "vendor_name": "Quorate"})
}

fn classify<'a>(origin: &Origin, entry: &'a AuditEntry, uid: &str, message: &str) -> Class<'a> {
    let kind = &entry.kind;
    let party = origin.party().to_string();
    let other = (OTHER, entry.text("event").unwrap_or_else(|| kind.as_str()));
    let user = json!({"name": entry.actor.as_deref().unwrap_or("unknown")});
    let actor = match entry.actor {
        Some(_) => json!({"user": user}),
        None => json!({"app_name": party}),
    };
    let source = entry.text("source_ip").and_then(|ip| ip.parse::<IpAddr>().ok());
    let source = source.map(|ip| json!({"ip": ip.to_string()}));

    let is = |kinds: &[Kind]| kinds.contains(kind);
    let (category, class, activity, own) = if is(&[Kind::START, Kind::STOP]) {
        let activity = if *kind == Kind::START { (3, "Start") } else { (4, "Stop") };
        (APPLICATION, (6002, "Application Lifecycle"), activity, json!({"app": product()}))
    } else if is(&[Kind::SIGN_IN]) {
        let out = entry.text("event").is_some_and(|event| event.ends_with("out"));
        let activity = if out { (2, "Logoff") } else { (1, "Logon") };
        let own = json!({"user": user, "service": {"name": party}, "src_endpoint": source});
        (IDENTITY, (3002, "Authentication"), activity, own)
    } else if is(&[Kind::EVIDENCE, Kind::LOSS, Kind::INCIDENT, Kind::ALERT]) {
        let own = json!({"finding_info": {"uid": uid, "title": message}});
        (FINDINGS, (2004, "Detection Finding"), (1, "Create"), own)
    } else if is(&[
        Kind::POLICY,
        Kind::FREEZE,
        Kind::CEREMONY,
        Kind::CERTIFICATE,
        Kind::SEAL,
        Kind::BACKUP,
        Kind::WITNESS,
    ]) {
        let own = json!({"entity": {"name": kind.as_str()}});
        (IDENTITY, (3004, "Entity Management"), other, own)
    } else {
        let source = source.unwrap_or_else(|| json!({"name": party}));
        let own =
            json!({"actor": actor, "api": {"operation": kind.as_str()}, "src_endpoint": source});
        (APPLICATION, (6003, "API Activity"), other, own)
    };

    Class { category, class, activity, own }
}

/// An entry as an event of OCSF 1.3.0. Its details are under `unmapped`, its cursor is
/// `metadata.uid`.
#[must_use]
pub fn ocsf(origin: &Origin, record: &IndexedEntry) -> Value {
    let entry = &record.entry;
    let uid = Cursor::after(origin, record).to_string();
    let words = [Some(entry.kind.as_str()), entry.text("event"), entry.text("outcome")];
    let message = words.into_iter().flatten().collect::<Vec<_>>().join(" ");
    let Class { category, class, activity, own } = classify(origin, entry, &uid, &message);

    let severity = if category == FINDINGS {
        (4, "High")
    } else if entry.kind == Kind::FREEZE {
        (3, "Medium")
    } else if is_failure(entry) {
        (2, "Low")
    } else {
        (1, "Informational")
    };
    // The status of a finding is its triage state, not an outcome.
    let status = match is_failure(entry) {
        _ if category == FINDINGS => (1, "New"),
        true => (2, "Failure"),
        false => (1, "Success"),
    };

    let metadata = json!({
        "version": VERSION,
        "product": product(),
        "uid": uid,
        "log_name": origin.to_string(),
        "sequence": record.index,
        "event_code": entry.kind.as_str(),
        "correlation_uid": entry.request.map(hex::encode),
    });
    let cut = (!entry.cut.is_empty()).then_some(&entry.cut);
    let unmapped = json!({"actor": entry.actor, "details": entry.details, "cut": cut});

    let common = json!({
        "time": entry.at_ms,
        "category_uid": category.0, "category_name": category.1,
        "class_uid": class.0, "class_name": class.1,
        "activity_id": activity.0, "activity_name": activity.1,
        "type_uid": class.0.saturating_mul(100).saturating_add(activity.0),
        "severity_id": severity.0, "severity": severity.1,
        "status_id": status.0, "status": status.1,
        "status_detail": entry.text("reason"),
        "message": message,
        "metadata": merged([metadata]),
        "unmapped": merged([unmapped]),
    });
    merged([common, own])
}

/// Merges the objects and drops null fields, which OCSF does not allow.
fn merged<const N: usize>(objects: [Value; N]) -> Value {
    let objects = objects.into_iter().filter_map(|value| match value {
        Value::Object(fields) => Some(fields),
        _ => None,
    });
    objects.flatten().filter(|(_, value)| !value.is_null()).collect()
}
