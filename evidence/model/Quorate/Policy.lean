/-! A parsed policy (`rules/document`), and the constants of the chain families. -/

namespace Quorate

abbrev Name := String
abbrev Chain := String
abbrev Address := String
abbrev Selector := String

/-- The kind of a transfer. Only kinds with special treatment have their own constructor. -/
inductive Kind
  | contractCall | message | ownAccount | splTransfer | transfer | typedData
  | other (name : String)
  deriving DecidableEq

inductive Asset
  | native
  | token (name : String)
  deriving DecidableEq

/-- A function that the decoder reads, so that its calls may have other transfers inside them. -/
structure BuiltIn where
  chain : Chain
  contract : Address
  selector : Selector

/-- The constants that the Rust code gets from chain families. The theorems hold for any values. -/
structure Chains where
  /-- The chains that have token accounts, wrapped coins and stake merges. -/
  solanaChains : List Chain
  solanaAddresses : List Address
  /-- The addresses that may be associated token accounts. -/
  derivedAddresses : List Address
  wrappedAssets : List Asset
  paymentKinds : List Kind
  builtIns : List BuiltIn
  /-- The chains on which a former deposit address is a change address. -/
  bitcoinChains : List Chain := []

/-- A key of a rule's match. An absent key matches everything. -/
abbrev Filter (α : Type) := Option (List α)

def Filter.has {α} [DecidableEq α] (filter : Filter α) (value : α) : Bool :=
  filter.all (value ∈ ·)

inductive Destinations
  | any
  | allowlist
  | addresses (named : List Address)
  deriving DecidableEq

inductive Scope
  | tx | wallet | destination | asset
  deriving DecidableEq

structure Limit where
  scope : Scope
  windowMs : Option Nat := none
  asset : Option Asset := none
  max : Option Nat := none
  count : Option Nat := none

/-- The step by which a rolling window advances. -/
def bucketMs (windowMs : Nat) : Nat := max 1 ((windowMs + 59) / 60)

structure Requirement where
  group : Name
  min : Nat

structure Rule where
  id : Name
  isDeny : Bool := false
  wallets : Filter Name := none
  initiators : Filter Name := none
  kinds : Filter Kind := none
  assets : Filter Asset := none
  contracts : Filter Address := none
  selectors : Filter Selector := none
  amountOver : Option Nat := none
  to : Destinations := .any
  limits : List Limit := []
  require : List Requirement := []
  delayMs : Nat := 0
  expiresMs : Option Nat := none
  /-- Whether it needs strict acknowledgements. Only the classifier reads this. -/
  isStrict : Bool := false

/-- A person or a machine. -/
structure Principal where
  id : Name
  isPerson : Bool := true
  groups : List Name := []
  mayCountAsHuman : Bool := false
  /-- Whether the person has a passkey that may initiate transfers. -/
  hasPasskey : Bool := false

structure Wallet where
  id : Name
  chain : Chain
  kinds : List Kind
  maxFee : Nat
  hasChildren : Bool := false
  hasRelayer : Bool := false
  /-- The bound on Bitcoin change. Only the classifier reads it: requests have no outputs here. -/
  maxChangeIndex : Option Nat := none

structure AddressEntry where
  label : String
  chain : Chain
  to : Address
  assets : List Asset
  usableAfterMs : Nat := 0

structure Policy where
  schema : Nat
  /-- Whether only builds that decode nested calls can read it. -/
  hasDecodingSyntax : Bool
  principals : List Principal
  wallets : List Wallet
  allowlist : List AddressEntry
  rules : List Rule

namespace Policy

def allowRules (policy : Policy) : List Rule := policy.rules.filter (!·.isDeny)

def denyRules (policy : Policy) : List Rule := policy.rules.filter (·.isDeny)

def wallet? (policy : Policy) (id : Name) : Option Wallet := policy.wallets.find? (·.id = id)

/-- Returns those whose approval counts in a group. -/
def members (policy : Policy) (group : Name) : List Name :=
  let listed := policy.principals.filter (group ∈ ·.groups)
  (listed.filter fun it => it.isPerson || it.mayCountAsHuman || listed.all (!·.isPerson)).map (·.id)

end Policy

/-- An operation that no wildcard allows (`evaluate/explicit.rs`). -/
inductive ExplicitOperation
  | passkeyTransfer | stakeMerge

def Rule.isExplicit (rule : Rule) (chains : Chains) : ExplicitOperation → Bool
  | .passkeyTransfer => rule.initiators.isSome
  | .stakeMerge =>
    match rule.to with
    | .any => false
    | .addresses _ => true
    | .allowlist => rule.kinds.any (·.all (· ∉ chains.paymentKinds))

/-- Returns whether a rule's kinds and assets include plain payments of the native coin. -/
def Rule.coversCoins (rule : Rule) : Bool :=
  rule.contracts.isNone && rule.kinds.has .transfer && rule.assets.has .native
