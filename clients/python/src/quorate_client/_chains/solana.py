from collections.abc import Sequence

from embit import base58

from .._codec import Reader
from .._errors import ensure
from .._signatures import check_ed25519, only
from . import Assemble, WalletKey

MESSAGE = b"\xffsolana offchain"
# The longest text that hardware wallets show; longer texts use another format.
SHORT_TEXT = 1_212
VERSION_0 = b"\x80"
VERSION_1 = b"\x81"


def address(key: WalletKey) -> str:
    ensure(key.scheme == "ed25519" and len(key.public_key) == 32, "Solana takes Ed25519 keys")
    return str(base58.encode(key.public_key))


def message(text: bytes) -> bytes:
    short_format = 0 if all(0x20 <= byte <= 0x7E for byte in text) else 1
    return MESSAGE + bytes([0, 2 if len(text) > SHORT_TEXT else short_format]) + len(text).to_bytes(2, "little") + text


def conflict_keys(_raw: bytes, /) -> list[str]:
    # Without the chain, a durable nonce cannot be told from a recent blockhash, which any number of messages can use.
    return []


def plan(key: WalletKey, raw: bytes) -> Assemble:
    return (_text if raw.startswith(MESSAGE) else _transaction)(key.public_key, raw)


def _text(key: bytes, raw: bytes) -> Assemble:
    def assemble(signatures: Sequence[bytes], _claimed: bytes) -> bytes:
        check_ed25519(key, raw, only(signatures))
        return only(signatures)

    return assemble


def _read_message(raw: bytes) -> tuple[list[bytes], int]:
    """Returns the signers of a message and the offset of its blockhash."""
    reader = Reader(raw)
    if raw.startswith((VERSION_0, VERSION_1)):
        reader.take(1)
    required, _readonly_signed, _readonly_unsigned = reader.take(3)
    if raw.startswith(VERSION_1):
        reader.take(4)  # The configuration mask.
        blockhash_at = reader.tell()
        reader.take(32)
        _instructions, count = reader.take(2)
    else:
        [count] = reader.take(1)
        blockhash_at = reader.tell() + 32 * count
    # No format allows 128 accounts, at which the older ones would need a second byte.
    ensure(required <= count < 128, "expected a serialised legacy, version 0 or version 1 message")
    return [reader.take(32) for _ in range(count)][:required], blockhash_at


def _transaction(key: bytes, raw: bytes) -> Assemble:
    signers, blockhash_at = _read_message(raw)
    ensure(key in signers, "the wallet is not among its signers")
    reader = Reader(raw)
    before, blockhash, behind = reader.take(blockhash_at), reader.take(32), reader.read()

    def assemble(signatures: Sequence[bytes], claimed: bytes) -> bytes:
        signature = only(signatures)
        slots = b"".join(signature if signer == key else bytes(64) for signer in signers)
        head, tail = (b"", slots) if raw.startswith(VERSION_1) else (bytes([len(signers)]) + slots, b"")
        signed = raw if any(blockhash) else before + Reader(claimed[len(head + before) :]).take(32) + behind
        check_ed25519(key, signed, signature)
        return head + signed + tail

    return assemble
