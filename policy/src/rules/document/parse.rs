//! Reads a document's top-level keys, and passes each table to its reader.
//!
//! A reader takes a TOML value (`v`) and the list of problems (`p`).

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use toml::de::DeTable;

use super::budget::read::read_budgets;
use super::check::{Parts, Placed};
use super::defence::Defence;
use super::notation::AmountContext;
use super::schema::{self, CURRENT_SCHEMA, SAFE_SCHEMA};
use super::wallet::parse_hex32;
use super::{
    Document, MAX_RULES, Rule, address_list, asset, authority, change_bound, check, group, ledger,
    people, relayer, retired, rule, smart_account, wallet,
};
use crate::base::id::{ClusterId, PolicyId};
use crate::base::problem;
use crate::base::problem::{DocumentError, Problem, Problems};
use crate::base::record_id::{PolicyHash, RecordId};
use crate::base::toml_reader::{Table, Value};

/// Strictly parses a TOML text of at most `max` bytes.
pub(crate) fn parse_toml<T>(
    bytes: &[u8],
    max: usize,
    read: impl FnOnce(Table<'_, '_>, &mut Problems<'_>) -> Option<T>,
) -> Result<T, DocumentError> {
    let whole = |message: String| DocumentError {
        problems: vec![Problem { line: 1, column: 1, path: String::new(), message }],
    };
    if bytes.len() > max {
        return Err(whole(format!(
            "document has {} bytes; at most {max} are allowed",
            bytes.len()
        )));
    }
    let text = problem::decode(bytes).map_err(|cause| whole(format!("document {cause}")))?;

    let mut problems = Problems::new(text);
    problems.add_deceptive();
    let (root, errors) = DeTable::parse_recoverable(text);
    for error in errors {
        problems.add_syntax(&error);
    }
    if !problems.is_empty() {
        // A partial parse of invalid TOML would only produce spurious problems.
        return Err(problems.into_error());
    }

    let document = read(Table::root(root.get_ref()), &mut problems);
    match document {
        Some(document) if problems.is_empty() => Ok(document),
        _ => Err(problems.into_error()),
    }
}

/// Reads and validates a whole document. Each reader records its problems and returns `None`, and
/// `?` is applied only at the end, so that one pass reports all problems.
pub(super) fn read(mut table: Table<'_, '_>, problems: &mut Problems<'_>) -> Option<Document> {
    let schema_offset = table.take("schema").map_or(0, |value| value.offset);
    let schema = table.required("schema", problems, schema::read);
    let has_safe_meanings = schema >= Some(SAFE_SCHEMA);
    let policy_id = table.required("policy_id", problems, |v, p| v.parsed(p, PolicyId::parse));
    let version = table.required("version", problems, |v, p| match v.number(p)? {
        0 => v.fault("versions start at 1", p),
        version => Some(version),
    });

    let prev_value = table.take("prev_hash");
    let prev_hash = match (&prev_value, version) {
        (None, Some(2..)) => {
            problems.add(
                0,
                "prev_hash",
                "this key is missing: from version 2 on it must hold the hash of the previous version",
            );
            None
        }
        (Some(value), Some(1)) => {
            value.fault("version 1 has no predecessor; remove this key", problems)
        }
        (Some(value), _) => value.parsed(problems, parse_hex32).map(PolicyHash::from_bytes),
        (None, _) => None,
    };

    let cluster_id = table.required("cluster_id", problems, |v, p| v.parsed(p, ClusterId::parse));
    let not_before = table.required("not_before", problems, Value::instant);
    let authority = table.required("governance", problems, |v, p| {
        let value = authority::read_authority(v, p)?;
        Some(Placed { value, offset: v.offset, path: v.path.clone() })
    });
    let reinstates = table.optional("reinstate", problems, read_records);
    let lifts = table.optional("lift", problems, read_records);
    let ledger =
        table.optional("ledger", problems, |v, p| ledger::read_ledger(v, has_safe_meanings, p));
    let retired_nodes =
        table.optional("retired_nodes", problems, |v, p| retired::read(v, ledger.as_ref(), p));

    // Assets and wallets define the units of amounts.
    let assets = read_all(&mut table, "asset", problems, asset::read_asset);
    let mut context = AmountContext::new(&assets);
    let mut wallets = read_all(&mut table, "wallet", problems, |v, p| {
        wallet::read_wallet(v, &context, has_safe_meanings, p)
    });
    if has_safe_meanings {
        wallets.iter_mut().for_each(|wallet| change_bound::set_default(&mut wallet.value));
    }
    context.add_wallets(&wallets);

    // People and machines define the groups that may stand for initiators.
    let people = read_all(&mut table, "person", problems, people::read_person);
    let machines = read_all(&mut table, "machine", problems, people::read_machine);
    let members = group::GroupMembers::new(&people, &machines);
    let rules = read_all(&mut table, "rule", problems, |v, p| {
        rule::read_rule(v, &context, &members, has_safe_meanings, p)
    });

    let parts = Parts {
        authority,
        people,
        machines,
        groups: read_all(&mut table, "group", problems, group::read_group),
        wallets,
        addresses: read_all(&mut table, "address", problems, wallet::read_address),
        assets,
        rules,
        address_lists: read_all(&mut table, "address_list", problems, address_list::read_list),
        defence: Defence::read(&mut table, problems),
        transfers: relayer::TransferTables::read(&mut table, problems),
    };

    if table.take("smart_account").is_some() {
        problems.note_schema_2_syntax();
    }
    let smart_accounts = read_all(&mut table, "smart_account", problems, smart_account::read);
    let smart_accounts = smart_account::index(smart_accounts, problems);

    let (budgets, prices) = read_budgets(&mut table, &parts, &members, has_safe_meanings, problems);

    if parts.rules.len() > MAX_RULES {
        let message =
            format!("document has {} rules; at most {MAX_RULES} are allowed", parts.rules.len());
        problems.add(0, "rule", message);
    }
    if let Some(key) = problems.schema_3_key()
        && schema.is_some_and(|schema| schema < 3)
    {
        let message = format!("{key} needs a newer schema; set schema = {CURRENT_SCHEMA}");
        problems.add(schema_offset, "schema", message);
    }
    table.finish(problems);
    if problems.is_empty() {
        // Cross-references are checked last, because a name with an invalid definition would also
        // be reported as undefined.
        check::check(&parts, problems);
        if has_safe_meanings {
            check::check_quorums_have_keys(&parts, problems);
        }
    }

    let mut rules: Vec<Rule> = parts.rules.into_iter().map(|placed| placed.value).collect();
    parts.transfers.mark_strict(&mut rules);

    Some(Document {
        schema: schema?,
        policy_id: policy_id?,
        version: version?.into(),
        prev_hash,
        cluster_id: cluster_id?,
        not_before_ms: not_before?,
        has_schema_2_syntax: problems.has_schema_2_syntax(),
        retired_nodes: retired_nodes?.unwrap_or_default(),
        authority: parts.authority?.value,
        people: by_name(parts.people, |person| person.id.clone()),
        machines: by_name(parts.machines, |machine| machine.id.clone()),
        groups: parts
            .groups
            .into_iter()
            .map(|placed| (placed.value.id, placed.value.options))
            .collect(),
        wallets: Arc::new(by_name(parts.wallets, |wallet| wallet.id.clone())),
        addresses: parts.addresses.into_iter().map(|placed| placed.value).collect(),
        assets: parts.assets.into_iter().map(|placed| placed.value).collect(),
        rules,
        budgets,
        prices,
        ledger: ledger?.unwrap_or_default(),
        reinstates: reinstates?.unwrap_or_default(),
        lifts: lifts?.unwrap_or_default(),
        guardians: by_name(parts.defence.guardians, |guardian| guardian.id.clone()),
        gate: parts.defence.gate.map(|placed| placed.value),
        transfer_settings: parts.transfers.into_settings(),
        address_lists: by_name(parts.address_lists, |list| list.id.clone()),
        address_index: Arc::default(),
        smart_accounts,
        restrictions: Arc::default(),
        suspended: BTreeSet::new(),
    })
}

fn read_records(list: &Value<'_, '_>, problems: &mut Problems<'_>) -> Option<BTreeSet<RecordId>> {
    list.set(problems, |item, p| item.parsed(p, |text| parse_hex32(text).map(RecordId::from_bytes)))
}

/// Reads an optional array of tables. Invalid entries are reported and skipped.
pub(super) fn read_all<T>(
    table: &mut Table<'_, '_>,
    key: &'static str,
    problems: &mut Problems<'_>,
    read: impl Fn(&Value<'_, '_>, &mut Problems<'_>) -> Option<T>,
) -> Vec<Placed<T>> {
    let items = table.take(key).and_then(|list| list.items(problems)).unwrap_or_default();
    let mut all = Vec::with_capacity(items.len());
    for item in items {
        if let Some(value) = read(&item, problems) {
            all.push(Placed { value, offset: item.offset, path: item.path });
        }
    }
    all
}

pub(super) fn by_name<K: Ord, T>(list: Vec<Placed<T>>, name: impl Fn(&T) -> K) -> BTreeMap<K, T> {
    list.into_iter().map(|placed| (name(&placed.value), placed.value)).collect()
}
