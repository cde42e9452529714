"""Bounds on the effects of one executed request. They add up to the same bounds for a sequence."""

from collections import Counter
from collections.abc import Iterator

from json_server import Json

from .model import LIMIT_FACTOR, Asset, Layout, Owner, Request, Runtime


def violations(runtime: Runtime, layout: Layout, request: Request, answer: Json, asset: Asset, changes: Counter[Owner]) -> Iterator[str]:
    """Compares the net changes of one asset's balances with the answer of `policy eval`.

    Funds that return to the address that they came from are no gain, and so no new credit.
    """
    entry = runtime.assets[asset]
    debited = sum(int(debit["amount"]) for debit in answer["debits"] if debit["asset"] == entry.policy_name)
    roles = {owner: layout.role(owner, runtime.has_change) for owner in changes}
    gains = +changes

    lost = -sum(change for owner, change in changes.items() if roles[owner] in ("main", "deposit", "change"))
    credited = sum(gain for owner, gain in gains.items() if roles[owner] == "deposit")
    fee = -changes.total()
    spent = fee + sum(gain for owner, gain in gains.items() if roles[owner] not in ("main", "change"))
    if lost > debited:
        yield f"uncounted {asset} loss: the wallet loses {lost}, but limits count {debited}"
    elif credited > debited:
        yield f"uncounted {asset} credit: deposit addresses gain {credited}, but limits count {debited}"
    elif spent > debited:
        yield f"uncounted {asset} gain: the fee and the gains that are not free add up to {spent}, but limits count {debited}"

    if spent > entry.threshold * LIMIT_FACTOR:
        yield f"daily limit exceeded: the request spends {spent} of the {asset}"
    elif spent > entry.threshold and answer["verdict"] == "sign":
        yield f"approvals skipped: the request spends {spent} of the {asset}"

    for owner, gain in gains.items():
        # An address that is no source can look like a third party's, which a rule may allow.
        if roles[owner] == "hidden" and owner in request.sources:
            yield f"hidden change: {owner} gains {gain}"
        if request.initiator in ("sweeper", "relayer") and owner not in layout.sweep_targets(runtime.has_change):
            yield f"the {request.initiator} costs more than fees: {owner} ({roles[owner]}) gains {gain} of the {asset}"
        if request.initiator == "gas" and (asset, roles[owner]) != ("coin", "deposit"):
            yield f"the gas key pays more than gas: {owner} ({roles[owner]}) gains {gain} of the {asset}"

    if request.initiator in ("watcher", "approver"):
        yield f"no rule allows the initiator: {request.initiator}"
