"""An exchange's deposits, sweeps and withdrawals. README.md explains how to run it."""

import secrets
import sqlite3
import sys
import time
import tomllib
from pathlib import Path

from quorate_client import LocalKey, Pins, RetryError, SyncClient, TransferOrder
from web3 import Web3

file = sys.argv[1] if len(sys.argv) == 2 else sys.exit("usage: exchange.py CONNECTION_FILE")
demo = tomllib.loads(Path(file).read_text())
key = LocalKey(Path(demo["initiator_key"]).read_text())
# `quorate wallet pins` wrote this file. With it, the coordinator cannot forge an address, a deposit or a refund.
pins = Pins.load(demo["pins"])
client = SyncClient(demo["http"], initiator=demo["initiator"], key=key, pins=pins)
hot, deposits = client.wallet(demo["ethereum_wallet"]), demo["deposit_wallet"]

chain = Web3(Web3.HTTPProvider(demo["rpc_url"]))
account, amount = {"name": "account", "type": "address"}, {"name": "amount", "type": "uint256"}
abi = [
    {"type": "function", "name": "mint", "inputs": [account, amount], "outputs": []},
    {"type": "function", "name": "balanceOf", "inputs": [account], "outputs": [amount]},
]
usdc = chain.eth.contract(demo["token"], abi=abi).functions

# Each customer's number selects a deposit address.
customers = {client.wallet(f"{deposits}/{number}").address: number for number in (101, 102, 103)}
db = sqlite3.connect(f"exchange-{demo['cluster_id']}.db")
db.execute("CREATE TABLE IF NOT EXISTS credits (id TEXT PRIMARY KEY, customer INT, asset TEXT, amount TEXT, row TEXT)")
db.execute("CREATE TABLE IF NOT EXISTS books AS SELECT NULL AS cursor")


def credit_deposits() -> int:
    """Credits each new deposit once, and returns their number. A real exchange calls it every few seconds."""
    credited = 0
    [cursor] = db.execute("SELECT cursor FROM books").fetchone()
    try:
        for batch in client.read_books(pins.watcher_keys, cursor, accept_own_payments=True):
            # One transaction stores the credits and the cursor. A row can come again, so its id is the primary key.
            with db:
                for row in batch.rows:
                    # A real exchange also holds the deposit for review if `row.marks` has `block_list`.
                    if row.creditable and row.address in customers:
                        credit = (row.id, customers[row.address], row.asset, str(row.amount), row.model_dump_json())
                        if db.execute("INSERT OR IGNORE INTO credits VALUES (?, ?, ?, ?, ?)", credit).rowcount:
                            print(f"credited {row.amount} of {row.asset} to customer {customers[row.address]}")
                            credited += 1
                db.execute("UPDATE books SET cursor = ?", [batch.cursor])
    except RetryError as error:
        print(f"deposits are delayed: {error}", file=sys.stderr)
    return credited


def settle(orders: list[TransferOrder]) -> None:
    """Sends the transfers, and waits until each is paid. After a crash, call it again with the same orders."""
    for transfer in [client.transfers.send(order) for order in orders]:
        paid = client.transfers.wait(transfer.id)
        # Any other state needs attention. Refund only after `void` or `failed`, never after `unknown`.
        if paid.state != "final":
            sys.exit(f"{paid.idempotency_key} is {paid.state}: {paid.detail}")
        print(f"{paid.idempotency_key}: {paid.amount_text} to {paid.recipient} in {paid.transaction_hash}")


# Catch up with the deposits that arrived while this program was not running.
credit_deposits()

# Customers deposit 40 USDC each. The test token lets anyone mint.
sweeps = []
for address, number in customers.items():
    deposit = usdc.mint(address, 40_000_000).transact({"from": chain.eth.accounts[0]})
    # The key names the deposit, so it is swept once. The relayer sends the address its gas.
    sweep_key = f"sweep-{number}-{deposit.to_0x_hex()}"
    sweeps.append(TransferOrder(f"{deposits}/{number}", "40 USDC", hot.address, idempotency_key=sweep_key))
# One also deposits 1 ETH through a contract, whose whole code is PUSH20 address, SELFDESTRUCT.
code = bytes.fromhex(f"73{next(iter(customers))[2:]}ff")
chain.eth.send_transaction({"from": chain.eth.accounts[0], "data": code, "value": Web3.to_wei(1, "ether")})

pending, deadline = 4, time.monotonic() + 120
while pending := pending - credit_deposits():
    assert time.monotonic() < deadline, "the deposits are not in the books; read the watcher's log"
    time.sleep(0.5)
settle(sweeps)
assert all(usdc.balanceOf(address).call() == 0 for address in customers)

# A withdrawal to a customer's address is credited from the books like any deposit. Never credit it by hand.
# The key is the withdrawal's ID in your database. Sending each order twice pays it once.
withdrawals = [
    TransferOrder(hot.id, "25 USDC", demo["ethereum_to"], idempotency_key=f"withdrawal-{secrets.token_hex(8)}")
    for _ in range(3)
]
before = usdc.balanceOf(demo["ethereum_to"]).call()
settle(withdrawals + withdrawals)
assert usdc.balanceOf(demo["ethereum_to"]).call() - before == 75_000_000
