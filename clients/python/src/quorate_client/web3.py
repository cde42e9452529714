"""Middleware for web3.py that signs with a Quorate wallet. Needs the extra `quorate-client[web3]`."""

import json
from collections.abc import Callable, Mapping
from datetime import timedelta
from typing import Any, Unpack, cast

import rlp
from hexbytes import HexBytes
from web3 import AsyncWeb3, Web3
from web3._utils.async_transactions import async_fill_nonce, async_fill_transaction_defaults
from web3._utils.transactions import fill_nonce, fill_transaction_defaults
from web3.middleware import Middleware, Web3Middleware
from web3.types import RPCEndpoint, RPCResponse, TxParams

from ._blocking import run
from ._chains import ethereum
from ._client import Client, Waiting
from ._content import sign_content
from ._errors import decoding, ensure, malformed
from ._sync import SyncClient
from ._wallet import Wallet

__all__ = ["quorate_middleware"]

_SEND = "eth_sendTransaction"
_TRANSACTIONS = (_SEND, "eth_signTransaction")
# For each method that signs a message, the positions of the address and the message among its parameters.
_MESSAGES = {"eth_sign": (0, 1), "personal_sign": (1, 0), "eth_signTypedData": (0, 1), "eth_signTypedData_v4": (0, 1)}
_NUMBERS = ("chainId", "gas", "gasPrice", "maxFeePerGas", "maxPriorityFeePerGas", "nonce", "type", "value")
_FIELDS = {*_NUMBERS, "accessList", "data", "from", "input", "to"}


def quorate_middleware(
    client: Client | SyncClient,
    wallet: str,
    *,
    note: str = "",
    lifetime: timedelta | None = None,
    **waiting: Unpack[Waiting],
) -> Middleware:
    """Returns middleware for `Web3` or `AsyncWeb3`: `w3.middleware_onion.inject(middleware, layer=0)`.

    It signs transactions, messages and typed data from the wallet's address, and passes all other calls on. Batched
    calls are not signed.
    """
    inner = client._inner if isinstance(client, SyncClient) else client

    async def load_wallet() -> Wallet:
        found = await inner._wallets.for_signing(wallet)
        if not found.chain.startswith("ethereum:"):
            raise malformed("wallet", f"{wallet} is on {found.chain}; this adapter needs a wallet on ethereum")
        return found

    async def sign(raw: bytes, **options: Unpack[Waiting]) -> str:
        return "0x" + (await sign_content(inner, await load_wallet(), raw, note, lifetime, **options)).signed_tx.hex()

    class QuorateMiddleware(Web3Middleware):
        def wrap_make_request(self, make_request: Callable[..., Any]) -> Callable[..., Any]:
            def middleware(method: RPCEndpoint, params: Any) -> Any:
                if not (sender := _sender(method, params)) or sender != run(load_wallet).address.lower():
                    return make_request(method, params)
                if method not in _TRANSACTIONS:
                    return _response(run(sign, _message(method, params), **waiting))
                w3 = cast(Web3, self._w3)
                filled = fill_transaction_defaults(w3, fill_nonce(w3, _normalized(params[0])))
                signed = run(sign, _signing_payload(filled), **waiting)
                if method == _SEND:
                    return make_request("eth_sendRawTransaction", [signed])
                return _response({"raw": signed, "tx": dict(filled)})

            return middleware

        async def async_wrap_make_request(self, make_request: Callable[..., Any]) -> Callable[..., Any]:
            async def middleware(method: RPCEndpoint, params: Any) -> Any:
                if not (sender := _sender(method, params)) or sender != (await load_wallet()).address.lower():
                    return await make_request(method, params)
                if method not in _TRANSACTIONS:
                    return _response(await sign(_message(method, params), **waiting))
                w3 = cast(AsyncWeb3[Any], self._w3)
                filled = await async_fill_transaction_defaults(w3, await async_fill_nonce(w3, _normalized(params[0])))
                signed = await sign(_signing_payload(filled), **waiting)
                if method == _SEND:
                    return await make_request("eth_sendRawTransaction", [signed])
                return _response({"raw": signed, "tx": dict(filled)})

            return middleware

    return QuorateMiddleware


def _sender(method: str, params: Any) -> str:
    """Returns the address that a signing call names, in lower case; empty for any other call."""
    if method in _TRANSACTIONS:
        return HexBytes(params[0].get("from", b"")).to_0x_hex()
    return HexBytes(params[_MESSAGES[method][0]]).to_0x_hex() if method in _MESSAGES else ""


def _response(result: object) -> RPCResponse:
    return {"jsonrpc": "2.0", "id": 0, "result": result}


def _message(method: str, params: Any) -> bytes:
    message = params[_MESSAGES[method][1]]
    with decoding(lambda why: malformed("message", f"is invalid: {why}")):
        if "TypedData" not in method:
            return ethereum.message(HexBytes(message))
        text = message if isinstance(message, str) else json.dumps(message, default=lambda it: HexBytes(it).to_0x_hex())
        return text.strip().encode()


def _normalized(transaction: Mapping[str, Any]) -> TxParams:
    """Converts hexadecimal numbers to integers. Refuses fields that the signed transaction would silently lack."""
    with decoding(lambda why: malformed("transaction", f"is invalid: {why}")):
        fields = {name: value for name, value in transaction.items() if value is not None}
        ensure(fields.keys() <= _FIELDS, f"unsupported fields: {', '.join(sorted(fields.keys() - _FIELDS))}")
        if "input" in fields:
            data = fields.pop("input")
            ensure(HexBytes(fields.setdefault("data", data)) == HexBytes(data), "input and data differ")
        numbers = {name: int(fields[name], 16) for name in _NUMBERS if isinstance(fields.get(name), str)}
        return cast(TxParams, {**fields, **numbers, "from": Web3.to_checksum_address(fields["from"])})


def _signing_payload(transaction: Mapping[str, Any]) -> bytes:
    """Encodes a complete transaction as EIP-155, EIP-2930 or EIP-1559 define it for signing."""
    with decoding(lambda why: malformed("transaction", f"is invalid: {why}")):
        is_dynamic, has_list = "maxFeePerGas" in transaction, "accessList" in transaction
        kind = transaction.get("type", 2 if is_dynamic else int(has_list))
        ensure(not (is_dynamic and "gasPrice" in transaction), "it has both gasPrice and maxFeePerGas")
        ensure(kind in ((2,) if is_dynamic else (1,) if has_list else (0, 1)), f"its fields do not fit type {kind}")
        fees = ("maxPriorityFeePerGas", "maxFeePerGas") if is_dynamic else ("gasPrice",)
        numbers = [transaction[name] for name in ("nonce", *fees, "gas")]
        to, data = (bytes(HexBytes(transaction.get(name, b""))) for name in ("to", "data"))
        common, chain_id = [*numbers, to, transaction["value"], data], transaction["chainId"]
        if kind == 0:
            return bytes(rlp.encode([*common, chain_id, 0, 0]))
        access_list = [
            [bytes(HexBytes(item["address"])), [bytes(HexBytes(key)) for key in item["storageKeys"]]]
            for item in transaction.get("accessList", ())
        ]
        return bytes([kind]) + bytes(rlp.encode([chain_id, *common, access_list]))
