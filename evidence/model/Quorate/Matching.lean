import Quorate.Request

/-!
Matches one rule against one transfer (`evaluate/{rules,calls,wrapped}.rs`).

A rule that *allows* a transfer also *applies* to it. A rule may apply without allowing: it then
only adds its conditions, or denies.
-/

namespace Quorate

/-- Returns whether a view goes to an address or, for a token, to its token account. -/
def View.pays (v : View) (address : Address) : Bool :=
  v.to = address || (v.asset ≠ .native && v.owner = some address)

/-- Returns the innermost call of a transfer. -/
def Transfer.ownCall (t : Transfer) : Call :=
  t.calls.headD { contract := t.to, selector := t.selector }

def Policy.entriesFor (policy : Policy) (q : Query) (v : View) : List AddressEntry :=
  policy.allowlist.filter fun entry => entry.chain = q.request.chain && v.asset ∈ entry.assets

namespace Rule

variable (rule : Rule) (policy : Policy) (q : Query) (t : Transfer) (v : View)

def matchesSender : Bool :=
  rule.wallets.has q.request.wallet && rule.initiators.has q.request.initiator

def matchesValue : Bool :=
  rule.kinds.has v.kind && rule.assets.has v.asset && rule.amountOver.all (· < q.total v.asset)

def matchesDestination : Bool :=
  match rule.to with
  | .any => true
  | .addresses named => named.any v.pays
  | .allowlist =>
    v.isInternal || (policy.entriesFor q v).any fun entry =>
      v.pays entry.to && entry.usableAfterMs ≤ q.facts.nowMs

/-- Returns whether the rule names another party that a view reaches (`fit_indirectly`). -/
def matchesIndirectly : Bool :=
  match rule.to with
  | .any => false
  | .addresses named =>
    named.any fun it => v.owner = some it || (rule.isDeny && v.sameKey = some it)
  | .allowlist =>
    let entries := policy.entriesFor q v
    entries.all (!v.pays ·.to) &&
      entries.any fun entry => v.owner = some entry.to && entry.usableAfterMs ≤ q.facts.nowMs

def fits : Bool := rule.matchesValue q v && rule.matchesDestination policy q v

def reaches : Bool :=
  rule.matchesValue q v && (rule.matchesDestination policy q v || rule.matchesIndirectly policy q v)

def names (call : Call) : Bool :=
  rule.contracts.any (call.contract ∈ ·) &&
    rule.selectors.all fun all => call.selector.any (· ∈ all)

/-- Returns the calls above a transfer with which the rule is compared. -/
def enclosing : List Call :=
  t.calls.filter fun call =>
    if rule.contracts.isNone then rule.isDeny && !call.isToken
    else (rule.isDeny || !call.isToken) && rule.names call

/-- Returns whether the rule can decide a transfer without regard to the calls above it. -/
def decidesAlone : Bool :=
  if rule.contracts.isNone then
    rule.isDeny ||
      (t.kind ≠ .contractCall && t.kind ≠ .typedData && (t.kind ≠ .message || rule.kinds.isSome))
  else t.kind = .contractCall && rule.names t.ownCall

/-- Returns whether the rule can allow a transfer as part of a call above it. -/
def decidesAsCall : Bool :=
  t.kind ≠ .contractCall && t.kind ≠ .typedData && !(rule.enclosing t).isEmpty

def views : List View :=
  if rule.decidesAlone t || !(rule.enclosing t).isEmpty then
    t.toView :: (rule.enclosing t).map (·.view)
  else []

/-- Returns whether a transfer moves wrapped coins that the rule could match if unwrapped. -/
def matchesAsCoin : Bool :=
  t.asset ∈ q.chains.wrappedAssets && rule.coversCoins &&
    rule.amountOver.all (· < q.total .native) &&
    match rule.to with
    | .addresses named => named.any fun it => t.to = it || t.owner = some it
    | _ => true

/-- Returns whether the rule's conditions, or its denial, apply to a transfer. -/
def applies : Bool :=
  rule.matchesSender q && (rule.matchesAsCoin q t || (rule.views t).any (rule.reaches policy q))

/-- Returns whether the rule matches the sender, explicitly enough for the operation. -/
def isEligible : Bool :=
  rule.matchesSender q && (q.explicitOperation t).all (rule.isExplicit q.chains)

def allowsAsCall : Bool :=
  rule.isEligible q t && rule.decidesAsCall t && (rule.views t).any (rule.fits policy q)

/-- Returns whether an allow rule allows a transfer, provided that all conditions are met. -/
def allows : Bool :=
  (rule.isEligible q t && rule.decidesAlone t && rule.fits policy q t.toView) ||
    rule.allowsAsCall policy q t

/-- Returns whether an allow rule would allow a transfer if no entry had a cool-off. -/
def allowsAfterCoolOff : Bool :=
  rule.isEligible q t && (rule.decidesAlone t || rule.decidesAsCall t) &&
    rule.matchesValue q t.toView && rule.to = .allowlist &&
    (policy.entriesFor q t.toView).any (t.pays ·.to)

end Rule
