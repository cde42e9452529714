//! `quorate request list`.

use quorate_client::{Status, list::Query};
use quorate_evidence::payload::transfer_of;
use quorate_node_cli::clock::now_ms;
use quorate_policy::time::{Period, instant::parse_instant, parse_utc};
use serde_json::json;

use super::report::object;
use crate::{args::RequestListArgs, context::Context, fail::Fail, output::Reply};

/// The maximum number of requests in one reply, which is held in memory until it is printed.
const MAX_REQUESTS: u32 = 20_000;

pub(super) async fn run(context: &Context, args: &RequestListArgs) -> Result<Reply, Fail> {
    let mut query = query(args, now_ms()?)?;
    let client = context.connect("client").await?;
    let mut human = String::new();
    let mut objects = Vec::new();
    while query.limit > 0 {
        let page = client.list_page(&query).await?;
        for status in &page.requests {
            human.push_str(&line(status));
            objects.push(object(status));
            query.limit = query.limit.saturating_sub(1);
        }
        query.page = page.next;
        if query.page.is_empty() {
            break;
        }
    }

    if objects.is_empty() {
        human.push_str("no matching requests");
    }
    let next = (!query.page.is_empty()).then(|| hex::encode(&query.page));
    if let Some(next) = &next {
        human.push_str(&format!("more requests match: add --page {next}"));
    }
    Ok(Reply::new(human, json!({"requests": objects, "next_page": next})))
}

fn line(status: &Status) -> String {
    // The state of a transfer's request does not say whether it is paid.
    let kind = match transfer_of(status) {
        Some(id) if id == status.id => "[transfer: see `quorate transfer status`] ".to_owned(),
        Some(id) => format!("[retry or ending of transfer {id}] "),
        None => String::new(),
    };
    format!(
        "{} {:<10} {:<12} {:<20} {kind}{}\n",
        status.id,
        status.state,
        status.wallet,
        status.idempotency_key,
        status.why()
    )
}

fn query(args: &RequestListArgs, now_ms: u64) -> Result<Query, Fail> {
    let time = |name, text: &Option<String>| match text {
        Some(text) => parse_time(name, text, now_ms),
        None => Ok(0),
    };
    let page = args.page.as_deref().unwrap_or_default();
    let page = hex::decode(page).map_err(|_| {
        Fail::invalid("invalid --page token").hint("copy it from the end of the previous list")
    })?;

    let mut query = Query::default();
    query.state = args.state.clone().unwrap_or_default();
    query.wallet = args.wallet.clone().unwrap_or_default();
    query.from_ms = time("--since", &args.since)?;
    query.until_ms = time("--until", &args.until)?;
    query.limit = if args.all { MAX_REQUESTS } else { args.limit };
    query.page = page;
    Ok(query)
}

/// Parses a time given as a date, an RFC 3339 timestamp, or a duration before now.
pub(crate) fn parse_time(name: &str, text: &str, now_ms: u64) -> Result<u64, Fail> {
    if let Ok(ago) = Period::parse(text) {
        return Ok(now_ms.saturating_sub(ago.as_ms()));
    }
    let instant = parse_instant(text).or_else(|_| parse_utc(&format!("{text}T00:00:00Z")));
    instant.map_err(|_| {
        Fail::invalid(format_args!("{name} {text}: invalid time")).hint(
            "use a date (2026-12-01), a UTC instant (2026-12-01T08:00:00Z), or a duration before now (7d, 12h)",
        )
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn times_are_days_instants_or_how_long_ago() {
        let now_ms = 1_796_083_200_000;
        let read = |text| parse_time("--since", text, now_ms);
        assert_eq!(read("2026-12-01"), Ok(now_ms));
        assert_eq!(read("2026-12-01T00:00:01Z"), Ok(now_ms + 1_000));
        assert_eq!(read("1d"), Ok(now_ms - 86_400_000));
        for wrong in ["yesterday", "2026-13-01", "2026-12-01 08:00", ""] {
            assert!(read(wrong).is_err(), "{wrong}");
        }
    }
}
