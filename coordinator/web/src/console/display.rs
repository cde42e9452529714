//! Display values and formatting that several pages share.

use std::{
    collections::{BTreeMap, BTreeSet},
    fmt::{self, Display},
};

use askama::filters::HtmlSafe;
use quorate_coordinator_store::{
    state::State,
    store::search::{Payment, Transfer},
};
use quorate_policy::{
    amount::Amount,
    chain::{Asset, Chain, Kind, implementation, kind_class},
    document::{
        Clause, Document, Requirement, Wallet,
        units::format::{format_amount, network_unit},
    },
    id::WalletId,
    labels::Labels,
    time::{Period, format_utc},
    wallet_selector::wallet_id,
};

use super::text::Text;

/// The use from which a limit or a budget is highlighted, in percent.
const NEARLY_USED: usize = 80;

/// A status colour. Its name is a CSS class.
#[derive(Clone, Copy)]
pub(super) enum Tone {
    Bad,
    Calm,
    Good,
    /// Under way, or signed but not known to be paid.
    Info,
    Wait,
}

impl Tone {
    /// Returns the colour for the use of a limit or a budget.
    pub(super) const fn of_use(percent: usize) -> Self {
        match percent {
            100.. => Self::Bad,
            NEARLY_USED.. => Self::Wait,
            _ => Self::Calm,
        }
    }

    pub(super) fn says(self, text: impl Into<String>) -> Mark {
        Mark { tone: self, text: text.into() }
    }
}

impl Display for Tone {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::Bad => "bad",
            Self::Calm => "calm",
            Self::Good => "good",
            Self::Info => "info",
            Self::Wait => "wait",
        })
    }
}

/// A status badge. A colour is never shown without text.
pub(super) struct Mark {
    pub(super) tone: Tone,
    pub(super) text: String,
}

/// A name with its value: a line of a list, or an option of a form.
pub(super) struct Fact {
    pub(super) name: String,
    pub(super) value: String,
}

impl Fact {
    pub(super) fn new(name: impl Display, value: impl Display) -> Self {
        Self { name: name.to_string(), value: value.to_string() }
    }
}

/// The other side of a payment.
pub(super) enum Party {
    Address(String),
    Name(String),
}

/// A time, rendered as HTML. It is in UTC until the script converts it to local time.
pub(super) struct Time {
    ms: u64,
    counts_down: bool,
}

impl Time {
    pub(super) const fn at(ms: u64) -> Self {
        Self { ms, counts_down: false }
    }

    pub(super) const fn until(ms: u64) -> Self {
        Self { ms, counts_down: true }
    }

    pub(super) const fn is_after(&self, other: &Self) -> bool {
        self.ms > other.ms
    }
}

impl Display for Time {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        if self.counts_down {
            write!(f, "<span role=\"timer\" data-until=\"{}\"></span>", self.ms)?;
        }
        let exact = format_utc(self.ms);
        write!(f, "<time datetime=\"{exact}\">{:.16} UTC</time>", exact.replace('T', " "))
    }
}

impl HtmlSafe for Time {}

pub(super) fn state(t: Text, state: State) -> Mark {
    let tone = match state {
        State::Announced => Tone::Wait,
        State::Approved | State::Reserved | State::Signing | State::Released => Tone::Info,
        State::Denied | State::Failed => Tone::Bad,
        State::Expired | State::Cancelled => Tone::Calm,
    };
    tone.says(t.name("state", state.as_str()))
}

/// Formats a period in the largest unit that represents it exactly.
pub(super) fn period(t: Text, period: Period) -> String {
    let units = [
        (86_400_000, "value.days"),
        (3_600_000, "value.hours"),
        (60_000, "value.minutes"),
        (1_000, "value.seconds"),
    ];
    let ms = period.as_ms();
    let exact = units.into_iter().find(|(unit, _)| ms.is_multiple_of(*unit));
    exact
        .and_then(|(unit, key)| Some(t.count(key, ms.checked_div(unit)?)))
        .unwrap_or_else(|| period.to_string())
}

pub(super) fn requirement(t: Text, asked: &Requirement) -> String {
    t.fill("value.quorum", &[&t.count("value.signatures", asked.min), &asked.group])
}

pub(super) fn clause(t: Text, clause: &Clause) -> String {
    with_delay(t, t.list(clause.quorum.iter().map(|asked| requirement(t, asked))), clause.delay)
}

/// Appends the delay, if there is one, to the signatures that a change needs.
pub(super) fn with_delay(t: Text, signatures: String, delay: Period) -> String {
    match delay.as_ms() {
        0 => signatures,
        _ => t.fill("value.then_wait", &[&signatures, &period(t, delay)]),
    }
}

/// Lists nodes by their numbers.
pub(super) fn nodes(t: Text, numbers: impl IntoIterator<Item: Display>) -> String {
    t.list(numbers.into_iter().map(|number| t.one("nodes.node", number)))
}

/// Returns the only distinct value, if there is exactly one.
pub(super) fn only<T: Ord>(values: impl IntoIterator<Item = T>) -> Option<T> {
    let mut values = BTreeSet::from_iter(values);
    if values.len() == 1 { values.pop_first() } else { None }
}

pub(super) fn candidates(t: Text, people: &[String]) -> String {
    if people.is_empty() { String::new() } else { t.one("quorum.candidates", t.list(people)) }
}

pub(super) fn asset(document: &Document, chain: Chain, asset: Asset) -> String {
    network_unit(document, chain, asset)
        .map_or_else(|| asset.to_string(), |(name, _)| name.to_owned())
}

/// Like [`format_amount`], but writes one unnamed coin in the singular. The result is only for reading.
pub(super) fn amount(document: &Document, chain: Chain, asset: Asset, amount: Amount) -> String {
    let text = format_amount(document, chain, asset, amount);
    if text == "1 coins" { "1 coin".to_owned() } else { text }
}

/// Returns whether a chain's requests have no verified amount or recipient.
pub(super) fn is_opaque(chain: Chain) -> bool {
    !implementation(chain.family()).decodes_effects()
}

/// Returns the chains of all wallets that hold assets.
pub(super) fn chains(document: &Document) -> impl Iterator<Item = Chain> {
    document.wallets().values().map(|wallet| wallet.chain).filter(|chain| !is_opaque(*chain))
}

/// Returns the coins of all wallets, and the tokens that the policy names or lists a recipient for.
pub(super) fn assets(document: &Document) -> BTreeSet<(Chain, Asset)> {
    let mut all: BTreeSet<_> = chains(document).map(|chain| (chain, Asset::Native)).collect();
    all.extend(document.assets().iter().map(|entry| (entry.chain, entry.asset)));
    for entry in document.addresses() {
        all.extend(entry.assets.iter().map(|asset| (entry.chain, *asset)));
    }
    all
}

/// Returns a network's name as signed summaries have it, such as `Base`.
pub(super) fn network(chain: Chain) -> String {
    implementation(chain.family()).network_name(chain)
}

/// Like [`network`]. A chain that this build lacks keeps its id.
pub(super) fn network_named(chain: &str) -> String {
    Chain::parse(chain).map_or_else(|_| chain.to_owned(), network)
}

/// Looks up the wallet of a selector such as `deposits/7`.
pub(super) fn wallet<'d>(document: &'d Document, selector: &str) -> Option<&'d Wallet> {
    document.wallets().get(&WalletId::parse(wallet_id(selector)).ok()?)
}

/// Returns a part of a whole in percent, rounded up, and at most 100.
pub(super) fn percent(part: Amount, whole: Amount) -> usize {
    (0..100).filter(|step| whole.scaled_floor(*step, 100) < Some(part)).count()
}

/// Returns whether a kind of transfer only moves an amount to its recipient.
pub(super) fn is_payment(kind: Kind) -> bool {
    matches!(kind_class(kind), Kind::Transfer | Kind::Erc20Transfer | Kind::SplTransfer)
}

/// Sums the amounts that payments move, by chain and asset. A symbol that occurs on several
/// networks is followed by the network.
pub(super) fn totals<'p>(
    document: &Document,
    payments: impl IntoIterator<Item = &'p Payment>,
) -> Vec<String> {
    let mut sums = BTreeMap::new();
    for payment in payments {
        let Some(chain) = payment.chain else { continue };
        for transfer in payment.transfers.iter().filter(|transfer| is_payment(transfer.kind)) {
            let sum = sums.entry((chain, transfer.asset)).or_insert(Amount::ZERO);
            *sum = sum.saturating_add(transfer.amount);
        }
    }

    let mut networks_by_symbol = BTreeMap::<String, Vec<Chain>>::new();
    for &(chain, paid) in sums.keys() {
        networks_by_symbol.entry(asset(document, chain, paid)).or_default().push(chain);
    }
    let format = |((chain, paid), sum)| {
        let amount = amount(document, chain, paid, sum);
        match networks_by_symbol.get(&asset(document, chain, paid)).map(Vec::len) {
            Some(1) => amount,
            _ => format!("{amount} ({})", network(chain)),
        }
    };
    sums.into_iter().map(format).collect()
}

/// A payment's amount and recipient in brief. The coordinator writes them for lists only; nobody
/// signs them.
pub(super) struct Summary {
    pub(super) amount: String,
    pub(super) recipient: String,
}

impl Summary {
    fn unknown(t: Text) -> Self {
        Self { amount: t.say("payment.unknown").to_owned(), recipient: String::new() }
    }

    /// `payment` is `None` for a request that is not indexed yet.
    pub(super) fn of(
        t: Text,
        document: &Document,
        labels: &Labels<'_>,
        payment: Option<&Payment>,
    ) -> Self {
        let Some(payment) = payment else { return Self::unknown(t) };
        Self::of_transfers(t, document, labels, payment.chain, &payment.transfers)
    }

    pub(super) fn of_transfers(
        t: Text,
        document: &Document,
        labels: &Labels<'_>,
        chain: Option<Chain>,
        transfers: &[Transfer],
    ) -> Self {
        let (Some(chain), Some(first)) = (chain, transfers.first()) else {
            return Self::unknown(t);
        };

        let mut sums = BTreeMap::new();
        for transfer in transfers {
            let sum = sums.entry((transfer.kind, transfer.asset)).or_insert(Amount::ZERO);
            *sum = sum.saturating_add(transfer.amount);
        }

        let amounts = sums.into_iter().map(|((kind, asset), sum)| {
            let amount = amount(document, chain, asset, sum);
            let what = t.name("kind", kind.as_str());
            if is_payment(kind) {
                amount
            } else if sum.is_zero() {
                what.to_owned()
            } else if sum == Amount::MAX {
                t.fill("value.named", &[&what, &t.say("value.unlimited")])
            } else {
                t.fill("value.named", &[&what, &amount])
            }
        });

        let recipient =
            match BTreeSet::from_iter(transfers.iter().map(|transfer| transfer.to)).len() {
                _ if is_opaque(chain) => String::new(),
                1 => labels
                    .of(chain, first.asset, first.to)
                    .map_or_else(|| first.to.to_string(), str::to_owned),
                count => t.one("payment.recipients", count),
            };
        Self { amount: t.list(amounts), recipient }
    }

    pub(super) fn sentence(&self, t: Text) -> String {
        if self.recipient.is_empty() {
            self.amount.clone()
        } else {
            t.fill("payment.to", &[&self.amount, &self.recipient])
        }
    }
}
