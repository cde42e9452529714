//! Lists the waiting address book additions of a suspended credential's holder, with the commands
//! that remove them.

use std::path::Path;

use quorate_client::Client;
use quorate_policy::time::format_utc;
use serde_json::{Value, json};

use crate::{
    fail::{Exit, Fail},
    output::{Reply, printable, shell_word},
};

/// Adds the list to the reply of a suspension, and sets exit code 11 unless the list is known to be
/// empty. It covers all of the holder's credentials, because the book records only people.
pub(super) async fn add(mut reply: Reply, client: &Client, holder: &str) -> Reply {
    let additions = match client.waiting_additions(holder).await {
        Ok(additions) => additions,
        Err(error) => {
            let warning = format!(
                "WARNING: the check for waiting address book additions failed: {}\n\
                 look for them with `quorate address list --state waiting`",
                printable(&Fail::from(error).message)
            );
            return reply.line(&warning).field("additions", Value::Null).exit(Exit::CheckFailed);
        }
    };

    let mut objects = Vec::new();
    for addition in additions {
        let record = hex::encode(&addition.record);
        let list = printable(&addition.list);
        let word = shell_word(Path::new(&list));
        let veto = format!("quorate address remove --list={word} --addition {record}");
        reply = reply.exit(Exit::CheckFailed).line(&format!(
            "WARNING: {holder} signed a waiting addition to list {list} (entries: {}). It takes effect at {} unless you remove it:\n  quorate address list {record}\n  {veto}",
            addition.entries,
            format_utc(addition.effective_ms),
        ));
        objects.push(json!({
            "record": record, "list": list, "entries": addition.entries, "effective_ms": addition.effective_ms, "veto": [veto],
        }));
    }
    reply.field("additions", objects.into())
}
