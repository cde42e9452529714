//! The address book page: search, entries, and the forms that add recipients.

use std::{collections::BTreeSet, sync::Arc};

use askama::Template;
use quorate_coordinator_engine::{collection::Subject, ending::Topic};
use quorate_formats::address_book::entry::search_text;
use quorate_policy::{
    chain::Chain,
    document::address_list::{AddressList, ListId},
    records::addresses::{EntryId, EntryQuery, EntryState, ListedEntry},
};

use super::inbox::Item;
use crate::{
    console::{
        addresses::{MAX_FILE, places_allowing},
        display::{self, Fact, Mark, Time, Tone},
        proposals::EndedList,
        quorum,
        text::Text,
        visit::{Outcome, Visit},
    },
    http::{Problem, input::Query},
};

const ROWS: usize = 25;

#[derive(Template)]
#[template(path = "addresses.html")]
struct Page<'a> {
    t: Text,
    search: Search,
    /// Every list, with the signatures and the delay that an addition needs.
    lists: Vec<Fact>,
    /// The lists to which this person may add, and their chains.
    own_lists: Vec<&'a ListId>,
    chains: BTreeSet<Chain>,
    states: Vec<Fact>,
    /// The additions that collect signatures.
    items: Vec<Item>,
    ended: EndedList,
    rows: Vec<Row>,
    total: usize,
    next: Option<EntryId>,
}

/// The search form as it was sent.
struct Search {
    text: String,
    list: String,
    state: String,
    after: String,
}

struct Row {
    listed: ListedEntry,
    assets: String,
    state: Mark,
    /// The end of its delay, while it waits.
    usable: Option<Time>,
    /// The other places that allow its recipient.
    elsewhere: Vec<String>,
    may_remove: bool,
}

impl Search {
    fn read(query: Option<&str>) -> Result<Self, Problem> {
        let mut query = Query::parse(query)?;
        let [text, list, state, after] =
            ["text", "list", "state", "after"].map(|key| query.text(key).unwrap_or_default());
        query.finish()?;
        Ok(Self { text, list, state, after })
    }

    fn to_query(&self) -> Result<EntryQuery, Problem> {
        fn read<T>(
            field: &str,
            text: &str,
            parse: fn(&str) -> Option<T>,
        ) -> Result<Option<T>, Problem> {
            if text.is_empty() {
                return Ok(None);
            }
            let invalid = || Problem::malformed(field, "this link is not valid; search again");
            parse(text).map(Some).ok_or_else(invalid)
        }

        let current = vec![EntryState::Waiting, EntryState::Active];
        Ok(EntryQuery {
            list: read("list", &self.list, |id| ListId::parse(id).ok())?,
            chain: None,
            states: read("state", &self.state, EntryState::parse)?
                .map_or(current, |state| vec![state]),
            search: search_text(&self.text),
            after: read("after", &self.after, EntryId::parse)?,
            limit: ROWS,
        })
    }

    /// Encodes the filters for a link to another page.
    fn filters(&self) -> String {
        let pairs = [("text", &self.text), ("list", &self.list), ("state", &self.state)];
        let given = pairs.into_iter().filter(|(_, value)| !value.is_empty());
        form_urlencoded::Serializer::new(String::new()).extend_pairs(given).finish()
    }
}

fn state(t: Text, state: EntryState) -> Mark {
    let tone = match state {
        EntryState::Active => Tone::Good,
        EntryState::Waiting => Tone::Wait,
        EntryState::Inactive | EntryState::Removed | EntryState::Vetoed => Tone::Calm,
    };
    tone.says(t.name("entry", state.as_str()))
}

fn row(visit: &Visit, listed: ListedEntry) -> Row {
    let t = visit.guest.t;
    let entry = &listed.entry;
    let name = |asset: &_| display::asset(visit.document(), entry.recipient.chain, *asset);
    let is_gone = matches!(listed.state, EntryState::Removed | EntryState::Vetoed);
    Row {
        assets: t.list(entry.assets.iter().map(name)),
        state: state(t, listed.state),
        usable: (listed.state == EntryState::Waiting).then(|| Time::until(listed.effective_ms)),
        elsewhere: places_allowing(visit, &entry.recipient, &listed.list),
        may_remove: !is_gone && visit.may_remove(&listed.list),
        listed,
    }
}

pub(in crate::console) async fn show(visit: Arc<Visit>) -> Outcome {
    let t = visit.guest.t;
    let search = Search::read(visit.guest.uri.query())?;
    let found = visit.calls.address_entries(search.to_query()?).await?;
    let quorums = quorum::open(&visit).await?;
    let ended = EndedList::load(&visit, |topic| matches!(topic, Topic::Addition { .. })).await?;
    let additions = quorums
        .iter()
        .filter(|quorum| matches!(quorum.collection.subject, Subject::Addition { .. }));
    let lists = visit.document().address_lists();
    let own: Vec<&AddressList> =
        lists.values().filter(|list| visit.is_in(&list.add.group)).collect();
    let terms = |list: &AddressList| {
        Fact::new(&list.id, display::with_delay(t, display::requirement(t, &list.add), list.delay))
    };

    let page = Page {
        t,
        search,
        lists: lists.values().map(terms).collect(),
        own_lists: own.iter().map(|list| &list.id).collect(),
        chains: own.iter().flat_map(|list| &list.chains).copied().collect(),
        states: EntryState::ALL
            .map(|choice| Fact::new(state(t, choice).text, choice.as_str()))
            .into(),
        items: additions.map(|quorum| Item::of_quorum(t, quorum)).collect(),
        ended,
        rows: found.entries.into_iter().map(|listed| row(&visit, listed)).collect(),
        total: found.total,
        next: found.next,
    };
    visit.show("addresses", t.say("addresses.title"), &page).await
}
