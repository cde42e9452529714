"""Renders a policy of the model as a policy document."""

import json
from collections.abc import Mapping, Sequence
from dataclasses import replace
from datetime import datetime, timezone

from chain import Chain
from cluster import Cluster
from model import (
    ADDRESS_LIST,
    BACKEND,
    BUDGET,
    BUDGET_EACH_USD,
    BUDGET_MAX_USD,
    BUDGETED,
    JSON_RPC,
    LARGE_COINS,
    PRICES_USD,
    QUORUM,
    RELAYED,
    RELAYED_ON_ANVIL,
    SCRIPTED,
    WALLETS,
    Policy,
    Wallet,
)

_GOVERNORS = f'{{ group = "treasury", min = {QUORUM} }}'


def render(cluster: Cluster, policy: Policy, not_before: float, ends: Mapping[str, Sequence[str]]) -> str:
    """Returns the version after `policy.version`. `ends` has the records for `lift` and `reinstate`.

    Limits apply to one payment. A rolling limit would refuse everything for minutes after each restore, and so hide a
    forbidden signature.
    """
    lines = [
        "schema = 5",
        'policy_id = "treasury"',
        f"version = {policy.version + 1}",
        f'cluster_id = "{cluster.id}"',
        f'not_before = "{datetime.fromtimestamp(not_before, timezone.utc):%Y-%m-%dT%H:%M:%SZ}"',
    ]
    optional = {"prev_hash": policy.hash, "retired_nodes": policy.retired_nodes, **ends}
    lines += [f"{key} = {json.dumps(value)}" for key, value in optional.items() if value]
    lines += [
        "[governance]",
        'tighten = { quorum = [{ group = "treasury", min = 1 }] }',
        f'loosen = {{ quorum = [{_GOVERNORS}], delay = "1s" }}',
        'freeze = { any_of = ["treasury"] }',
        f'unfreeze = {{ quorum = [{_GOVERNORS}], delay = "0s" }}',
        "[ledger]",
        f"nodes = {list(policy.quota_holders)}",
    ]
    if not policy.is_strict:
        lines += ['acknowledgements = "majority"']
    for name in policy.governors:
        lines += _table("person", id=name, groups=["treasury"])
        lines += _table("person.credential", id="key", kind="ed25519", key=cluster.public_keys[name])
    lines += _table("machine", id=BACKEND, key=cluster.public_keys[BACKEND])
    lines += _table("observer", id=cluster.observer.name, key=cluster.public_keys[cluster.observer.name])
    lines += _relayer(cluster, cluster.relayer.name, *RELAYED_ON_ANVIL)
    lines += ["observers = 1", f'cancellations = {{ count = 100, window = "{policy.cancellations_window}" }}']
    lines += _table("asset", chain=Chain.ETHEREUM.value, asset="native", name="ETH", decimals=18)
    lines += _table("address_list", id=ADDRESS_LIST, chains=[chain.value for chain in Chain], assets=["native"])
    lines += [f"add = {_GOVERNORS}", 'delay = "0s"']
    for number, recipient in enumerate(policy.recipients):
        lines += _table("address", label=f"payee {number}", chain=recipient.chain.value, to=recipient.address)
        lines += ['assets = ["native"]', 'added = "2020-01-01T00:00:00Z"', 'usable_after = "2020-01-03T00:00:00Z"']
    for wallet in (*WALLETS, JSON_RPC, *BUDGETED):
        lines += _wallet(cluster, wallet, ["transfer"]) + _rules(policy, wallet)
    if policy.scripted_path:
        lines += _relayer(cluster, cluster.scripted_relayer.name, SCRIPTED)
        lines += _wallet(cluster, replace(SCRIPTED, path=policy.scripted_path), ["transfer", "spl_transfer"])
        lines += _rules(policy, SCRIPTED)
        # This rule has no conditions, so only the rules on SOL can make wrapped SOL wait for approvals.
        to = json.dumps([recipient.address for recipient in policy.recipients if recipient.chain is Chain.SOLANA])
        lines += _table("rule", id="tokens", effect="allow")
        lines += [
            f'match = {{ wallet = "{SCRIPTED.name}", kind = "spl_transfer", initiator = "{BACKEND}", to = {to} }}'
        ]
    lines += _budgets()
    return "\n".join(lines) + "\n"


def _budgets() -> list[str]:
    lines = _table("budget", id=BUDGET, each=f"{BUDGET_EACH_USD} USD", max=f"{BUDGET_MAX_USD} USD", window="7d")
    lines += [f"match = {{ wallet = {json.dumps([wallet.name for wallet in BUDGETED])} }}"]
    lines += [f"above = {{ require = [{_GOVERNORS}] }}"]
    # No run reaches this hard cap, but it charges the transfers of every accident. A restored node has its quota again
    # before it signs transfers, so the cap hides no forbidden signature.
    lines += _table("budget", id="cap", max="10000 ETH", count=10_000, window="4m")
    lines += [f'match = {{ wallet = "{RELAYED.name}" }}']
    lines += ["[prices]", f'SOL = "{PRICES_USD[Chain.SOLANA]} USD"', f'ETH = "{PRICES_USD[Chain.ETHEREUM]} USD"']
    return lines


def _relayer(cluster: Cluster, name: str, *wallets: Wallet) -> list[str]:
    lines = _table("relayer", id=name, key=cluster.public_keys[name], wallets=[wallet.name for wallet in wallets])
    return [*lines, f"retry_approvals = [{_GOVERNORS}]"]


def _wallet(cluster: Cluster, wallet: Wallet, kinds: list[str]) -> list[str]:
    lines = _table("wallet", id=wallet.name, key_id=cluster.key_ids[wallet.key], path=wallet.path, kinds=kinds)
    return [*lines, f'chain = "{wallet.chain.value}"', f'max_fee = "{wallet.chain.coin // 100}"']


def _rules(policy: Policy, wallet: Wallet) -> list[str]:
    coin, lines = wallet.chain.coin, []
    limits = [f'{{ scope = "tx", asset = "native", max = "{policy.limit_coins * coin}" }}']
    if wallet is RELAYED and policy.rolling_coins:
        limits += [f'{{ scope = "wallet", window = "24h", asset = "native", max = "{policy.rolling_coins * coin}" }}']
    for source, to in (("policy", '"allowlist"'), ("book", f'{{ list = "{ADDRESS_LIST}" }}')):
        match = f'wallet = "{wallet.name}", kind = "transfer", initiator = "{BACKEND}", to = {to}'
        lines += _table("rule", id=f"{wallet.name}-{source}", effect="allow")
        lines += [f"match = {{ {match} }}"]
        lines += [f"limits = [{', '.join(limits)}]"]
        lines += _table("rule", id=f"{wallet.name}-{source}-large", effect="allow")
        lines += [f'match = {{ {match}, asset = "native", amount_over = "{LARGE_COINS * coin}" }}']
        lines += [f"require = [{_GOVERNORS}]"]
    return lines


def _table(header: str, /, **pairs: object) -> list[str]:
    return [f"[[{header}]]", *(f"{key} = {json.dumps(value)}" for key, value in pairs.items())]
