"""An exchange's deposits, sweeps and withdrawals. README.md explains how to run it."""

import secrets
import sys
import tomllib
from pathlib import Path

from quorate_client import LocalKey, NodePins, SyncClient, TransferOrder
from web3 import Web3

file = sys.argv[1] if len(sys.argv) == 2 else sys.exit("usage: exchange.py CONNECTION_FILE")
demo = tomllib.loads(Path(file).read_text())
key = LocalKey(Path(demo["initiator_key"]).read_text())
# The quota holders' identity keys, from the cluster file. They must prove every `void` and `failed`.
nodes = NodePins(demo["node_identities"].split())
# A real exchange adds `pins`, so that the coordinator cannot substitute its own deposit addresses.
client = SyncClient(demo["http"], cluster_id=demo["cluster_id"], initiator=demo["initiator"], key=key, node_pins=nodes)
hot, deposits = client.wallet(demo["ethereum_wallet"]), demo["deposit_wallet"]

chain = Web3(Web3.HTTPProvider(demo["rpc_url"]))
account, amount = {"name": "account", "type": "address"}, {"name": "amount", "type": "uint256"}
abi = [
    {"type": "function", "name": "mint", "inputs": [account, amount], "outputs": []},
    {"type": "function", "name": "balanceOf", "inputs": [account], "outputs": [amount]},
]
usdc = chain.eth.contract(demo["token"], abi=abi).functions


def settle(orders: list[TransferOrder]) -> None:
    """Sends the transfers, and waits until each is paid. After a crash, call it again with the same orders."""
    for transfer in [client.transfers.send(order) for order in orders]:
        paid = client.transfers.wait(transfer.id)
        # Any other state needs attention. Refund only after `void` or `failed`, never after `unknown`.
        if paid.state != "final":
            sys.exit(f"{paid.idempotency_key} is {paid.state}: {paid.detail}")
        print(f"{paid.idempotency_key}: {paid.amount_text} to {paid.recipient} in {paid.transaction_hash}")


# Each customer's number selects a deposit address.
first = secrets.randbelow(20_000)
addresses = {number: client.wallet(f"{deposits}/{number}").address for number in range(first, first + 3)}

# Customers deposit 40 USDC each. The test token lets anyone mint.
sweeps = []
for number, address in addresses.items():
    deposit = usdc.mint(address, 40_000_000).transact({"from": chain.eth.accounts[0]})
    chain.eth.wait_for_transaction_receipt(deposit)
    # The key names the deposit, so it is swept once. The relayer sends the address its gas.
    sweep_key = f"sweep-{number}-{deposit.to_0x_hex()}"
    sweeps.append(TransferOrder(f"{deposits}/{number}", "40 USDC", hot.address, idempotency_key=sweep_key))
settle(sweeps)
assert all(usdc.balanceOf(address).call() == 0 for address in addresses.values())

# The key is the withdrawal's ID in your database. Sending each order twice pays it once.
withdrawals = [
    TransferOrder(hot.id, "25 USDC", demo["ethereum_to"], idempotency_key=f"withdrawal-{secrets.token_hex(8)}")
    for _ in range(3)
]
before = usdc.balanceOf(demo["ethereum_to"]).call()
settle(withdrawals + withdrawals)
assert usdc.balanceOf(demo["ethereum_to"]).call() - before == 75_000_000
