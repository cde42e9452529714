"""Pays and signs a text with web3.py."""

import os

from eth_account.messages import encode_defunct
from web3 import HTTPProvider, Web3
from web3.types import Wei

w3 = Web3(HTTPProvider(os.environ["RPC_URL"]))
sender, payee = w3.eth.accounts[0], Web3.to_checksum_address(os.environ["PAYEE"])
w3.eth.wait_for_transaction_receipt(
    w3.eth.send_transaction({"from": sender, "to": payee, "value": Wei(61)})
)

text = "Sign in with web3.py"
signature = w3.eth.sign(sender, text=text)
assert w3.eth.account.recover_message(encode_defunct(text=text), signature=signature) == sender
