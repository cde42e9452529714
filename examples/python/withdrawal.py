import asyncio
import secrets
import sys
import tomllib
from pathlib import Path

from quorate_client import Client, LocalKey, Order
from solders.hash import Hash
from solders.message import Message
from solders.pubkey import Pubkey
from solders.system_program import transfer

demo = tomllib.loads(Path(sys.argv[1] if sys.argv[1:] else "quorate-demo.toml").read_text())
key = LocalKey(Path(demo["initiator_key"]).read_text())


async def withdraw(payout: str, to: Pubkey, lamports: int) -> bytes:
    # A real backend adds `pins={wallet: address}`, and asks its Solana node for the blockhash.
    async with Client(demo["http"], cluster_id=demo["cluster_id"], initiator=demo["initiator"], key=key) as client:
        wallet = await client.wallet(demo["solana_wallet"])
        payer = Pubkey(wallet.public_key)
        payment = transfer({"from_pubkey": payer, "to_pubkey": to, "lamports": lamports})
        message = Message.new_with_blockhash([payment], payer, Hash(secrets.token_bytes(32)))
        # Name the payment by its id in your books, and store the order: the same order is never paid twice.
        released = await client.sign(Order(wallet.id, bytes(message), idempotency_key=payout, note="Invoice 7"))
        return released.signed_tx


signed = asyncio.run(withdraw(f"payout-{secrets.token_hex(8)}", Pubkey.from_string(demo["solana_to"]), 1_000_000))
print("transaction ", signed.hex())
