//! The body that submits a request or a transfer.

use prost::bytes::Bytes;
use quorate_policy::{
    codec::CodecError,
    intent::{self, IntentError},
    text::check_line,
};
use serde::Deserialize;
use utoipa::ToSchema;

use crate::http::{
    Problem,
    hexadecimal::{self, Hex},
    input,
    route::MAX_NUMBER,
};

/// An intent, signed by its initiator.
#[derive(Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub(in crate::http) struct Submission {
    #[serde(deserialize_with = "input::object")]
    intent: Intent,
    /// Ed25519, over the tagged hash of the intent's digest.
    #[schema(pattern = "^[0-9a-fA-F]{128}$")]
    signature: String,
}

/// One transaction or message to be signed by one wallet.
#[derive(Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
struct Intent {
    #[schema(pattern = "^[a-z0-9._:-]{1,64}$")]
    cluster_id: String,
    /// The id of the wallet's key.
    #[schema(pattern = "^[0-9a-fA-F]{64}$")]
    key_id: String,
    /// The wallet's id. `ID/7` sends from its deposit address 7, and a further `/to/9` names deposit
    /// address 9 as the recipient.
    #[schema(pattern = "^[a-z0-9._:-]{1,64}(/(0|[1-9][0-9]{0,9}))?(/to/(0|[1-9][0-9]{0,9}))?$")]
    wallet: String,
    /// The wallet's chain, such as `ethereum:1`.
    #[schema(pattern = "^[a-z0-9._:-]{1,64}$")]
    chain: String,
    /// The unsigned transaction, or the payload of a transfer; 1 byte to 1 MiB.
    raw_tx: Hex,
    /// The machine or person of the policy that signs this.
    #[schema(pattern = "^[a-z0-9._:-]{1,64}$")]
    initiator: String,
    /// The initiator's own identifier for the payment. It never stands for two requests.
    #[schema(min_length = 1, max_length = 128, pattern = "^[!-~]([ -~]*[!-~])?$")]
    idempotency_key: String,
    created_ms: u64,
    /// After `created_ms`, by 30 days at most.
    expires_ms: u64,
    /// A note for approvers: one line of at most 256 bytes, in NFC, without invisible characters.
    #[serde(default)]
    #[schema(max_length = 256)]
    note: String,
}

impl Submission {
    /// Encodes the submission as the bytes that gRPC takes.
    pub(in crate::http) fn encode(self) -> Result<Bytes, Problem> {
        let Self { intent, signature } = self;
        let intent = intent::Intent {
            cluster_id: intent.cluster_id,
            key_id: hexadecimal::array("intent.key_id", &intent.key_id)?,
            wallet: intent.wallet,
            chain: intent.chain,
            raw_tx: intent.raw_tx.0.into(),
            initiator: intent.initiator,
            idempotency_key: intent.idempotency_key,
            created_ms: intent.created_ms,
            expires_ms: intent.expires_ms,
            note: intent.note,
        };
        intent.check().map_err(|error| refused(&intent, error))?;
        if intent.expires_ms > MAX_NUMBER {
            return Err(Problem::malformed("intent.expires_ms", "times are Unix milliseconds"));
        }
        let mut bytes = intent.encode();
        bytes.extend(hexadecimal::array::<64>("signature", &signature)?);
        Ok(bytes.into())
    }
}

fn refused(intent: &intent::Intent, error: IntentError) -> Problem {
    let (field, detail) = match error {
        IntentError::Codec(CodecError::TooLong { field, len, max }) => {
            (field, format!("{field} has {len} bytes, at most {max} are allowed"))
        }
        IntentError::Codec(CodecError::Truncated { field }) => (field, format!("{field} is empty")),
        IntentError::Codec(CodecError::BadText { field }) => {
            let why = match (field, check_line(&intent.note)) {
                ("note", Err(flaw)) => flaw.to_string(),
                ("idempotency_key", _) => {
                    "must be printable ASCII, not empty, and without leading or trailing spaces"
                        .to_owned()
                }
                _ => "a name is 1 to 64 of a-z 0-9 . _ : -".to_owned(),
            };
            (field, format!("{field}: {why}"))
        }
        IntentError::Lifetime => ("expires_ms", error.to_string()),
        _ => return Problem::malformed("intent", error),
    };
    Problem::malformed(&format!("intent.{field}"), detail)
}
