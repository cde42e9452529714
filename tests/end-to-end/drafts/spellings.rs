//! One policy in several TOML spellings.

pub(super) const KEY_ID: &str = "2222222222222222222222222222222222222222222222222222222222222222";

pub(super) const HEAD: &str = r#"# Our policy.
schema = 5
policy_id = "main"
version = 1
cluster_id = "c-01"
not_before = "2026-01-01T00:00:00Z"
ledger = { nodes = [1, 2, 3] }
governance.tighten = { quorum = [{ group = "treasury", min = 1 }] }
governance.loosen.quorum = [{ group = "treasury", min = 2 }]
governance.freeze = { any_of = ["treasury"] }
governance.loosen.delay = "24h" # out of order
governance.unfreeze = { quorum = [{ group = "treasury", min = 2 }], delay = "0s" }
"#;

/// The layout of a generated policy.
pub(super) const SECTIONS: &str = r#"
[[person]]
id = "alice"
groups = ["treasury"]
[[person.credential]]
id = "key"
kind = "ed25519"
key = "ALICE"

[[person]]
id = "bob"
groups = ["treasury"]
[[person.credential]]
id = "key"
kind = "ed25519"
key = "BOB"

[[person]]
id = "carol"
groups = ["treasury"]
[[person.credential]]
id = "key"
kind = "ed25519"
key = "CAROL"

[[machine]]
id = "backend"
key = "BACKEND"

[[wallet]]
id = "hot"
key_id = "KEY_ID"
chain = "solana:mainnet"
kinds = ["transfer"] # coins only
max_fee = "10000"

[[address]]
label = "exchange"
chain = "solana:mainnet"
to = "ExampLeExchange11111111111111111111111111111"
assets = ["native"]
added = "2026-01-01T00:00:00Z"
usable_after = "2026-01-01T00:00:00Z"

[[rule]]
id = "payouts"
effect = "allow"
match = { wallet = "hot", kind = "transfer", to = "allowlist", initiator = ["backend", "carol"] }
limits = [{ scope = "wallet", window = "24h", asset = "native", max = "50000000000" }] # daily

[[rule]]
id = "large"
effect = "allow"
match = { wallet = "hot", kind = "transfer", to = "allowlist", initiator = "backend", asset = "native", amount_over = "5000000000" }
require = [{ group = "treasury", min = 2 }]
delay = "1h"
"#;

/// The same policy as inline tables, with and without trailing commas.
pub(super) const INLINE: &str = r#"person = [
  { id = "alice", groups = ["treasury"], credential = [{ id = "key", kind = "ed25519", key = "ALICE" },] }, # a, b ]
  { id = "carol", groups = ["treasury"], credential = [{ id = "key", kind = "ed25519", key = "CAROL" }] }
  , { id = "bob", groups = ["treasury"], credential = [{ id = "key", kind = "ed25519", key = "BOB" }] } # last
]
machine = [{ id = "backend", key = "BACKEND" }]
asset = []
wallet = [{ id = "hot", key_id = "KEY_ID", chain = "solana:mainnet", max_fee = "10000", kinds = [
  "transfer" # coins only
] }]
address = [{ label = "exchange", chain = "solana:mainnet", to = "ExampLeExchange11111111111111111111111111111", assets = "native", added = "2026-01-01T00:00:00Z", usable_after = "2026-01-01T00:00:00Z" }]
rule = [
  { id = "payouts", effect = "allow", match.wallet = "hot", match.kind = "transfer", match.to = "allowlist", match.initiator = ["carol", "backend"], limits = [{ scope = "wallet", window = "1d", asset = "native", max = "50000000000" }] },
  {
    id = "large", effect = "allow", delay = "1h", require = [{ group = "treasury", min = 2 }], # two
    match = { wallet = "hot", kind = "transfer", to = "allowlist", initiator = "backend", asset = "native", amount_over = "5000000000" },
  },
]"#;

/// The same policy with subtables far from their parents, quoted keys and other string forms.
pub(super) const SCATTERED: &str = r#"
[[ "person" ]] # first
  'id' = 'alice'
  groups = ["treasury"]
  credential = [{ id = "key", kind = "ed25519", key = "ALICE" }]
[[person]]
id = "\u0063arol"
groups = ["treasury"]
[[machine]]
id = "backend"
key = "BACKEND"
[[person.credential]]
id = "key"
kind = "ed25519"
key = "CAROL"
[[person]]
id = """bob"""
groups = ["treasury"]
[[rule]]
id = "payouts"
effect = "allow"
[rule.match]
wallet = ["hot"]
kind = "transfer"
to = "allowlist"
initiator = [
  "backend",
  "carol",
]
[[person.credential]]
id = "key"
kind = "ed25519"
key = "BOB"
[[address]]
label = "exchange"
chain = "solana:mainnet"
to = "ExampLeExchange11111111111111111111111111111"
assets = 'native' # coins only
added = "2026-01-01T00:00:00Z"
usable_after = "2026-01-01T00:00:00Z"
[[rule.limits]]
scope = "wallet"
window = "1440m"
asset = "native"
max = '''
50000000000''' # daily
[[wallet]]
id = "hot"
key_id = "KEY_ID"
chain = "solana:mainnet"
kinds = ["transfer",]
max_fee = "10000"
[[rule]]
id = "large"
match.wallet = "hot"
effect = "allow"
match.kind = "transfer"
require = [{ group = "treasury", min = 2 }]
match.to = "allowlist"
delay = "1h"
match.initiator = "backend"
match.asset = "native"
match.amount_over = "5000000000" # no final line break"#;

pub(super) fn public_key(seed: u8) -> String {
    hex::encode(ed25519_dalek::SigningKey::from_bytes(&[seed; 32]).verifying_key())
}

pub(super) fn policy(body: &str) -> String {
    let keys = ["ALICE", "BOB", "CAROL", "BACKEND"].into_iter().zip(1..);
    let text = format!("{HEAD}{body}").replace("KEY_ID", KEY_ID);
    keys.fold(text, |text, (name, seed)| text.replace(name, &public_key(seed)))
}
