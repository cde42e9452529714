//! Items that other crates of this workspace need. They are not part of the public API and may
//! change in any release.
//!
//! A type that was released under an older name appears here under the name of its definition.

pub use crate::base::digits::group_digits;
pub use crate::base::ed25519::use_ed25519_verifier;
pub use crate::base::quota_share::QuotaShare;
pub use crate::base::text::label::{LabelError, MAX_LABEL_CHARS, check_label};
#[cfg(not(quorate_node_only))]
pub use crate::base::text::skeleton::label_skeleton;
pub use crate::base::time::instant::{InstantError, parse_instant};
pub use crate::chains::attempts::{AttemptView, TransferSupport};
#[cfg(feature = "bitcoin")]
#[cfg(not(quorate_node_only))]
pub use crate::chains::bitcoin::descriptor::checksum as descriptor_checksum;
pub use crate::chains::calls::signature::{Leaf, Signature, SignatureError};
pub use crate::chains::context::{DecodeContext, SummaryVersion};
#[cfg(feature = "ethereum")]
pub use crate::chains::evm::abi::{AbiError, DefinedCallError, decode as decode_abi};
#[cfg(feature = "ethereum")]
pub use crate::chains::evm::accounts::AccountError;
#[cfg(feature = "ethereum")]
pub use crate::chains::evm::calls::CallError;
pub use crate::chains::extension::asset::ExtensionAsset;
pub use crate::chains::extension::kind::ExtensionKind;
pub use crate::chains::extension::{ExtensionAddress, ExtensionChain, ExtensionId};
pub use crate::chains::family::{ChainFamily, Decoded, FamilyInfo, WalletRef};
pub use crate::chains::hooks::{
    Bound, ContractCalls, FileContents, FileFormats, LateBinding, MessageFormat, Syntax,
    TokenAccounts, Validity,
};
pub use crate::chains::refusal::DecodeError;
pub use crate::chains::transaction::hash::{EcdsaHash, ecdsa_hash};
pub use crate::chains::transaction::memory::CachingKeys;
pub use crate::chains::types::Coin;
pub use crate::chains::{
    all_kinds, families, family_of_address, implementation, kind_class, token_accounts,
    token_address, token_at,
};
#[cfg(not(quorate_node_only))]
pub use crate::chains::{opaque_message, opaque_payload};
pub use crate::governance::classify::{UnsafeTightening, check_tightening};
pub use crate::governance::key_operation::KeyOperation;
pub use crate::governance::records::GovernanceRecord;
pub use crate::governance::records::attestation::GovernanceAttestation;
pub use crate::governance::records::book::stops::StopError;
pub use crate::governance::records::book::{RecordSet, suspended_in_policy};
pub use crate::rules::decode::context::decode_context;
pub use crate::rules::decode::request::{decode_payload, decode_request};
#[cfg(not(quorate_node_only))]
pub use crate::rules::division::planning::RemainingQuotas;
pub use crate::rules::document::units::Units;
pub use crate::rules::document::units::format::{format_amount, network_unit};
pub use crate::rules::document::units::written::{UnitError, WrittenAmount};
#[cfg(not(quorate_node_only))]
pub use crate::rules::evaluate::explanation::explain_as;
pub use crate::rules::installed::senders::{check_sender_history, check_senders_kept};
pub use crate::rules::ledger::earlier_request::EarlierRequest;
pub use crate::rules::limit_counter::{CountedQuantity, LimitCounter, LimitDemand, LimitOutcome};
pub use crate::rules::optional_families::OptionalFamilies;
pub use crate::rules::quota_holders::QuotaHolderHistory;
pub use crate::rules::reading::signed::NodeSummary;
pub use crate::rules::reservations::{QuotaReservation, QuotaReservations};
pub use crate::rules::statement::committee::CommitteeMember;
pub use crate::rules::statement::header::{StatementHeader, outlast_delay};
pub use crate::rules::statement::keys::KeyExport;
pub use crate::rules::statement::order::NamedUnfreeze;
pub use crate::rules::statement::pair_setups::PairSetups;
#[cfg(not(quorate_node_only))]
pub use crate::tools::compare::explanation::{ExplainedEntry, explain_policy};
#[cfg(not(quorate_node_only))]
pub use crate::tools::compare::first_governors::{GovernorMismatch, governor_mismatches};
#[cfg(not(quorate_node_only))]
pub use crate::tools::lifetime::lifetime_with_delay;
#[cfg(not(quorate_node_only))]
pub use crate::tools::lint::budgets::lint_budgets;
#[cfg(not(quorate_node_only))]
pub use crate::tools::lint::defaults::lint_defaults;
#[cfg(not(quorate_node_only))]
pub use crate::tools::lint::limits::lint_limit_chains;
#[cfg(not(quorate_node_only))]
pub use crate::tools::lint::overlaps::lint_overlaps;
#[cfg(not(quorate_node_only))]
pub use crate::tools::lint::semantics::lint_semantics;
#[cfg(not(quorate_node_only))]
pub use crate::tools::lint::wallets::{lint_change_bounds, lint_change_branches};
#[cfg(not(quorate_node_only))]
pub use crate::tools::rule_keys::{RuleKeys, escalation_rules, price_ceilings, rule_keys};

/// Address lists, their additions and removals, and the replication of those records.
pub mod address_book {
    pub use crate::governance::records::addresses::{
        AddressBookError, AddressRecord, MAX_BOOK_ENTRIES, SignatureCount,
    };
    #[cfg(not(quorate_node_only))]
    pub use crate::governance::records::addresses::{
        EntryId, EntryPage, EntryQuery, EntryState, EntryWarning, ListedEntry,
        MAX_SEARCHED_DESTINATIONS, WarningKind, count_past_signatures, count_signatures,
        set_entries_in_force, warnings,
    };
    #[cfg(not(quorate_node_only))]
    pub use crate::governance::records::pages::AttestedBatch;
    pub use crate::governance::records::pages::{AttestationSet, HistoryAnswer, export_cursor};
    pub use crate::rules::document::address_book::entry::{
        AddressListEntry, EntryError, Recipient,
    };
    pub use crate::rules::document::address_book::index::AcceptedAddition;
    pub use crate::rules::document::address_book::labels::EntryLabel;
    pub use crate::rules::document::address_book::record::{Addition, Header, RecordKind, Removal};
    pub use crate::rules::document::address_book::{MAX_RECORD_BYTES, MAX_RECORD_ENTRIES};
    pub use crate::rules::document::address_list::{AddressList, ListId, vetoes_additions};
    #[cfg(not(quorate_node_only))]
    pub use crate::rules::evaluate::destinations::{ListDestination, list_destinations};
}

/// Budgets, their counters and the charges of requests.
pub mod budgets {
    pub use crate::rules::document::budget::Budget;
    pub use crate::rules::document::prices::{BUDGET_DECIMALS, budget_number};
    pub use crate::rules::limit_counter::budget::{BudgetCharge, budget_of};
}

/// The governance stage of a restored or joining node.
pub mod catch_up {
    pub use crate::governance::records::book::catch_up::*;
}

/// The votes with which a policy version takes effect.
pub mod voting {
    pub use crate::governance::records::book::voting::HeldVersion;
    pub use crate::governance::records::certificate::{Certificate, Voters};
}

/// Deposit addresses: child ranges, wallet selectors and the sender of a request.
pub mod deposit {
    pub use crate::base::child_range::{ChildRange, ChildRangeError};
    pub use crate::base::wallet_selector::{SelectorError, WalletSelector, wallet_id};
    pub use crate::rules::deposit::{Sender, SenderError, resolve_sender};
    pub use crate::rules::document::change_bound::{CHANGE_BOUNDS, max_change_index_of};
    pub use crate::rules::document::children::children_of;
}

/// Offline evaluation of a request.
pub mod dry_run {
    pub use crate::rules::document::restriction::in_force::with_restrictions;
    #[cfg(not(quorate_node_only))]
    pub use crate::rules::evaluate::explanation::{Outflow, outflow_of};
}

/// The separation of the keys of main networks and test networks.
pub mod networks {
    pub use crate::rules::installed::key_history::KeyHistory;
    pub use crate::rules::installed::networks::{
        NetworkConflict, PublicKeyLookup, check_networks, main_network_of,
    };
    #[cfg(not(quorate_node_only))]
    pub use crate::tools::lint::wallets::lint_networks;
}

/// Addresses as people paste them.
#[cfg(not(quorate_node_only))]
pub mod pasted {
    pub use crate::chains::pasted::{
        MAX_PASTED_BYTES, PasteError, PastedAddress, parse_bare, trim,
    };
    pub use crate::tools::prepare::pasted_recipient;
}

/// Batch approvals, and transfers that a passkey initiates.
pub mod passkeys {
    pub use crate::rules::statement::batch::{
        MAX_BATCH, batch_challenge, challenge_of, is_batched,
    };
    #[cfg(not(quorate_node_only))]
    pub use crate::rules::statement::signing::sign_batch;
    #[cfg(not(quorate_node_only))]
    pub use crate::rules::transfers::initiation::authorize;
    pub use crate::rules::transfers::initiation::{
        authorization, is_authorized, transfer_challenge,
    };
}

/// Lookalike addresses, and the warnings that approvers get about recipients.
#[cfg(not(quorate_node_only))]
pub mod recipients {
    pub use crate::base::text::appearance::{MarkedAddress, appearance, lookalike_starts};
    pub use crate::tools::recipients::{
        AddressSource, KnownAddress, KnownAddresses, Payee, RecipientWarning,
    };
}

/// Transfers, their attempts and their rounds.
pub mod transfers {
    #[cfg(feature = "ethereum")]
    pub use crate::chains::evm::decoder::attempt::{MIN_COIN_GAS, MIN_TOKEN_GAS};
    pub use crate::chains::payload::{
        Attempt, Claim, MAX_CLAIMS, MAX_EARLIER_HASHES, MAX_ROUNDS, Observation, Payload,
        PayloadError, PayloadKind, RetryIntent, RoundEnd, RoundKey, SignedObservation,
        TransferIntent, round_id, transaction_of,
    };
    pub use crate::chains::solana::attempt::{
        MAX_NUMBERED_ATTEMPTS, MIN_COMPUTE_UNITS, SolanaOptions, SolanaToken, solana_attempt,
        solana_reclaim,
    };
    pub use crate::chains::solana::marker::{MARKER_LAMPORTS, Marker};
    pub use crate::governance::records::book::closing_terms::{
        ClosingTerms, closing_terms, was_authentic,
    };
    pub use crate::rules::document::relayer::{
        CancellationLimit, Relayer, is_top_up_machine, observer_key, relayer_key, relayer_of,
        relayers,
    };
    pub use crate::rules::evaluate::approval_times::{
        approval_delays, approval_time_key, has_approval_delay, time_key_of, verified_approval_keys,
    };
    pub use crate::rules::evaluate::attempt::FirstSeen;
    pub use crate::rules::evaluate::entry::{evaluate_with, obligations};
    #[cfg(not(quorate_node_only))]
    pub use crate::rules::evaluate::explanation::explain_with;
    pub use crate::rules::evaluate::strict::may_be_strict;
    pub use crate::rules::evaluate::transfers::is_ready;
    pub use crate::rules::transfers::closing::{ClosingCommitment, HolderQuorum, MAX_HOLDER_SETS};
    #[cfg(not(quorate_node_only))]
    pub use crate::rules::transfers::closing::{MAX_COMMITMENTS, verify_closing};
    pub use crate::rules::transfers::initiator::{authenticate, embedded_intents};
    pub use crate::rules::transfers::rounds::{
        Binding, Obligations, UnsignedRound, acknowledgement_quorum, bindings,
        observations_end_round,
    };
    pub use crate::rules::transfers::terms::{TransferError, fee_cap};
    #[cfg(not(quorate_node_only))]
    pub use crate::tools::lint::transfers::lint_transfers;
    #[cfg(not(quorate_node_only))]
    pub use crate::tools::prepare::{PrepareError, Prepared, prepare};
    #[cfg(not(quorate_node_only))]
    pub use crate::tools::report::{is_report_signed_by, report_hash};
}

/// Drafts without keys, and payments tried under them.
#[cfg(feature = "passkey")]
#[cfg(not(quorate_node_only))]
pub mod trial {
    pub use crate::rules::document::incomplete::{Draft, read_draft};
    pub use crate::tools::trial::cases::{Case, Cases, Difference, Failure};
    pub use crate::tools::trial::{Outcome, Payment, Trial, TrialError, TrialVerdict};
}

/// The amounts that a payload spends, for the wallet server.
#[cfg(feature = "ethereum")]
#[cfg(not(quorate_node_only))]
pub mod spending {
    pub use crate::tools::spending::{
        AssetList, Spending, SpendingError, check_limited_asset, wallet_path,
    };
}

/// The versions of a request's transaction summary.
pub mod summary {
    pub use crate::rules::reading::summary::{
        Summaries, Summary, SummaryError, accepts_v1, decode_intent, details, version_of,
    };
}

/// Items for the watcher and its reports.
pub mod watcher {
    #[cfg(feature = "ethereum")]
    pub use crate::chains::evm::calls::token::PERMIT2;
    pub use crate::chains::solana::signed::split as split_solana_transaction;
    #[cfg(not(quorate_node_only))]
    pub use crate::tools::report::{
        allowance_report_hash, is_allowance_report_signed_by, is_page_hash_signed_by, page_hash,
    };
}
