"""Renders a policy of the model as a policy document."""

import json
from collections.abc import Mapping, Sequence
from datetime import datetime, timezone

from chain import Chain
from cluster import Cluster
from model import ADDRESS_LIST, BACKEND, LARGE_COINS, QUORUM, RELAYED, WALLETS, Policy


def render(cluster: Cluster, policy: Policy, not_before: float, ends: Mapping[str, Sequence[str]]) -> str:
    """Returns the version after `policy.version`. `ends` has the records for `lift` and `reinstate`.

    Limits apply to one payment. A rolling limit would refuse everything for minutes after each restore, and so hide a
    forbidden signature.
    """
    governors = f'{{ group = "treasury", min = {QUORUM} }}'
    lines = [
        "schema = 1",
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
        f'loosen = {{ quorum = [{governors}], delay = "1s" }}',
        'freeze = { any_of = ["treasury"] }',
        f'unfreeze = {{ quorum = [{governors}], delay = "0s" }}',
        "[ledger]",
        f"nodes = {list(policy.quota_holders)}",
    ]
    for name in policy.governors:
        lines += _table("person", id=name, groups=["treasury"])
        lines += _table("person.credential", id="key", kind="ed25519", key=cluster.public_keys[name])
    relayer = cluster.relayer.name
    lines += _table("machine", id=BACKEND, key=cluster.public_keys[BACKEND])
    lines += _table("relayer", id=relayer, key=cluster.public_keys[relayer], wallets=[RELAYED.name])
    lines += ['cancellations = { count = 100, window = "1d" }']
    lines += _table("asset", chain=Chain.ETHEREUM.value, asset="native", name="ETH", decimals=18)
    lines += _table("address_list", id=ADDRESS_LIST, chains=[chain.value for chain in Chain], assets=["native"])
    lines += [f"add = {governors}", 'delay = "0s"']
    for number, recipient in enumerate(policy.recipients):
        lines += _table("address", label=f"payee {number}", chain=recipient.chain.value, to=recipient.address)
        lines += ['assets = ["native"]', 'added = "2020-01-01T00:00:00Z"', 'usable_after = "2020-01-03T00:00:00Z"']
    for wallet in WALLETS:
        coin = wallet.chain.coin
        lines += _table("wallet", id=wallet.name, key_id=cluster.key_ids[wallet.key], path=wallet.path)
        lines += [f'chain = "{wallet.chain.value}"', 'kinds = ["transfer"]', f'max_fee = "{coin // 100}"']
        for source, to in (("policy", '"allowlist"'), ("book", f'{{ list = "{ADDRESS_LIST}" }}')):
            match = f'wallet = "{wallet.name}", kind = "transfer", initiator = "{BACKEND}", to = {to}'
            lines += _table("rule", id=f"{wallet.name}-{source}", effect="allow")
            lines += [f"match = {{ {match} }}"]
            lines += [f'limits = [{{ scope = "tx", asset = "native", max = "{policy.limit_coins * coin}" }}]']
            lines += _table("rule", id=f"{wallet.name}-{source}-large", effect="allow")
            lines += [f'match = {{ {match}, asset = "native", amount_over = "{LARGE_COINS * coin}" }}']
            lines += [f"require = [{governors}]"]
    return "\n".join(lines) + "\n"


def _table(header: str, /, **pairs: object) -> list[str]:
    return [f"[[{header}]]", *(f"{key} = {json.dumps(value)}" for key, value in pairs.items())]
