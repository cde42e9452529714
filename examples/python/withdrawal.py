import asyncio
import secrets
import sys
import tomllib
from pathlib import Path

from quorate_client import Client, LocalKey, Order, Pins
from solders.hash import Hash
from solders.message import Message
from solders.pubkey import Pubkey
from solders.system_program import transfer

file, invoice = sys.argv[1:] if len(sys.argv) == 3 else sys.exit("usage: withdrawal.py CONNECTION_FILE INVOICE_ID")
demo = tomllib.loads(Path(file).read_text())
key = LocalKey(Path(demo["initiator_key"]).read_text())


async def withdraw(invoice: str, to: Pubkey, lamports: int) -> bytes:
    # A real backend asks its Solana node for the blockhash.
    async with Client(demo["http"], initiator=demo["initiator"], key=key, pins=Pins.load(demo["pins"])) as client:
        wallet = await client.wallet(demo["solana_wallet"])
        payer = Pubkey(wallet.public_key)
        payment = transfer({"from_pubkey": payer, "to_pubkey": to, "lamports": lamports})
        message = Message.new_with_blockhash([payment], payer, Hash(secrets.token_bytes(32)))
        # The key comes from your books, never from the transaction: a second run, with another blockhash, is refused.
        order = Order(wallet.id, bytes(message), idempotency_key=f"invoice-{invoice}", note=f"Invoice {invoice}")
        return (await client.sign(order)).signed_tx


print("transaction ", asyncio.run(withdraw(invoice, Pubkey.from_string(demo["solana_to"]), 1_000_000)).hex())
