"""Spends what `quorate backup recover` wrote, with third-party software only. Run by the tests in tests/end-to-end/leave.rs.

    spend_recovered.py QUORATE CHECK... -- RECOVERY_OPTION...

The current directory has `backups/` of the keys hot, eth-hot and tap. Every check but `script` also needs `addresses.json`: the
addresses at m/0 and m/1/99999 by chain and key, from the cluster.
"""

import base64
import csv
import json
import os
import subprocess
import sys
import tempfile
from collections.abc import Callable
from pathlib import Path

from chain_node import bitcoin_node, rpc
from embit import psbt, script, transaction
from embit.descriptor import Descriptor
from eth_account import Account as EvmAccount
from json_server import Json
from solana_world import SOL, TOKEN, TOKEN_2022, TOKEN_RENT, token_account, token_state
from solders import system_program as system
from solders.account import Account
from solders.keypair import Keypair
from solders.litesvm import LiteSVM
from solders.message import Message, MessageV0, to_bytes_versioned
from solders.pubkey import Pubkey
from solders.signature import Signature
from solders.token.state import Mint, TokenAccount, TokenAccountState
from solders.transaction import VersionedTransaction
from solders.transaction_metadata import FailedTransactionMetadata
from tron_api import TRX, Chain
from tronpy.keys import PrivateKey, to_hex_address

QUORATE = sys.argv[1]
CHECKS, RECOVERY = sys.argv[2 : sys.argv.index("--")], sys.argv[sys.argv.index("--") + 1 :]
SCRIPT = Path(__file__).parents[2] / "docs/reference/recover.py"
NAMES, PATHS = ("main", "99999"), ("m/0", "m/1/99999")


def run(*words: object) -> str:
    return subprocess.run([str(it) for it in words], check=True, stdout=subprocess.PIPE, text=True, timeout=120).stdout.strip()


def new_path() -> Path:
    return Path(tempfile.mkdtemp(dir=".")) / "out"


def recover(key: str, chain: str, *options: object) -> Path:
    out, wallet = new_path(), ["--path", "m/0", "--children", "m/1/99990-99999"]
    run(QUORATE, "backup", "recover", "backups", *RECOVERY, "--key", key, "--chain", chain, *wallet, *options, "--out", out)
    assert all(it.stat().st_mode & 0o077 == 0 for it in (out, *out.iterdir()))
    return out


def addresses(chain: str, key: str) -> list[str]:
    return list(json.loads(Path("addresses.json").read_text())[chain][key])


def open_keystore(out: Path, name: str) -> str:
    return bytes(EvmAccount.decrypt((out / f"{name}.json").read_text(), (out / "passphrase.txt").read_text())).hex()


def sign_with_embit(requests: Json, coins: Json, payee: script.Script) -> str:
    inputs = [transaction.TransactionInput(bytes.fromhex(it["txid"]), it["vout"]) for it in coins]
    amounts = [round(it["amount"] * 10**8) for it in coins]
    unsigned = psbt.PSBT(transaction.Transaction(vin=inputs, vout=[transaction.TransactionOutput(sum(amounts) - 50_000, payee)]))
    for scope, coin, amount in zip(unsigned.inputs, coins, amounts, strict=True):
        scope.witness_utxo = transaction.TransactionOutput(amount, script.Script(bytes.fromhex(coin["scriptPubKey"])))
    for request in requests:
        unsigned.sign_with(Descriptor.from_string(request["desc"]).derive(request.get("range", [0, 0])[1]).keys[0].key.key)
    signed = unsigned.tx
    for tx_input, scope in zip(signed.vin, unsigned.inputs, strict=True):
        items = [it for key, signature in scope.partial_sigs.items() for it in (signature, key.sec())]
        tx_input.witness = scope.final_scriptwitness or script.Witness(items)
    return str(signed.serialize().hex())


def check_bitcoin() -> None:
    """With QUORATE_BITCOIND, the node's wallet spends. litecoind's has no Taproot descriptors, so there embit signs."""
    program = os.environ.get("QUORATE_BITCOIND")
    payee = script.Script(b"\x00\x14" + bytes(range(20)))
    with bitcoin_node() as url:
        for key in ("eth-hot", "tap"):
            out = recover(key, "bitcoin:regtest")
            scripts = [script.address_to_scriptpubkey(it).data.hex() for it in addresses("bitcoin:regtest", key)]
            funded = [f"raw({it})" for it in scripts]
            for descriptor in funded:
                rpc(url, "generatetodescriptor", 1, descriptor)
            rpc(url, "generatetodescriptor", 100, "raw(51)")
            coins, requests = rpc(url, "scantxoutset", "start", funded)["unspents"], json.loads((out / "descriptors.json").read_text())
            assert len(coins) == 2
            if program:
                rpc(url, "createwallet", key, False, True)
                assert all(it["success"] for it in rpc(f"{url}/wallet/{key}", "importdescriptors", requests))
                to = rpc(url, "decodescript", payee.data.hex())["address"]
                assert rpc(f"{url}/wallet/{key}", "sendall", [to], None, "unset", 2)["complete"]
            else:
                rpc(url, "sendrawtransaction", sign_with_embit(requests, coins, payee))
            rpc(url, "generatetodescriptor", 1, "raw(51)")
            assert not rpc(url, "scantxoutset", "start", funded)["unspents"]

            single = Descriptor.from_string(f"{'tr' if key == 'tap' else 'wpkh'}({(out / 'main.wif').read_text().strip()})")
            assert single.script_pubkey().data.hex() == scripts[0]
            multipath = Descriptor.from_string((out / "descriptor.txt").read_text().strip())
            for branch, request in enumerate(requests[2:4]):
                assert multipath.derive(7, branch).script_pubkey() == Descriptor.from_string(request["desc"]).derive(7).script_pubkey()


def check_ethereum() -> None:
    url, out, payee = os.environ["ANVIL_URL"], recover("eth-hot", "ethereum:31337"), "0x" + "77" * 20
    for name, address in zip(NAMES, addresses("ethereum:31337", "eth-hot"), strict=True):
        rpc(url, "anvil_setBalance", address, hex(2 * 10**18))
        keystore = ["--keystore", out / f"{name}.json", "--password-file", out / "passphrase.txt"]
        run(os.environ["QUORATE_CAST"], "send", payee, "--value", "1ether", *keystore, "--rpc-url", url)
        assert rpc(url, "eth_getTransactionCount", address, "latest") == "0x1"
    assert int(rpc(url, "eth_getBalance", payee, "latest"), 16) == 2 * 10**18


def check_tron() -> None:
    chain, out, payee = Chain(), recover("eth-hot", "tron:nile"), PrivateKey.random().public_key.to_base58check_address()
    for name, address in zip(NAMES, addresses("tron:nile", "eth-hot"), strict=True):
        chain.balances[TRX, to_hex_address(address)] = 9_000_000
        chain.send(open_keystore(out, name), TRX, payee, 4_000_000)
        assert chain.balances[TRX, to_hex_address(address)] < 5_000_000
    assert chain.balances[TRX, to_hex_address(payee)] == 8_000_000


def check_solana() -> None:
    svm, payee = LiteSVM(), Keypair().pubkey()
    main, deposit = (Pubkey.from_string(it) for it in addresses("solana:localnet", "hot"))
    listed = csv.DictReader((recover("hot", "solana:localnet") / "addresses.csv").read_text().splitlines())
    dust, second = [Pubkey.from_string(it["address"]) for it in listed][1:3]

    def execute(signed: VersionedTransaction) -> None:
        result = svm.send_transaction(signed)
        assert not isinstance(result, FailedTransactionMetadata), result

    def send(out: Path) -> None:
        # In reverse, because the order must not matter.
        for file in sorted(out.glob("transaction-*.json"), reverse=True):
            execute(VersionedTransaction.from_bytes(base64.b64decode(json.loads(file.read_text())["params"][0])))

    def sweep(rows: list[str], *options: object) -> None:
        text = "\r\n".join(["address,amount,mint,decimals,program", *rows])
        Path("balances.csv").write_text(text, "utf-8-sig")
        options = options or ("--blockhash", svm.latest_blockhash())
        send(recover("hot", "solana:localnet", "--balances", "balances.csv", "--to", payee, *options))

    svm.airdrop(main, 10 * SOL)
    svm.airdrop(payee, SOL)
    # The first cannot pay its own fee; the second just can.
    balances = {dust: 895_879, second: 895_880}
    for address, lamports in balances.items():
        svm.airdrop(address, lamports)
    mints = {Keypair().pubkey(): (TOKEN, "spl-token"), Keypair().pubkey(): (TOKEN_2022, "spl-token-2022")}
    rows, accounts = [f"{address},{lamports}" for address, lamports in balances.items()], []
    for mint, (program, name) in mints.items():
        svm.set_account(mint, Account(SOL, bytes(Mint(None, 1_400, 6, True)), program))
        # The deposit address has tokens, but no SOL for a fee.
        for owner in (main, deposit):
            state = TokenAccount(mint, owner, 700, None, TokenAccountState.Initialized, None, 0, None)
            accounts.append(token_account(owner, mint, program))
            svm.set_account(accounts[-1], Account(TOKEN_RENT, bytes(state), program))
            rows.append(f"{owner},700,{mint},6,{name}")
    sweep(rows)
    sweep([row.replace(",700,", ",0,") for row in rows if row.endswith("spl-token-2022")])
    for mint, (program, _) in mints.items():
        received = token_state(svm.get_account(token_account(payee, mint, program)))
        assert received and received.amount == 1_400

    sponsor, nonce = Keypair(), Keypair()
    svm.airdrop(sponsor.pubkey(), SOL)
    create = system.create_nonce_account(sponsor.pubkey(), nonce.pubkey(), main, SOL // 2)
    execute(VersionedTransaction(Message.new_with_blockhash(create, sponsor.pubkey(), svm.latest_blockhash()), [sponsor, nonce]))
    svm.expire_blockhash()
    svm.airdrop(deposit, 3 * SOL)
    nonce_account = svm.get_account(nonce.pubkey())
    assert nonce_account
    sweep([f"{deposit},{3 * SOL}"], "--nonce-account", nonce.pubkey(), "--blockhash", Pubkey(nonce_account.data[40:72]))

    svm.expire_blockhash()
    withdraw = system.withdraw_nonce_account(
        {"nonce_pubkey": nonce.pubkey(), "authorized_pubkey": main, "to_pubkey": payee, "lamports": SOL // 2}
    )
    message = MessageV0.try_compile(main, [withdraw], [], svm.latest_blockhash())
    Path("message.txt").write_bytes(base64.b64encode(to_bytes_versioned(message)))
    send(recover("hot", "solana:localnet", "--message-file", "message.txt"))

    svm.airdrop(deposit, 2 * SOL)
    sweep([f"{it},{svm.get_balance(it)}" for it in (main, deposit)])
    assert not any(svm.get_balance(it) for it in (main, deposit, dust, second, nonce.pubkey(), *accounts))
    assert (svm.get_balance(payee) or 0) > 16.49 * SOL


def check_script() -> None:
    """The independent script yields the keys of the CLI."""

    def run_script(key: str, *options: object) -> Json:
        out, paths = new_path(), ["--path", "m/0", "--path", "m/1/99990-99999", "--word-list", "english.txt"]
        run(sys.executable, SCRIPT, *sorted(Path("backups").glob(f"{key}-e*"))[-2:], *RECOVERY, *paths, *options, "--out", out)
        assert out.stat().st_mode & 0o077 == 0
        return json.loads(out.read_text())

    secrets, out = run_script("eth-hot")["secrets"], recover("eth-hot", "ethereum:1")
    assert [secrets[it] for it in PATHS] == [open_keystore(out, it) for it in NAMES]
    extended = run_script("tap")
    for chain, name in (("bitcoin:mainnet", "xprv"), ("bitcoin:signet", "tprv")):
        assert (recover("tap", chain) / "descriptor.txt").read_text().startswith(f"tr({extended[name]}/0/")

    listed = list(csv.DictReader((recover("hot", "solana:mainnet") / "addresses.csv").read_text().splitlines()))
    main, deposit = (Pubkey.from_string(listed[it]["address"]) for it in (0, -1))
    message = bytes(Message([system.transfer({"from_pubkey": deposit, "to_pubkey": main, "lamports": 1})], main))
    Path("message.txt").write_bytes(base64.b64encode(message))
    signatures = run_script("hot", "--message-file", "message.txt")["signatures"]
    out = recover("hot", "solana:mainnet", "--message-file", "message.txt")
    ours = {it["signer"]: it["signature"] for it in csv.DictReader((out / "signatures.csv").read_text().splitlines())}
    for signer in (main, deposit):
        assert signatures[str(signer)] == ours[str(signer)]
        assert Signature.from_string(ours[str(signer)]).verify(signer, message)


ALL: dict[str, Callable[[], None]] = {
    "bitcoin": check_bitcoin,
    "ethereum": check_ethereum,
    "script": check_script,
    "solana": check_solana,
    "tron": check_tron,
}
for check in CHECKS:
    ALL[check]()
    print(f"{check}: ok")
