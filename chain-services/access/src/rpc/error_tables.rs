//! One table of errors for each chain family. The first row that matches decides.
//!
//! Execution errors come first, because a contract chooses their text and could otherwise imitate
//! any other error. Each row names its source on github.com.

use std::time::Duration;

use self::Pattern::{Code, Text};
use super::ErrorClass::{self, *};

/// The number of characters of a message that are searched.
const MAX_MESSAGE: usize = 1024;

/// The errors of one family's nodes and providers.
pub(crate) struct ErrorTable {
    rows: &'static [(ErrorClass, Pattern)],
    /// The pause after HTTP 403 without `Retry-After`, where providers are known to ban a key.
    pub(super) ban: Option<Duration>,
}

enum Pattern {
    Code(i64),
    /// Any of these parts of the message, in lower case.
    Text(&'static [&'static str]),
}

impl ErrorTable {
    /// Returns `None` for an error that no row names.
    pub(super) fn classify(&self, code: i64, message: &str) -> Option<ErrorClass> {
        let message = String::from_iter(message.chars().take(MAX_MESSAGE)).to_ascii_lowercase();
        let row = self.rows.iter().chain(COMMON).find(|(_, pattern)| match pattern {
            Code(known) => *known == code,
            Text(parts) => parts.iter().any(|part| message.contains(part)),
        });
        row.map(|(class, _)| *class)
    }
}

/// alloy-rs/alloy, `crates/json-rpc/src/response/error.rs` (Alchemy, Infura, QuickNode), and
/// erpc/erpc, `architecture/evm/error_normalizer.go`.
const RATE_LIMIT: Pattern = Text(&[
    "rate limit",
    "rate exceeded",
    "too many requests",
    "credits limited",
    "request limit",
    "requests limited to",
    "monthly capacity limit",
    "the quota",
]);

/// The last rows of every table, since providers put one gateway before all their chains.
const COMMON: &[(ErrorClass, Pattern)] = &[
    (RateLimited, RATE_LIMIT),
    // "Limit exceeded" of EIP-1474, and HTTP statuses that are used as codes.
    (RateLimited, Code(-32005)),
    (RateLimited, Code(429)),
    (RateLimited, Code(402)),
    // "Method not found" of JSON-RPC 2.0.
    (Unsupported, Code(-32601)),
    // erpc/erpc, `architecture/evm/error_normalizer.go`.
    (Unsupported, Text(&["unsupported method", "not supported", "not whitelisted", "is disabled"])),
    (Unsupported, Text(&["not allowed to access method", "not included in your current plan"])),
    (Unsupported, Text(&["does not exist/is not available", "method not found"])),
];

/// "geth" is ethereum/go-ethereum. For other nodes and providers, "Chainlink" is the list in
/// smartcontractkit/chainlink-evm, `pkg/client/errors.go`, and "eRPC" the one in erpc/erpc,
/// `architecture/evm/`.
pub(crate) static EVM: ErrorTable = ErrorTable {
    rows: &[
        // geth, `core/vm/errors.go` and `eth/gasestimator/gasestimator.go`.
        (Reverted, Text(&["revert", "out of gas", "invalid opcode", "invalid jump destination"])),
        (Reverted, Text(&["stack underflow", "stack limit reached", "return data out of bounds"])),
        (Reverted, Text(&["max call depth", "write protection", "gas required exceeds"])),
        // eRPC.
        (Reverted, Text(&["vm execution error", "vm exception", "evm error"])),
        (RateLimited, RATE_LIMIT),
        // geth, `core/txpool/errors.go`, `core/txpool/legacypool/legacypool.go`, `core/error.go`.
        (Duplicate, Text(&["already known"])),
        (Conflict, Text(&["nonce too low"])),
        (ReplacementUnderpriced, Text(&["replacement transaction underpriced"])),
        (Underpriced, Text(&["transaction underpriced", "gas price below minimum"])),
        (BelowBaseFee, Text(&["less than block base fee"])),
        (GasTooLow, Text(&["intrinsic gas too low", "insufficient gas for floor data gas cost"])),
        (InsufficientFunds, Text(&["insufficient funds", "insufficient balance"])),
        (PoolLimit, Text(&["txpool is full", "account limit exceeded", "already reserved"])),
        (PoolLimit, Text(&["delegated accounts", "nonce too high", "tries to replace pending"])),
        (InvalidTransaction, Text(&["exceeds block gas limit", "oversized data"])),
        (InvalidTransaction, Text(&["invalid sender"])),
        // NethermindEth/nethermind, `Nethermind.TxPool/AcceptTxResult.cs`. Older releases send the
        // names of these results.
        (Duplicate, Text(&["alreadyknown"])),
        (Conflict, Text(&["oldnonce"])),
        (ReplacementUnderpriced, Text(&["replacementnotallowed"])),
        (Underpriced, Text(&["feetoolow"])),
        (InsufficientFunds, Text(&["insufficientfunds"])),
        (PoolLimit, Text(&["noncegap", "noncetoofarinfuture", "notcurrentnoncefordelegation"])),
        // Chainlink: Besu, Arbitrum and Parity. The first row keeps the second from matching it.
        (Unavailable, Text(&["unknown transaction"])),
        (Duplicate, Text(&["known transaction", "already imported"])),
        (Underpriced, Text(&["below configured minimum gas price", "gas price too low"])),
        (GasTooLow, Text(&["intrinsic gas exceeds gas limit"])),
        (InsufficientFunds, Text(&["upfront cost exceeds account balance"])),
        (PoolLimit, Text(&["queue full", "tx pool full"])),
        (InvalidTransaction, Text(&["exceeds the configured cap", "transaction fee cap exceeded"])),
        // geth, `triedb/pathdb/reader.go`.
        (Pruned, Text(&["historical state"])),
        // erigontech/erigon, `PrunedError`.
        (Pruned, Text(&["due to pruning"])),
        // paradigmxyz/reth, `crates/rpc/rpc-eth-types/src/error/mod.rs`, and eRPC. A node that is
        // behind also speaks of ranges.
        (Pruned, Code(4444)),
        (Pruned, Text(&["pruned", "missing trie node", "no state available", "no historical rpc"])),
        // Besu, `RpcErrorType.java`; Infura, as Hardhat's guide to forking quotes it; and anvil with
        // `--prune-history`. Infura may send HTTP status 403, which would pass for a rate limit.
        (Pruned, Text(&["world state unavailable", "archive state", "blockoutofrangeerror"])),
        (Unsupported, Text(&["finalized block not found", "finalized is not a supported"])),
        (Unavailable, Text(&["header not found", "unknown block", "block not found"])),
        (Unavailable, Text(&["invalid block range", "range not found", "greater than latest"])),
        // geth, `eth/filters/api.go`.
        (Unavailable, Text(&["beyond current head block"])),
        (TooLarge, Text(&["exceed max"])),
        // Chainlink and eRPC: Infura, Alchemy, QuickNode, dRPC. They also use rate limits' codes.
        (TooLarge, Text(&["results", "range", "response size", "too large", "too many blocks"])),
        (TooLarge, Text(&["query exceeds limit", "logs over more", "less number of address"])),
        // "Method not supported" of EIP-1474.
        (Unsupported, Code(-32004)),
    ],
    ban: None,
};

/// The files are those of bitcoin/bitcoin.
pub(crate) static BITCOIN: ErrorTable = ErrorTable {
    rows: &[
        // `src/rpc/protocol.h`.
        (Duplicate, Code(-27)),
        (NotFound, Code(-5)),
        // `src/validation.cpp`, as btcsuite/btcwallet lists it in `chain/errors.go`.
        (Duplicate, Text(&["txn-already-known", "txn-already-in-mempool", "txn-same-nonwitness"])),
        (Conflict, Text(&["missingorspent", "missing-inputs", "txn-mempool-conflict"])),
        (ReplacementUnderpriced, Text(&["insufficient fee"])),
        (Underpriced, Text(&["min relay fee not met", "mempool min fee not met", "mempool full"])),
        (PoolLimit, Text(&["too-long-mempool-chain", "too many potential replacements"])),
        // `src/validation.cpp` with the cluster mempool.
        (PoolLimit, Text(&["too-large-cluster"])),
        // `src/rpc/blockchain.cpp`.
        (Pruned, Text(&["pruned data"])),
        (Busy, Text(&["scan already in progress"])),
        // `src/rpc/protocol.h`: all other reasons for refusing a transaction.
        (InvalidTransaction, Code(-25)),
        (InvalidTransaction, Code(-26)),
    ],
    ban: None,
};

/// anza-xyz/agave, `rpc-client-api/src/custom_error.rs`, and the names of its `TransactionError`.
pub(crate) static SOLANA: ErrorTable = ErrorTable {
    rows: &[
        (Duplicate, Text(&["alreadyprocessed"])),
        (Unavailable, Text(&["blockhashnotfound"])),
        (InsufficientFunds, Text(&["insufficientfundsforfee"])),
        (Reverted, Code(-32002)),
        (InvalidTransaction, Code(-32003)),
        // Providers and nodes give different meanings to the codes -32005 and -32007.
        (Unavailable, Text(&["node is behind", "node is unhealthy"])),
        (NotFound, Text(&["was skipped, or missing"])),
        (RateLimited, RATE_LIMIT),
        (Pruned, Code(-32001)),
        (Unsupported, Code(-32011)),
        (Unsupported, Code(-32015)),
    ],
    ban: None,
};

/// The files are those of tronprotocol/java-tron. Its errors have no numeric code.
pub(crate) static TRON: ErrorTable = ErrorTable {
    rows: &[
        // `Wallet.java`.
        (Reverted, Text(&["revert"])),
        (Unsupported, Text(&["does not support constant"])),
        (Busy, Text(&["outoftimeexception"])),
        // `Return.response_code` in `api.proto`, with its spelling.
        (Duplicate, Text(&["dup_transaction_error"])),
        (InsufficientFunds, Text(&["bandwith_error"])),
        (Reverted, Text(&["contract_validate_error", "contract_exe_error"])),
        (PoolLimit, Text(&["server_busy"])),
        (InvalidTransaction, Text(&["sigerror", "tapos_error", "too_big_transaction_error"])),
        (InvalidTransaction, Text(&["transaction_expiration_error"])),
        // `LiteFnQueryHttpFilter.java`.
        (Unsupported, Text(&["this node is a lite fullnode"])),
        // `RateLimiterServlet.java`.
        (RateLimited, Text(&["lack of computing resources"])),
        // TronGrid, as quoted in iexbase/tron-api/issues/171 and andelf/tronpy/issues/148.
        (RateLimited, Text(&["is suspended for", "exceed the user daily usage"])),
    ],
    // developers.tron.network, "Rate Limits".
    ban: Some(Duration::from_secs(30)),
};
