//! The address book's operations.

use quorate_cluster_testkit::people::common;
use quorate_policy::{records::addresses::AddressRecord, statement::Statement};
use quorate_testkit::edit::EditText as _;
use serde_json::{Value, json};

use super::{MACHINE, Served, serve};
use crate::service::cluster::sign;

const BOOK: &str = "/v1/address-book";
/// Two examples of EIP-55.
const ACME: &str = "0x5aAeb6053F3E94C9b9A09f33669435E7Ef1BeAed";
const OTHER: &str = "0xfB6916095ca1df60bB79Ce92cE3Ea74c37c5d359";

const LIST: &str = r#"
[[address_list]]
id = "payees"
chains = "ethereum:1"
assets = "native"
add = { group = "treasury", min = 2 }
delay = "0s"
"#;

fn signed(draft: &Value, person: &str) -> Value {
    let document = draft["document"].as_str().expect("a document");
    let record = AddressRecord::parse(document.as_bytes()).expect("a record");
    let consent = sign(&Statement::Policy(record.consent(common(person))));
    json!({"document": document, "signatures": [hex::encode(consent)]})
}

impl Served {
    async fn book(&self, path: &str, body: &Value) -> super::Answer {
        self.post(MACHINE, &format!("{BOOK}/{path}"), body).await
    }

    async fn entries(&self, query: &str) -> Value {
        self.get(MACHINE, &format!("{BOOK}?{query}")).await.ok()
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn recipients_are_drafted_signed_listed_and_removed() {
    let served = serve("tls = \"none\"");
    let both = "groups = [\"security\", \"treasury\"]";
    let policy = served.cluster.policy().edit("groups = [\"security\"]", both) + LIST;
    served.cluster.install(&served.running, policy, 1).await;

    let new = |entries: Value| json!({"list": "payees", "entries": entries});
    let acme = json!({"address": ACME.to_lowercase(), "label": "Acme"});
    for (entry, field) in [
        (json!({"address": "0x12", "label": "a"}), "entries[1].address"),
        (json!({"address": format!("eth:{OTHER}"), "label": "a"}), "entries[1].address"),
        (json!({"address": OTHER, "label": "a\u{202e}"}), "entries[1].label"),
        (json!({"address": OTHER, "label": "a", "assets": ["USDC"]}), "entries[1].assets"),
        (acme.clone(), "entries[1].address"),
    ] {
        served.book("additions/draft", &new(json!([acme, entry]))).await.refused(400, field);
    }
    // The first letter of the second label is Cyrillic.
    let body = new(json!([acme, {"address": OTHER, "label": "\u{410}cme"}]));
    let drafts = served.book("additions/draft", &body).await.ok();
    assert_eq!(drafts["warnings"][0]["other_address"], OTHER);
    let draft = &drafts["additions"][0];

    let first = served.book("additions", &signed(draft, "alice")).await.ok();
    assert_eq!((&first["record"], first.get("effective_ms")), (&draft["record"], None));
    assert_eq!(served.entries("").await["total"], 0);
    let cluster = served.get(MACHINE, "/v1/cluster").await.ok();
    let waiting = &cluster["waiting"][0];
    assert_eq!((&waiting["kind"], &waiting["id"]), (&json!("addition"), &draft["record"]));
    assert_eq!((&waiting["signed"], waiting.get("effective_ms")), (&json!(["alice"]), None));
    assert!(waiting["missing"].to_string().contains("1 more of treasury"), "{cluster}");
    assert_eq!(cluster["waiting_complete"], true);
    served.book("removals", &signed(draft, "erin")).await.refused(400, "document");
    assert!(served.book("additions", &signed(draft, "erin")).await.ok()["effective_ms"].is_u64());

    assert_eq!(served.get(MACHINE, "/v1/cluster").await.ok()["waiting"], json!([]));
    let page = served.entries("limit=1&list=payees").await;
    assert_eq!((&page["total"], &page["items"][0]["address"]), (&json!(2), &json!(ACME)));
    assert_eq!(page["items"][0]["state"], "active");
    let cursor = page["next_cursor"].as_str().expect("a cursor");
    assert_eq!(served.entries(&format!("cursor={cursor}")).await["items"][0]["address"], OTHER);
    assert_eq!(served.entries("text=FB6916").await["total"], 1);
    for field in ["state", "cursor", "chain"] {
        served.get(MACHINE, &format!("{BOOK}?{field}=00")).await.refused(400, field);
    }
    let again = served.book("additions/draft", &body).await.ok();
    assert_eq!(
        (&again["additions"], &again["already_listed"]),
        (&json!([]), &json!([ACME, OTHER]))
    );

    let target = json!({"list": "payees", "recipients": [{"address": OTHER}]});
    let removal = served.book("removals/draft", &target).await.ok();
    served.book("removals", &signed(&removal, "alice")).await.refused(403, "");
    assert_ne!(served.book("removals/draft", &target).await.ok()["record"], removal["record"]);
    // No node is connected. The removal fails, and stays in force at the coordinator.
    served.book("removals", &signed(&removal, "erin")).await.refused(503, "");
    assert_eq!(served.entries("state=removed").await["items"][0]["removal"], removal["record"]);
    let restored = served.book("additions/draft", &body).await.ok();
    let document = restored["additions"][0]["document"].as_str().expect("a document");
    assert!(document.contains(removal["record"].as_str().expect("an id")), "{document}");
    for person in ["alice", "erin"] {
        served.book("additions", &signed(&restored["additions"][0], person)).await.ok();
    }
    served.book("removals", &signed(&removal, "erin")).await.refused(409, "");
}
