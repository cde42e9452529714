//! A conformance suite for every store implementation, and SQLite-specific tests.
#![expect(
    clippy::expect_used,
    clippy::indexing_slicing,
    clippy::arithmetic_side_effects,
    reason = "tests"
)]

mod archive;
mod bookings;
mod books;
mod durability;
mod files;
mod ledger;
mod lists;
mod proposals;
mod renewals;
mod requests;
mod search;
mod sign_counts;
mod transfers;
mod votes;

use std::collections::BTreeMap;
use std::path::PathBuf;
use std::sync::Arc;

use coordinator::state::Event;
use coordinator::store::postgres::Address as Database;
use coordinator::store::transfers::TransferStore;
use coordinator::store::{
    Case, Decision, Judge, Judgement, Move, NewRequest, Release, RequestId, Store,
};
use quorate_policy::amount::Amount;
use quorate_policy::chain::{Address, Asset, Chain};
use quorate_policy::id::WalletId;
use quorate_policy::ledger::{Debit, ScopeKey};
use quorate_proto::v1;
use quorate_testkit::files::until_released;
use quorate_testkit::postgres::database;

use self::transfers::closing;

/// A store that can be closed and opened again.
trait Backend {
    fn open(&self) -> Arc<Store>;

    fn open_with_transfers(&self) -> (Arc<Store>, TransferStore) {
        let store = self.open();
        (Arc::clone(&store), TransferStore::new(store))
    }
}

struct SqliteBackend(tempfile::TempDir);

impl SqliteBackend {
    fn new() -> Self {
        Self(tempfile::tempdir().expect("folder"))
    }

    fn path(&self) -> PathBuf {
        self.0.path().join("c.db")
    }
}

impl Backend for SqliteBackend {
    fn open(&self) -> Arc<Store> {
        until_released(&self.path());
        Arc::new(Store::open_sqlite(&self.path()).expect("opens"))
    }
}

/// A new database on the server that `QUORATE_POSTGRES` names.
struct PostgresBackend(Option<Database>);

impl PostgresBackend {
    fn new() -> Self {
        let address =
            |url: String| coordinator::store::postgres::address(&url, None).expect("an address");
        Self(database().map(address))
    }
}

impl Backend for PostgresBackend {
    fn open(&self) -> Arc<Store> {
        let address = self.0.as_ref().expect("a server");
        Arc::new(Store::open_postgres(address).expect("opens"))
    }
}

/// Runs each function of each module against both backends.
macro_rules! suite {
    ($($module:ident { $($name:ident)* })*) => {
        mod postgres {
            $($(#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
            async fn $name() {
                let backend = super::PostgresBackend::new();
                if backend.0.is_some() {
                    super::$module::$name(&backend).await;
                }
            })*)*
        }
        mod sqlite {
            $($(#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
            async fn $name() {
                super::$module::$name(&super::SqliteBackend::new()).await;
            })*)*
        }
    };
}

suite! {
    archive {
        only_finished_requests_are_archived
        an_archived_request_still_counts
        an_idempotency_key_is_freed_once_its_request_no_longer_counts
        archiving_a_request_refused_by_a_freeze_frees_its_key
        the_event_chain_continues_after_archiving
    }
    bookings {
        reservations_count_for_others_and_survive_a_release
        a_reserved_request_that_ends_leaves_nothing_behind
        a_new_split_moves_the_reservations
        a_node_report_replaces_its_known_reservations
        versions_of_one_payment_count_once
        a_failed_request_is_refunded_once_it_cannot_have_been_signed
        sets_of_nodes_are_kept_with_their_times
    }
    books {
        the_index_equals_the_rows_of_the_pages
        pages_may_repeat_but_leave_no_gap
        lists_of_pages_are_bounded
        only_a_later_fork_replaces_pages
        only_the_operator_changes_the_book
        a_statement_keeps_its_snapshot_and_its_chain
        each_silence_is_reported_once
    }
    durability {
        signer_set_failures_survive_a_restart
        everything_is_there_after_reopening
        events_form_a_hash_chain
        starts_are_counted
    }
    ledger {
        a86_fifty_reservations_of_six_tenths_at_once_admit_one
        a87_many_small_requests_do_not_pass_the_limit
        a87_a_window_includes_its_first_instant
        a87_a_clock_that_goes_back_frees_nothing
        a89_a_failed_signature_stays_spent
    }
    lists {
        pages_list_every_request_once_for_any_filter
        a_page_holds_at_least_one_request_and_its_cursor_is_stable
    }
    proposals {
        proposals_are_bounded_and_expire
    }
    renewals {
        a_renewal_file_never_replaces_a_newer_one
        renewal_requests_are_ordered_bounded_and_expire
    }
    requests {
        a96_a_conflict_key_is_held_until_its_request_expires
        a96_the_same_key_and_body_is_one_request_for_ever
        a96_the_same_key_with_another_body_is_a_conflict
        a_request_refused_by_a_freeze_can_be_resubmitted
        a_raw_request_that_waits_for_a_delay_or_approvals_is_logged
        a_refused_step_leaves_nothing_behind
        every_transition_is_checked_against_the_state
        votes_decide_and_are_counted_once
        live_requests_are_bounded
    }
    search {
        payments_are_found_by_every_search_field
        the_index_tracks_added_and_removed_requests
        spam_tokens_hide_no_payment
        only_a_payment_makes_an_address_known
    }
    sign_counts {
        a_sign_counter_only_rises
    }
    transfers {
        only_a_reserved_attempt_fixes_the_conflict_key
        a_transfer_that_may_be_signed_never_invites_a_refund
        reports_may_come_late_twice_and_out_of_order
        a_quote_is_stored_only_if_it_is_wanted_and_newer
        a_transfer_fails_only_when_it_can_no_longer_be_paid
        a_retry_opens_a_round_but_proves_nothing
        polls_miss_no_change_and_one_instance_has_the_lease
        a_transfer_is_listed_once_and_archived_only_when_ended
        each_payment_is_listed_under_one_status
        a_raw_request_is_found_by_its_hash
        a_row_of_the_books_names_the_payments_of_its_recipient
        final_transfers_after_the_last_booked_block_are_unbooked
        a_relayer_causes_a_bounded_number_of_events
        observations_end_a_round_whose_retry_is_withdrawn
    }
    closing {
        a_denial_is_published_only_with_the_commitments
    }
    votes {
        one_approver_cannot_crowd_out_a_rejection
    }
}

fn id(number: u32) -> RequestId {
    let mut bytes = [7; 32];
    bytes[..4].copy_from_slice(&number.to_be_bytes());
    RequestId::from_bytes(bytes)
}

fn new(number: u32) -> NewRequest {
    NewRequest {
        id: id(number),
        initiator: "payout".into(),
        idempotency_key: format!("key-{number}"),
        wallet: "hot".into(),
        signed_intent: vec![1, 2, 3].into(),
        transaction: *id(number).as_bytes(),
        expires_ms: 1_000_000_000,
        lines: vec!["send 5".into()],
        policy_hash: vec![9; 32].into(),
        live_bound: 10_000,
    }
}

fn wallet() -> WalletId {
    WalletId::parse("hot").expect("valid")
}

fn debit(amount: u64) -> Debit {
    Debit {
        wallet: wallet(),
        chain: Chain::SolanaDevnet,
        destination: Some(Address::from_bytes([3; 32])),
        asset: Asset::Native,
        amount: Amount::from_u64(amount),
    }
}

fn scope() -> ScopeKey {
    ScopeKey::Wallet { wallet: wallet(), asset: Some(Asset::Native) }
}

fn judgement(decision: Decision) -> Judgement {
    Judgement { decision, token: None }
}

fn approve(amount: u64) -> Judge {
    Arc::new(move |_: &Case<'_>| judgement(Decision::Approve(vec![debit(amount)], Vec::new())))
}

fn wait() -> Judge {
    Arc::new(|_: &Case<'_>| {
        judgement(Decision::Wait(vec![reason("approvals")], v1::Needs::default()))
    })
}

fn reason(code: &str) -> v1::Reason {
    v1::Reason { code: code.into(), ..Default::default() }
}

/// Approves `amount` if the wallet stays within `limit` over the last `window` milliseconds.
fn within(limit: u64, window: u64, amount: u64) -> Judge {
    Arc::new(move |case: &Case<'_>| {
        let spent = case.ledger.sum(&scope(), case.now_ms - window);
        let after = spent.saturating_add(Amount::from_u64(amount));
        judgement(if after > Amount::from_u64(limit) {
            Decision::Deny(vec![reason("limit")])
        } else {
            Decision::Approve(vec![debit(amount)], Vec::new())
        })
    })
}

fn release(now_ms: u64) -> Move {
    Move {
        release: Some(Release {
            signatures: vec![vec![5; 64].into()],
            signed_tx: vec![6; 100].into(),
            signers: vec![1, 3],
            timings_us: BTreeMap::from([("total".to_owned(), 12)]),
        }),
        ..Move::plain(Event::Release, now_ms)
    }
}
