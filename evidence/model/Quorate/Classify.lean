import Quorate.Selection

/-!
Classifies a policy change (`classify.rs`, `classify/*.rs`).

Each function returns true where its Rust counterpart finds no loosening. The Rust code first tries
the rule with the same id; that changes no result and is left out.
-/

namespace Quorate

/-- Returns whether the new window never starts later than the old one. -/
def isWindowKept (new old : Nat) : Bool := new = old || old + bucketMs old ≤ new

/-- Returns whether the new limit counts at least the outflow that the old one counts. -/
def Limit.spans (new old : Limit) : Bool :=
  new.scope = old.scope && new.asset = old.asset &&
    match new.windowMs, old.windowMs with
    | none, none => true
    | some new, some old => isWindowKept new old
    | _, _ => false

def Limit.isImpliedBy (old : Limit) (limits : List Limit) : Bool :=
  old.max.all (fun max => limits.any fun new => new.spans old && new.max.any (· ≤ max)) &&
    old.count.all fun count => limits.any fun new => new.spans old && new.count.any (· ≤ count)

def Quorum.implies (new old : Quorum) : Bool := new.group = old.group && old.min ≤ new.min

def Requirement.implies (new old : Requirement) : Bool :=
  new.toQuorum.implies old.toQuorum && new.alternative.all fun it => old.alternative.any it.implies

/-- Returns whether some rules of a policy together impose every condition of an old rule
(`missing_conditions`), and name each of its groups that has a machine. -/
def Policy.imposes (policy : Policy) (rules : List Rule) (old : Rule) : Bool :=
  old.limits.all (·.isImpliedBy (rules.flatMap (·.limits))) &&
  old.require.all (fun one => rules.any fun new =>
    old.approvalDelayMs ≤ new.approvalDelayMs && new.require.any (·.implies one)) &&
  old.groups.all (fun group =>
    policy.principals.all (fun it => it.isPerson || group ∉ it.groups) ||
      rules.any (group ∈ ·.groups)) &&
  (old.delayMs = 0 || rules.any (old.delayMs ≤ ·.delayMs)) &&
  old.expiresMs.all (fun expires => rules.any (·.expiresMs.any (· ≤ expires))) &&
  old.hours.all (fun hours => rules.any (·.hours.any (·.isWithin hours))) &&
  (!old.isStrict || policy.hasStrictTransfers || rules.any (·.isStrict))

def isBoundKept (new old : Option Nat) : Bool := old.all fun old => new.any (· ≤ old)

/-- Two versions of a policy. -/
structure Change where
  chains : Chains
  old : Policy
  new : Policy

/-- The features of evaluation that a comparison of rules takes into account. -/
structure Mode where
  nesting : Nesting
  semantics : Semantics

namespace Change

variable (c : Change) (mode : Mode)

/-- Returns the old rules, and the `above` of each old budget. -/
def oldRules : List Rule := c.old.rules ++ c.old.budgets.filterMap (·.above)

def requiredGroups : List Name := c.oldRules.flatMap (·.groups)

/-- Returns whether transfers that were all strict still are. -/
def keepsStrictTransfers : Bool := !(c.old.hasStrictTransfers && c.new.acceptsMajority)

/-- Returns whether the schema stays, or changes only among those that read a text alike. -/
def keepsSchema : Bool := c.old.schema = c.new.schema || max c.old.schema c.new.schema < 4

def addsNoPrincipal : Bool :=
  c.new.principals.all fun new => c.old.principals.any fun old =>
    old.id = new.id && old.isPerson = new.isPerson && old.mayCountAsHuman = new.mayCountAsHuman &&
      (old.hasPasskey || !new.hasPasskey || c.new.wallets.all (!·.hasRelayer))

def keepsRejecters : Bool :=
  c.old.principals.all fun old =>
    if old.isPerson then c.new.principals.any fun new => new.id = old.id && new.isPerson
    else (old.groups.filter (· ∈ c.requiredGroups)).all fun group =>
      c.new.principals.any fun new => new.id = old.id && group ∈ new.groups

def addsNoMember : Bool :=
  c.requiredGroups.all fun group => (c.new.members group).all (· ∈ c.old.members group)

def narrowsWallets : Bool :=
  c.new.wallets.all fun new => (c.old.wallet? new.id).any fun old =>
    old.chain = new.chain && new.kinds.all (· ∈ old.kinds) && new.maxFee ≤ old.maxFee &&
      (old.hasChildren || !new.hasChildren) && (old.hasRelayer || !new.hasRelayer)

/-- Returns whether no wallet's `max_change_index` rises or is removed. -/
def keepsChangeBounds : Bool :=
  c.new.wallets.all fun new => (c.old.wallet? new.id).all fun old =>
    old.maxChangeIndex.all fun bound => new.maxChangeIndex.any (· ≤ bound)

def addsNoVault : Bool :=
  c.new.wallets.all fun new => new.vaults.all fun vault =>
    (c.old.wallet? new.id).any (vault ∈ ·.vaults)

/-- Returns whether no wallet with change loses a vault that one of its allow rules still names. That
rule would no longer confine the change (`unconfined_change`). -/
def keepsChangeConfined : Bool :=
  c.new.wallets.all fun new => new.maxChangeIndex.isNone ||
    (c.old.wallet? new.id).all fun old => old.vaults.all fun vault =>
      vault ∈ new.vaults || c.new.allowRules.all fun rule =>
        match rule.to with
        | .addresses named => !rule.wallets.has new.id || vault ∉ named
        | _ => true

def narrowsAllowlist : Bool :=
  c.new.allowlist.all fun new => c.old.allowlist.any fun old =>
    old.chain = new.chain && old.label = new.label && old.to = new.to &&
      new.assets.all (· ∈ old.assets) && old.usableAfterMs ≤ new.usableAfterMs

/-- Returns whether no address leaves the allow-list or becomes usable later (`Losses`). -/
def keepsAllowlist : Bool :=
  c.old.allowlist.all fun old => old.assets.all fun asset => c.new.allowlist.any fun new =>
    new.chain = old.chain && new.to = old.to && asset ∈ new.assets &&
      new.usableAfterMs ≤ old.usableAfterMs

/-- Returns whether an old rule allows whatever a new one does. -/
def wasAllowed (new : Rule) : Bool :=
  let containers := c.old.allowRules.filter (·.contains new)
  !containers.isEmpty &&
    (mode.semantics = .legacy || [.passkeyTransfer, .stakeMerge].all fun operation =>
      !(new.isExplicit c.chains operation && new.mayMatch c.chains c.new operation) ||
        containers.any (·.isExplicit c.chains operation))

def mayNest (new old : Rule) : Bool :=
  new.mayEnclose c.chains c.new mode.nesting || old.mayEnclose c.chains c.old mode.nesting

/-- Returns the new rules that may allow a transfer to which an old one applies. -/
def overlapping (old : Rule) : List Rule :=
  c.new.allowRules.filter fun new =>
    new.sharesSenders old && (c.mayNest mode new old || new.sharesTransfers c.chains old)

/-- Returns whether a transfer may still be allowed after it lost the entry that `old` matched. -/
def escapesList (old : Rule) : Bool :=
  old.to = .allowlist && !c.keepsAllowlist &&
    (c.overlapping mode old).any fun new =>
      new.to ≠ .allowlist ||
        (mode.semantics = .current && c.mayNest mode new old && !c.new.imposes [new] old)

/-- Returns whether an old rule's conditions remain wherever it matched (`dropped_conditions`). -/
def keepsConditions (old : Rule) : Bool :=
  let covering := c.new.allowRules.filter fun new =>
    new.contains old && !(c.escapesList mode old && new.to = .allowlist)
  c.new.denyRules.any (·.contains old) || (c.overlapping mode old).isEmpty ||
    c.new.imposes covering old

def mayAllowWrapped (new old : Rule) : Bool :=
  (new.wrappedPayers c.chains c.new mode.semantics).any (old.wallets.has ·.id) &&
    new.initiators.overlaps old.initiators && new.to.overlaps c.chains old.to

/-- Like `keepsConditions`, for wrapped coins (`dropped_for_wrapped`). -/
def keepsWrappedConditions (old : Rule) : Bool :=
  let conditions : Rule := match mode.semantics with
    | .current => old
    | .legacy => { id := old.id, limits := old.limits.filter (·.asset = some .native) }
  mode.nesting = .ignored || !old.coversCoins ||
    c.new.allowRules.all (!c.mayAllowWrapped mode · old) ||
    c.new.imposes (c.new.allowRules.filter (·.contains old)) conditions

/-- Narrows old rules to the senders that remain. -/
def remaining (rules : List Rule) : List Rule := (rules.map (·.narrow c.new)).filter (·.hasSenders)

/-- Compares the rules (`compare_rules`). -/
def narrowsRules : Bool :=
  (c.remaining c.old.denyRules).all (fun old => c.new.denyRules.any (·.contains old)) &&
  c.new.allowRules.all (c.wasAllowed mode) &&
  (c.remaining c.old.allowRules).all fun old =>
    c.keepsConditions mode old && c.keepsWrappedConditions mode old

/-- Returns whether a new budget is at least as strict as an old one (`compare_budgets`). -/
def keepsBudget (old new : Budget) : Bool :=
  new.id = old.id && new.unit = old.unit && new.per = old.per &&
  new.wallets.includes (old.senders.narrow c.new).wallets &&
  new.initiators.includes (old.senders.narrow c.new).initiators &&
  new.senders.followsGroup old.senders &&
  new.exceptTo.all (fun exempt => old.exceptTo.any (·.includes exempt)) &&
  (old.ignoresOtherAssets || !new.ignoresOtherAssets) &&
  isBoundKept new.each old.each && isBoundKept new.max old.max && isBoundKept new.count old.count &&
  old.windowMs.all (fun old => new.windowMs.any (isWindowKept · old)) &&
  new.above.all fun above => old.above.any (c.new.imposes [above])

def keepsBudgets : Bool :=
  c.old.budgets.all fun old =>
    !(old.senders.narrow c.new).hasSenders || c.new.budgets.any (c.keepsBudget old)

/-- Returns whether no price is new or lower, and no symbol or decimals change. -/
def keepsWorths : Bool :=
  c.new.denominations = c.old.denominations &&
    c.new.prices.all fun new => (c.old.price? new.symbol).any fun old =>
      old.currency = new.currency && old.ceiling ≤ new.ceiling

def hasDecodingSyntax : Bool := c.old.hasDecodingSyntax || c.new.hasDecodingSyntax

/-- The mode of the oldest build that reads both versions. -/
def stableMode : Mode where
  nesting := if c.hasDecodingSyntax then .any else .ignored
  semantics := if 3 ≤ max c.old.schema c.new.schema then .current else .legacy

/-- The mode in which a newly submitted version is checked. -/
def submissionMode : Mode where
  nesting := if c.hasDecodingSyntax then .any else .builtIn
  semantics := .current

/-- Returns whether `classify` answers `Tighten`. -/
def isClassifiedTightening : Bool :=
  c.addsNoPrincipal && c.keepsRejecters && c.addsNoMember && c.narrowsWallets &&
    c.narrowsAllowlist && c.narrowsRules c.stableMode && c.keepsChangeBounds &&
    c.keepsBudgets && c.keepsWorths && c.keepsSchema && c.keepsStrictTransfers && c.addsNoVault &&
    c.keepsChangeConfined

/-- Returns whether every Bitcoin wallet keeps its deposit addresses, whose gains limits count. -/
def keepsCountedAddresses : Bool :=
  c.new.wallets.all fun new =>
    new.chain ∉ c.chains.bitcoinChains || new.hasChildren ||
      !(c.old.wallet? new.id).any (·.hasChildren)

/-- Returns whether `check_tightening` fails. From schema 3, the two modes are equal. -/
def isRefused : Bool :=
  c.isClassifiedTightening && !(c.narrowsRules c.submissionMode && c.keepsCountedAddresses)

/-- Returns whether a newly submitted version is accepted as a tightening. -/
def isTightening : Bool := c.isClassifiedTightening && !c.isRefused

end Change
