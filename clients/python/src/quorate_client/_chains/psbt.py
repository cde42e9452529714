"""The transaction in a PSBT (BIP 174, BIP 370, BIP 371), and what its inputs spend.

embit's own reader turns a sequence of 0 into the maximum and ignores the lock times that inputs require, so it would
build a different transaction than the nodes do.
"""

from dataclasses import dataclass
from enum import IntEnum

from embit import compact
from embit.psbt import DerivationPath
from embit.script import Script
from embit.transaction import Transaction, TransactionInput, TransactionOutput

from .._codec import Reader
from .._errors import ensure

MAGIC = b"psbt\xff"
FINAL_SEQUENCE = 0xFFFFFFFF


class Global(IntEnum):
    UNSIGNED_TX = 0x00
    TX_VERSION = 0x02
    FALLBACK_LOCKTIME = 0x03
    INPUT_COUNT = 0x04
    OUTPUT_COUNT = 0x05


class In(IntEnum):
    NON_WITNESS_UTXO = 0x00
    WITNESS_UTXO = 0x01
    SIGHASH_TYPE = 0x03
    BIP32_DERIVATION = 0x06
    PREVIOUS_TXID = 0x0E
    OUTPUT_INDEX = 0x0F
    SEQUENCE = 0x10
    REQUIRED_TIME_LOCKTIME = 0x11
    REQUIRED_HEIGHT_LOCKTIME = 0x12
    TAP_BIP32_DERIVATION = 0x16


class Out(IntEnum):
    AMOUNT = 0x03
    SCRIPT = 0x04


@dataclass(frozen=True)
class Input:
    """An input's metadata: the output that it spends, and the derivation paths of its keys."""

    spent: TransactionOutput
    sighash: int
    paths: list[list[int]]


class Fields:
    """One of the maps that a PSBT consists of."""

    def __init__(self, reader: Reader) -> None:
        self._values: dict[bytes, bytes] = {}
        while key := reader.take(compact.read_from(reader)):
            ensure(key not in self._values, "it has a field twice")
            self._values[key] = reader.take(compact.read_from(reader))

    def __contains__(self, kind: IntEnum) -> bool:
        return bytes([kind]) in self._values

    def __getitem__(self, kind: IntEnum) -> bytes:
        ensure(kind in self, f"{kind.name} is missing")
        return self._values[bytes([kind])]

    def number(self, kind: IntEnum, default: int | None = None) -> int:
        return int.from_bytes(self[kind], "little") if default is None or kind in self else default

    def every(self, kind: IntEnum) -> list[bytes]:
        return [value for key, value in self._values.items() if key[0] == kind]


def parse(raw: bytes) -> tuple[Transaction, list[Input]]:
    ensure(raw.startswith(MAGIC), "it is no PSBT in its binary form")
    reader = Reader(raw.removeprefix(MAGIC))
    whole = Fields(reader)
    if Global.UNSIGNED_TX in whole:
        tx = Transaction.parse(whole[Global.UNSIGNED_TX])
        inputs = [Fields(reader) for _ in tx.vin]
    else:
        inputs = [Fields(reader) for _ in range(compact.from_bytes(whole[Global.INPUT_COUNT]))]
        outputs = [Fields(reader) for _ in range(compact.from_bytes(whole[Global.OUTPUT_COUNT]))]
        tx = Transaction(
            version=whole.number(Global.TX_VERSION),
            vin=[_tx_in(said) for said in inputs],
            vout=[TransactionOutput(said.number(Out.AMOUNT), Script(said[Out.SCRIPT])) for said in outputs],
            locktime=_lock_time(whole, inputs),
        )
    ensure(bool(inputs), "it has no inputs")
    return tx, [_input(said, tx_in) for said, tx_in in zip(inputs, tx.vin, strict=True)]


def _tx_in(said: Fields) -> TransactionInput:
    sequence = said.number(In.SEQUENCE, FINAL_SEQUENCE)
    return TransactionInput(said[In.PREVIOUS_TXID][::-1], said.number(In.OUTPUT_INDEX), sequence=sequence)


def _lock_time(whole: Fields, inputs: list[Fields]) -> int:
    """Returns the latest lock time of a kind that all constrained inputs accept, preferring heights to times."""
    kinds = (In.REQUIRED_HEIGHT_LOCKTIME, In.REQUIRED_TIME_LOCKTIME)
    asking = [said for said in inputs if any(kind in said for kind in kinds)]
    for kind in kinds:
        if all(kind in said for said in asking):
            return max((said.number(kind) for said in asking), default=whole.number(Global.FALLBACK_LOCKTIME, 0))
    raise ValueError("one input asks for a lock time by height, another by time")


def _input(said: Fields, tx_in: TransactionInput) -> Input:
    if In.NON_WITNESS_UTXO in said:
        previous = Transaction.parse(said[In.NON_WITNESS_UTXO])
        ensure(previous.txid() == tx_in.txid, "an input has another previous transaction than it names")
        spent = previous.vout[tx_in.vout]
    else:
        spent = TransactionOutput.parse(said[In.WITNESS_UTXO])
    origins = [*said.every(In.BIP32_DERIVATION), *map(_behind_leaves, said.every(In.TAP_BIP32_DERIVATION))]
    paths = [DerivationPath.parse(origin).derivation for origin in origins]
    return Input(spent, said.number(In.SIGHASH_TYPE, 0), paths)


def _behind_leaves(value: bytes) -> bytes:
    """Returns the part of a taproot derivation field after its leaf hashes."""
    reader = Reader(value)
    reader.take(32 * compact.read_from(reader))
    return reader.read()
