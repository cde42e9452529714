"""The accounts of solana_differential.py in LiteSVM, and who controls an account according to its on-chain state."""

import random
import struct
import sys
from collections import Counter
from collections.abc import Mapping, Sequence

from solders import system_program as system
from solders.account import Account
from solders.hash import Hash
from solders.instruction import AccountMeta, Instruction
from solders.keypair import Keypair
from solders.litesvm import LiteSVM
from solders.message import Message
from solders.pubkey import Pubkey
from solders.sysvar import CLOCK, RENT, STAKE_HISTORY
from solders.token.associated import get_associated_token_address
from solders.token.state import Mint, TokenAccount, TokenAccountState
from solders.transaction import VersionedTransaction
from solders.transaction_metadata import FailedTransactionMetadata

SOL = 1_000_000_000
TOKEN_RENT, STAKE_RENT = 2_039_280, 2_282_880
ASSOCIATED = Pubkey.from_string("ATokenGPvbdGVxr1b2hvZbsiqW5xWH25efTNsLJA8knL")
BUDGET = Pubkey.from_string("ComputeBudget111111111111111111111111111111")
STAKE = Pubkey.from_string("Stake11111111111111111111111111111111111111")
STAKE_CONFIG = Pubkey.from_string("StakeConfig11111111111111111111111111111111")
TOKEN = Pubkey.from_string("TokenkegQfeZyiNwAJbNbGKPFXCWuBvf9Ss623VQ5DA")
TOKEN_2022 = Pubkey.from_string("TokenzQdBNbLqP5VEhdkAS6EPFLC1PHnBqCXEpPxuEb")
VOTE = Pubkey.from_string("Vote111111111111111111111111111111111111111")
WRAPPED = Pubkey.from_string("So11111111111111111111111111111111111111112")
MEMOS = [
    Pubkey.from_string("Memo1UhkJRfHyvLMcVucJwxXeuD728EqVDDwQDxFMNo"),
    Pubkey.from_string("MemoSq4gqABAXKb96qnH8TysNcWxMyWCqXgDLGmfcHr"),
    Pubkey.from_string("Memo4c2pN8afCj432Lb7RMVKi9PbQnnW7ewFFaV3oAH"),
]


def call(
    program: Pubkey, data: bytes, writable: Sequence[Pubkey], readonly: Sequence[Pubkey] = (), signer: Pubkey | None = None
) -> Instruction:
    accounts = [AccountMeta(it, False, True) for it in writable] + [AccountMeta(it, False, False) for it in readonly]
    return Instruction(program, data, accounts + ([] if signer is None else [AccountMeta(signer, True, False)]))


def token_account(owner: Pubkey, mint: Pubkey, program: Pubkey = TOKEN) -> Pubkey:
    return get_associated_token_address(owner, mint, program)


def token_state(account: Account | None) -> TokenAccount | None:
    if account is None or account.owner not in (TOKEN, TOKEN_2022) or len(account.data) < 165:
        return None
    # A mint with extensions is as long, and has account type 1 after these bytes.
    return None if account.data[165:166] == b"\x01" else TokenAccount.from_bytes(account.data[:165])


def controller(address: Pubkey, account: Account | None) -> Pubkey:
    """Returns the key that can take the account's funds."""
    if token := token_state(account):
        return token.owner
    if account is not None and account.owner == STAKE and any(account.data[:4]):
        # The state, the rent and the stake authority precede the withdraw authority.
        return Pubkey(account.data[44:76])
    if account is not None and account.owner == system.ID and any(account.data[4:8]):
        # The version and the state precede the authority of a nonce account.
        return Pubkey(account.data[8:40])
    return address


def holdings(accounts: Mapping[Pubkey, Account | None]) -> Counter[tuple[Pubkey, str]]:
    """Sums the balances by controller and asset. Wrapped SOL is part of its account's lamports."""
    sums: Counter[tuple[Pubkey, str]] = Counter()
    for address, account in accounts.items():
        owner, token = controller(address, account), token_state(account)
        sums[owner, "native"] += account.lamports if account else 0
        if token and token.is_native is None:
            sums[owner, f"spl:{token.mint}"] += token.amount
    return sums


class World:
    """A wallet with SOL, tokens, wrapped SOL, a nonce account and stakes, and third parties."""

    def __init__(self, rng: random.Random) -> None:
        self.rng, self.svm = rng, LiteSVM()
        self.keys: dict[Pubkey, Keypair] = {}
        self.wallet = self.new_key()
        me = self.wallet.pubkey()
        self.sponsor, self.mint, self.mint_2022, self.nonce, self.vote = self._addresses(5)
        self.delegated, self.third_party_stake, self.empty_token_account = self._addresses(3)
        self.parties, self.idle = self._addresses(3), self._addresses(2)
        for address in (me, self.sponsor, *self.parties):
            self.svm.airdrop(address, 1_000 * SOL)
        self.svm.add_program(MEMOS[2], self._data(MEMOS[1]))

        for mint, program in ((self.mint, TOKEN), (self.mint_2022, TOKEN_2022), (WRAPPED, TOKEN)):
            self.svm.set_account(mint, Account(SOL, bytes(Mint(None, 1_000 * SOL, 9, True)), program))
            # Only the first third party has token accounts.
            for owner in (me, self.parties[0]):
                self._set_tokens(token_account(owner, mint, program), owner, mint, program, 100 * SOL)
        self._set_tokens(self.empty_token_account, me, self.mint, TOKEN, 0)

        self._send(system.create_nonce_account(me, self.nonce, me, 10 * SOL))
        self.nonce_value = Hash(self._data(self.nonce)[40:72])
        initialize_vote = call(VOTE, bytes(4) + bytes(me) * 3 + b"\x05", [self.vote], [RENT, CLOCK], me)
        self._send([self.create(self.vote, SOL, 3_762, VOTE), initialize_vote])
        for account in (self.delegated, *self.idle):
            self._send(self.create_stake(account, me, 20 * SOL))
        self._send([self.delegate(self.delegated)])
        self._send(self.create_stake(self.third_party_stake, self.parties[0], 20 * SOL))
        # A nonce cannot be used in the block that stored it.
        self.svm.expire_blockhash()

    def new_key(self) -> Keypair:
        key = Keypair.from_seed(self.rng.randbytes(32))
        self.keys[key.pubkey()] = key
        return key

    def _data(self, address: Pubkey) -> bytes:
        account = self.svm.get_account(address)
        if account is None:
            raise LookupError(f"LiteSVM has no account {address}")
        return account.data

    def create(self, account: Pubkey, lamports: int, space: int, owner: Pubkey) -> Instruction:
        me = self.wallet.pubkey()
        return system.create_account({"from_pubkey": me, "to_pubkey": account, "lamports": lamports, "space": space, "owner": owner})

    def create_stake(self, account: Pubkey, withdrawer: Pubkey, lamports: int) -> list[Instruction]:
        """Creates a stake account without a lockup, whose stake authority is the wallet."""
        data = bytes(4) + bytes(self.wallet.pubkey()) + bytes(withdrawer) + bytes(48)
        return [self.create(account, lamports, 200, STAKE), call(STAKE, data, [account], [RENT])]

    def delegate(self, account: Pubkey) -> Instruction:
        readonly = [self.vote, CLOCK, STAKE_HISTORY, STAKE_CONFIG]
        return call(STAKE, struct.pack("<I", 2), [account], readonly, self.wallet.pubkey())

    def open_token_account(self, owner: Pubkey, mint: Pubkey, program: Pubkey) -> Instruction:
        accounts = call(ASSOCIATED, b"", [token_account(owner, mint, program)], [owner, mint, system.ID, program]).accounts
        return Instruction(ASSOCIATED, b"\x01", [AccountMeta(self.wallet.pubkey(), True, True), *accounts])

    def _addresses(self, count: int) -> list[Pubkey]:
        return [self.new_key().pubkey() for _ in range(count)]

    def _set_tokens(self, address: Pubkey, owner: Pubkey, mint: Pubkey, program: Pubkey, amount: int) -> None:
        reserve, lamports = (TOKEN_RENT, TOKEN_RENT + amount) if mint == WRAPPED else (None, TOKEN_RENT)
        state = TokenAccount(mint, owner, amount, None, TokenAccountState.Initialized, reserve, 0)
        self.svm.set_account(address, Account(lamports, bytes(state), program))

    def _send(self, instructions: Sequence[Instruction]) -> None:
        message = Message.new_with_blockhash(instructions, self.wallet.pubkey(), self.svm.latest_blockhash())
        result = self.svm.send_transaction(VersionedTransaction(message, [self.keys[it] for it in message.signer_keys()]))
        if isinstance(result, FailedTransactionMetadata):
            sys.exit(f"failed to set up the accounts: {result}")
