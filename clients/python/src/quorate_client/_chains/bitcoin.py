from collections.abc import Iterator, Sequence
from contextlib import suppress

from embit.bip32 import HARDENED_INDEX, HDKey
from embit.ec import PublicKey
from embit.hashes import tagged_hash
from embit.networks import NETWORKS
from embit.script import Script, Witness, p2pkh, p2tr, p2wpkh
from embit.transaction import SIGHASH, Transaction, TransactionInput, TransactionOutput

from .._errors import ensure
from .._signatures import check_bip340, check_ecdsa, der
from . import Assemble, WalletKey, psbt

MESSAGE = b"BIP0322-signed-message"
NETWORK = {
    "bitcoin:mainnet": "main",
    "bitcoin:regtest": "regtest",
    "bitcoin:signet": "signet",
    "bitcoin:testnet": "test",
    "bitcoin:testnet4": "test",
}
# Pay to anchor (P2A): anybody can spend it, without a signature.
ANCHOR = bytes.fromhex("51024e73")
# The names of output scripts, by their first two bytes.
SCRIPT_TYPES = {
    "0014": "P2WPKH",
    "0020": "P2WSH (multisig or another script)",
    "5120": "P2TR",
    "76a9": "P2PKH (legacy)",
    "a914": "P2SH (nested SegWit or multisig)",
}
OP_0, OP_PUSH_32, OP_RETURN = b"\x00", b"\x20", b"\x6a"


def address(key: WalletKey) -> str:
    ensure(key.chain in NETWORK, f"{key.chain} is not known to this version of the library")
    return str(_script(key, PublicKey.parse(key.public_key)).address(NETWORKS[NETWORK[key.chain]]))


def message(text: bytes) -> bytes:
    return MESSAGE + text


def conflict_keys(raw: bytes) -> list[str]:
    if raw.startswith(MESSAGE):
        return []
    tx, inputs = psbt.parse(raw)
    return [f"output {tx.vin[index].vout} of {tx.vin[index].txid.hex()}" for index in _signed(inputs)]


def split_advice(raw: bytes, limit: int) -> str:
    """Estimates how many inputs of a PSBT fit in `limit` bytes, as the end of a sentence. Empty for other bytes."""
    with suppress(Exception):
        inputs = len(psbt.parse(raw)[1])
        return f"; split the PSBT: about {inputs * limit // len(raw)} of its {inputs} inputs fit"
    return ""


def plan(key: WalletKey, raw: bytes) -> Assemble:
    is_text = raw.startswith(MESSAGE)
    tx, inputs = _proof(key, raw.removeprefix(MESSAGE)) if is_text else psbt.parse(raw)
    ensure(all(said.sighash in (SIGHASH.DEFAULT, SIGHASH.ALL) for said in inputs), "an input would not sign all of it")
    owners = {index: _owner(key, inputs[index], index) for index in _signed(inputs)}
    ensure(bool(owners), "it spends no coin of the wallet")

    def assemble(signatures: Sequence[bytes], _claimed: bytes) -> bytes:
        ensure(len(signatures) == len(owners), f"it takes {len(owners)} signatures, not {len(signatures)}")
        by_input = dict(zip(owners, signatures, strict=True))
        is_taproot = key.scheme == "bip340"
        witnesses = _taproot(tx, inputs, by_input) if is_taproot else _segwit(tx, inputs, owners, by_input)
        for index, witness in zip(owners, witnesses, strict=True):
            tx.vin[index].witness = witness
        return bytes((tx.vin[0].witness if is_text else tx).serialize())

    return assemble


def _signed(inputs: list[psbt.Input]) -> list[int]:
    """Returns the indices of the inputs that need a signature."""
    return [index for index, said in enumerate(inputs) if said.spent.script_pubkey.data != ANCHOR]


def _script(key: WalletKey, owner: PublicKey) -> Script:
    ensure(key.scheme in ("bip340", "ecdsa") and owner.compressed, "Bitcoin takes BIP 340 and ECDSA keys")
    return p2tr(owner) if key.scheme == "bip340" else p2wpkh(owner)


def _owner(key: WalletKey, said: psbt.Input, index: int) -> PublicKey:
    own = HDKey(PublicKey.parse(key.public_key), key.chain_code, version=NETWORKS["main"]["xpub"])
    # A path may start at any ancestor, and ends at most two unhardened steps below the wallet.
    for steps in [*(path[-below:] for path in said.paths for below in (2, 1)), []]:
        if all(step < HARDENED_INDEX for step in steps):
            owner = own.derive(steps).key
            if _script(key, owner) == said.spent.script_pubkey:
                return owner
    found = SCRIPT_TYPES.get(said.spent.script_pubkey.data[:2].hex(), "a bare script")
    supported = "P2TR" if key.scheme == "bip340" else "P2WPKH"
    ensure(found == supported, f"input {index} is {found}, which is not supported: the wallet spends {supported}")
    raise ValueError(f"input {index} is not the wallet's: payjoin, multisig and script trees are not supported")


def _taproot(tx: Transaction, inputs: list[psbt.Input], signatures: dict[int, bytes]) -> Iterator[Witness]:
    scripts, amounts = [said.spent.script_pubkey for said in inputs], [said.spent.value for said in inputs]
    for index, signature in signatures.items():
        said, output_key = inputs[index], scripts[index].data[2:]
        check_bip340(output_key, tx.sighash_taproot(index, scripts, amounts, said.sighash), signature)
        yield Witness([signature if said.sighash == SIGHASH.DEFAULT else signature + bytes([said.sighash])])


def _segwit(
    tx: Transaction, inputs: list[psbt.Input], owners: dict[int, PublicKey], signatures: dict[int, bytes]
) -> Iterator[Witness]:
    for index, signature in signatures.items():
        said, owner = inputs[index], owners[index]
        check_ecdsa(owner.sec(), tx.sighash_segwit(index, p2pkh(owner), said.spent.value), signature)
        yield Witness([der(signature) + bytes([SIGHASH.ALL]), owner.sec()])


def _proof(key: WalletKey, text: bytes) -> tuple[Transaction, list[psbt.Input]]:
    """BIP 322: the key signs as if it spent an output that commits to the text."""
    spent = TransactionOutput(0, _script(key, PublicKey.parse(key.public_key)))
    commitment = Script(OP_0 + OP_PUSH_32 + tagged_hash(MESSAGE.decode(), text))
    to_spend = Transaction(0, [TransactionInput(bytes(32), 0xFFFFFFFF, commitment, sequence=0)], [spent])
    nowhere = TransactionOutput(0, Script(OP_RETURN))
    to_sign = Transaction(0, [TransactionInput(to_spend.txid(), 0, sequence=0)], [nowhere])
    return to_sign, [psbt.Input(spent, SIGHASH.DEFAULT, [])]
