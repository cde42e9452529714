import Quorate.Hours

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
  /-- The chains whose wallets have change addresses. -/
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

structure Quorum where
  group : Name
  min : Nat
  deriving DecidableEq

structure Requirement extends Quorum where
  /-- The quorum of its `or` key. -/
  alternative : Option Quorum := none

/-- Returns the quorums of which one must approve. -/
def Requirement.options (it : Requirement) : List Quorum := it.toQuorum :: it.alternative.toList

structure Rule where
  id : Name
  isDeny : Bool := false
  wallets : Filter Name := none
  initiators : Filter Name := none
  /-- The group that `initiators` was written as. Only the classifier reads this. -/
  initiatorGroup : Option Name := none
  kinds : Filter Kind := none
  assets : Filter Asset := none
  contracts : Filter Address := none
  selectors : Filter Selector := none
  amountOver : Option Nat := none
  to : Destinations := .any
  limits : List Limit := []
  require : List Requirement := []
  delayMs : Nat := 0
  isDelayFromApproval : Bool := false
  expiresMs : Option Nat := none
  /-- The parser accepts them from schema 4, and not in a budget's `above`. -/
  hours : Option Hours := none
  /-- Whether it needs strict acknowledgements, below schema 4. Only the classifier reads this. -/
  isStrict : Bool := false

/-- Returns the time for which a party must hold an approval before it counts for the rule. -/
def Rule.approvalDelayMs (rule : Rule) : Nat := if rule.isDelayFromApproval then rule.delayMs else 0

/-- Returns the groups of a rule's requirements and of their alternatives. -/
def Rule.groups (rule : Rule) : List Name := (rule.require.flatMap (·.options)).map (·.group)

inductive BudgetUnit
  | asset (symbol : Name)
  | currency (symbol : Name)
  deriving DecidableEq

def BudgetUnit.symbol : BudgetUnit → Name
  | .asset symbol | .currency symbol => symbol

/-- The parties that each have their own counter of a budget. -/
inductive BudgetSplit
  | initiator | wallet
  deriving DecidableEq

/-- Its amounts are in 10^-18 of its unit. -/
structure Budget where
  id : Name
  wallets : Filter Name := none
  initiators : Filter Name := none
  /-- The group that `initiators` was written as. Only the classifier reads this. -/
  initiatorGroup : Option Name := none
  exceptTo : Option Destinations := none
  per : Option BudgetSplit := none
  unit : Option BudgetUnit := none
  each : Option Nat := none
  max : Option Nat := none
  count : Option Nat := none
  windowMs : Option Nat := none
  ignoresOtherAssets : Bool := false
  /-- The rule whose approvals and delay exempt a request. From schema 4, it may have a delay alone.
  Without one, the budget is a hard cap. -/
  above : Option Rule := none

/-- Returns a rule that matches the wallets and initiators that a budget covers. -/
def Budget.senders (budget : Budget) : Rule :=
  { id := budget.id, wallets := budget.wallets, initiators := budget.initiators,
    initiatorGroup := budget.initiatorGroup }

/-- The symbol and decimals of a coin, or of a token with an `[[asset]]`. -/
structure Denomination where
  chain : Chain
  asset : Asset
  symbol : Name
  decimals : Nat
  deriving DecidableEq

/-- The ceiling price of one whole token, in 10^-18 of a currency. -/
structure Price where
  symbol : Name
  currency : Name
  ceiling : Nat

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
  /-- The addresses of its own cold storage. The parser accepts them from schema 4. -/
  vaults : List Address := []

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
  budgets : List Budget := []
  denominations : List Denomination := []
  prices : List Price := []
  /-- Whether `[ledger]` chooses majority acknowledgements, which needs schema 4. Only the classifier
  reads this. -/
  acceptsMajority : Bool := false

namespace Policy

/-- Returns whether every transfer needs strict acknowledgements. -/
def hasStrictTransfers (policy : Policy) : Bool := 4 ≤ policy.schema && !policy.acceptsMajority

def allowRules (policy : Policy) : List Rule := policy.rules.filter (!·.isDeny)

def denyRules (policy : Policy) : List Rule := policy.rules.filter (·.isDeny)

def wallet? (policy : Policy) (id : Name) : Option Wallet := policy.wallets.find? (·.id = id)

def price? (policy : Policy) (symbol : Name) : Option Price :=
  policy.prices.find? (·.symbol = symbol)

/-- Returns the `above` of each budget that has one and is selected. -/
def aboveWhere (policy : Policy) (isSelected : Budget → Rule → Bool) : List Rule :=
  policy.budgets.filterMap fun budget => budget.above.filter (isSelected budget)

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
