//! Items that other crates of this workspace need. They are not part of the public API and may
//! change in any release.

pub use crate::amount::units::Units;
pub use crate::amount::written::{UnitError, WrittenAmount};
pub use crate::chains::attempts::{AttemptView, TransferSupport};
pub use crate::chains::calls::signature::{Leaf, Signature, SignatureError};
pub use crate::chains::context::{DecodeContext, SummaryVersion};
#[cfg(feature = "ethereum")]
pub use crate::chains::evm::abi::{AbiError, DefinedCallError, decode as decode_abi};
#[cfg(feature = "ethereum")]
pub use crate::chains::evm::{accounts::AccountError, calls::CallError, decoder::TransactionError};
#[cfg(feature = "extension-chains")]
pub use crate::chains::extension::{
    ExtensionAddress, ExtensionChain, ExtensionId, asset::ExtensionAsset, kind::ExtensionKind,
};
pub use crate::chains::family::{ChainFamily, Decoded, FamilyInfo, WalletRef};
pub use crate::chains::hooks::{
    Bound, ContractCalls, FileContents, FileFormats, LateBinding, MessageFormat, Syntax,
    TokenAccounts, Validity,
};
pub use crate::chains::optional::OptionalFamilies;
pub use crate::chains::refusal::DecodeError;
pub use crate::chains::types::Coin;
pub use crate::chains::{
    all_kinds, families, family_of_address, implementation, kind_class, token_accounts,
    token_address, token_at,
};
pub use crate::document::compare::first_governors::{GovernorMismatch, governor_mismatches};
pub use crate::document::notation::{policy_needs_decoding, restriction_needs_decoding};
pub use crate::document::semantics::policy_needs_closing;
pub use crate::ed25519::use_ed25519_verifier;
pub use crate::evaluate::entry::explain_as;
pub use crate::governance::classify::{UnsafeTightening, check_tightening};
pub use crate::governance::senders::{check_sender_history, check_senders_kept};
pub use crate::lint::semantics::lint_semantics;
pub use crate::reading::units::{format_amount, network_unit};
pub use crate::records::book::stops::StopError;
pub use crate::text::label::{LabelError, MAX_LABEL_CHARS, check_label, label_skeleton};
pub use crate::time::instant::{InstantError, parse_instant};
pub use crate::transaction::hash::{EcdsaHash, ecdsa_hash};
pub use crate::transaction::request::{decode_payload, decode_request};

/// Address lists, their additions and removals, and the replication of those records.
pub mod address_book {
    pub use crate::evaluate::destinations::list_destinations;
    pub use crate::records::addresses::*;
}

/// The governance stage of a restored or joining node.
pub mod catch_up {
    pub use crate::records::book::catch_up::*;
}

/// Deposit addresses: child ranges, wallet selectors and the sender of a request.
pub mod deposit {
    pub use crate::deposit::*;
}

/// Offline evaluation of a request.
pub mod dry_run {
    pub use crate::document::restriction::in_force::with_restrictions;
    pub use crate::evaluate::request::{Outflow, outflow_of};
}

/// Batch approvals, and transfers that a passkey initiates.
pub mod passkeys {
    pub use crate::passkey::batch::{
        MAX_BATCH, batch_challenge, challenge_of, is_batched, sign_batch,
    };
    pub use crate::passkey::initiation::{
        authorization, authorize, is_authorized, transfer_challenge,
    };
}

/// Transfers, their attempts and their rounds.
pub mod transfers {
    #[cfg(feature = "ethereum")]
    pub use crate::chains::evm::decoder::attempt::{MIN_COIN_GAS, MIN_TOKEN_GAS};
    pub use crate::chains::solana::attempt::{
        MAX_NUMBERED_ATTEMPTS, MIN_COMPUTE_UNITS, SolanaOptions, SolanaToken, solana_attempt,
        solana_reclaim,
    };
    pub use crate::chains::solana::marker::{MARKER_LAMPORTS, Marker};
    pub use crate::document::relayer::{
        CancellationLimit, Relayer, is_top_up_machine, observer_key, policy_needs_transfers,
        relayer_key, relayer_of, relayers,
    };
    pub use crate::evaluate::attempt::FirstSeen;
    pub use crate::evaluate::entry::{evaluate_with, explain_with, obligations};
    pub use crate::evaluate::strict::may_be_strict;
    pub use crate::evaluate::transfers::is_ready;
    pub use crate::lint::transfers::lint_transfers;
    pub use crate::records::book::closing_terms::{ClosingTerms, closing_terms, was_authentic};
    pub use crate::transfers::*;
}

/// The versions of a request's transaction summary.
pub mod summary {
    pub use crate::reading::summary::{
        Summaries, Summary, SummaryError, accepts_v1, decode_intent, details, version_of,
    };
}

/// Items for the watcher and its reports.
pub mod watcher {
    #[cfg(feature = "ethereum")]
    pub use crate::chains::evm::calls::token::PERMIT2;
    pub use crate::chains::solana::signed::split as split_solana_transaction;
    pub use crate::transfers::report::{allowance_report_hash, is_allowance_report_signed_by};
}
