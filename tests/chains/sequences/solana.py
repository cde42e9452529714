"""LiteSVM with a token. No other wallet has Quorate's Ed25519 derivation, so libsodium computes it from the specification."""

import struct
from base64 import urlsafe_b64encode
from hashlib import sha256

from nacl import bindings as sodium
from policy_eval import DAY_MS, Intent, fields, tagged
from solana_world import ASSOCIATED, SOL, TOKEN, TOKEN_RENT, call, token_account, token_state
from solders import system_program as system
from solders.account import Account
from solders.compute_budget import set_compute_unit_limit, set_compute_unit_price
from solders.instruction import AccountMeta, Instruction
from solders.litesvm import LiteSVM
from solders.message import Message
from solders.pubkey import Pubkey
from solders.signature import Signature
from solders.token.state import Mint, TokenAccount, TokenAccountState
from solders.transaction import VersionedTransaction
from solders.transaction_metadata import FailedTransactionMetadata

from .model import Asset, AssetEntry, KeyPath, Owner, Request, UnsignedTransaction

THIRD_PARTY = Pubkey(sodium.crypto_scalarmult_ed25519_base(b"\x71" * 32))
MINT = Pubkey(b"\x72" * 32)
DECIMALS = 6
MARKER_LAMPORTS = 890_880


def core_hash(tag: str, *values: bytes) -> bytes:
    return sha256(sha256(f"TS1/v1/{tag}".encode()).digest() * 2 + fields(*values)).digest()


def derive(key: bytes, chain_code: bytes, path: KeyPath) -> Pubkey:
    for index in path:
        parent = (chain_code, key, index.to_bytes(4))
        tweak = sodium.crypto_core_ed25519_scalar_reduce(core_hash("hd/ed25519", b"\0", *parent) + core_hash("hd/ed25519", b"\1", *parent))
        key = sodium.crypto_core_ed25519_add(key, sodium.crypto_scalarmult_ed25519_base_noclamp(tweak))
        chain_code = core_hash("hd/ed25519/cc", *parent)
    return Pubkey(key)


def attempt_prefix(sender: Pubkey, transfer: Intent, round_id: bytes) -> list[Instruction]:
    seed = f"qrt/{transfer.expires_ms // DAY_MS:04x}{urlsafe_b64encode(round_id[:18]).decode()}"
    data = struct.pack("<I32sQ32sQQ32s", 3, bytes(sender), len(seed), seed.encode(), MARKER_LAMPORTS, 0, bytes(system.ID))
    create_marker = call(system.ID, data, [sender, Pubkey.create_with_seed(sender, seed, system.ID)])
    return [create_marker, set_compute_unit_limit(100_000), set_compute_unit_price(1_000)]


def payment(request: Request, sender: Pubkey, recipient: Pubkey, amount: int) -> list[Instruction]:
    if request.asset == "coin":
        return [system.transfer({"from_pubkey": sender, "to_pubkey": recipient, "lamports": amount})]

    destination = token_account(recipient, MINT)
    create = call(ASSOCIATED, b"\x01", [sender, destination], [recipient, MINT, system.ID, TOKEN])
    unchecked = call(TOKEN, struct.pack("<BQ", 3, amount), [token_account(sender, MINT), destination], signer=sender)
    source, *others = unchecked.accounts
    checked = Instruction(TOKEN, struct.pack("<BQB", 12, amount, DECIMALS), [source, AccountMeta(MINT, False, False), *others])
    return [create, unchecked if request.is_variant else checked]


class SolanaRuntime:
    chain = "solana:localnet"
    has_change = False
    max_payments = 3

    def __init__(self, secret: bytes, chain_code: bytes) -> None:
        self.assets: dict[Asset, AssetEntry] = {
            "coin": AssetEntry("SOL", "native", 9, SOL // 10),
            "token": AssetEntry("TOK", f"spl:{MINT}", DECIMALS, 10**8),
        }
        self.root = sodium.crypto_scalarmult_ed25519_base_noclamp(secret)
        self.chain_code = chain_code
        self.keys: dict[Owner, Pubkey] = {}
        # solders signs only with seeds, which derived keys lack.
        self.svm = LiteSVM().with_sigverify(False).with_transaction_history(0)
        self.svm.set_account(MINT, Account(SOL, bytes(Mint(None, 10**15, DECIMALS, True)), TOKEN))

    def reset(self) -> None:
        for key in self.keys.values():
            for address in (key, token_account(key, MINT)):
                self.svm.set_account(address, Account(0, b"", system.ID))
        self.keys.clear()

    def key(self, owner: Owner) -> Pubkey:
        if owner not in self.keys:
            self.keys[owner] = THIRD_PARTY if owner is None else derive(self.root, self.chain_code, owner)
        return self.keys[owner]

    def address(self, owner: Owner) -> str:
        return str(self.key(owner))

    def balance(self, owner: Owner, asset: Asset) -> int:
        if asset == "coin":
            return self.svm.get_balance(self.key(owner)) or 0
        state = token_state(self.svm.get_account(token_account(self.key(owner), MINT)))
        return state.amount if state else 0

    def fund(self, path: KeyPath, asset: Asset, amount: int) -> None:
        key = self.key(path)
        balance = self.balance(path, asset) + amount
        if asset == "coin":
            self.svm.set_account(key, Account(balance, b"", system.ID))
        else:
            state = TokenAccount(MINT, key, balance, None, TokenAccountState.Initialized, None, 0)
            self.svm.set_account(token_account(key, MINT), Account(TOKEN_RENT, bytes(state), TOKEN))

    def build(self, request: Request, transfer: Intent | None) -> UnsignedTransaction:
        sender = self.key(request.sources[0])
        round_id = tagged("transfer/round", transfer.digest(), b"\0") if transfer else b""
        instructions = attempt_prefix(sender, transfer, round_id) if transfer else []
        for owner, amount in request.payments:
            instructions += payment(request, sender, self.key(owner), amount)

        message = Message.new_with_blockhash(instructions, sender, self.svm.latest_blockhash())
        return UnsignedTransaction(bytes(message), round_id, lambda: self.execute(message))

    def execute(self, message: Message) -> None:
        result = self.svm.send_transaction(VersionedTransaction.populate(message, [Signature.default()]))
        if isinstance(result, FailedTransactionMetadata):
            raise RuntimeError(f"the transaction failed: {result}")
