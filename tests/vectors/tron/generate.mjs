// Writes transactions.json with tronweb, without a network. See README.md.

import assert from "node:assert/strict";
import { createECDH, createHash, createHmac } from "node:crypto";
import { TronWeb, utils } from "tronweb";

const { txJsonToPb, txPbToRawDataHex, txPbToTxID } = utils.transaction;
const bytes = (hex) => Buffer.from(hex, "hex");
const toHex = TronWeb.address.toHex;

// The BIP 32 master key of 32 bytes of 7, as in the conformance samples.
const KEY = createHmac("sha512", "Bitcoin seed").update(Buffer.alloc(32, 7)).digest("hex").slice(0, 64);
const tron = new TronWeb({ fullHost: "http://unused.invalid", privateKey: KEY });
const build = tron.transactionBuilder;
const OWN = tron.defaultAddress.base58;
const [TO, TOKEN, OTHER] = ["ee", "70", "66"].map((byte) => TronWeb.address.fromHex(`41${byte.repeat(20)}`));
const timestamp = Date.parse("2026-12-01T00:00:00Z");
const blockHeader = { ref_block_bytes: "1234", ref_block_hash: "0102030405060708", expiration: timestamp + 7_200_000, timestamp };
const local = () => ({ blockHeader });

function publicKey(key) {
  const curve = createECDH("secp256k1");
  curve.setPrivateKey(bytes(key));
  return curve.getPublicKey("hex", "compressed");
}

/** Encodes a transaction again after a change of its `raw_data`. */
function edit(transaction, change) {
  const copy = structuredClone(transaction);
  change(copy.raw_data, copy.raw_data.contract[0].parameter.value);
  const message = txJsonToPb(copy);
  return { ...copy, txID: txPbToTxID(message).replace(/^0x/, ""), raw_data_hex: txPbToRawDataHex(message).toLowerCase() };
}

/** `signature` ends in the recovery id 0 or 1, as the signers return it. */
function vector(transaction, key = KEY) {
  const signature = bytes(utils.crypto.signTransaction(key, structuredClone(transaction)).signature[0]);
  const message = txJsonToPb(transaction);
  message.addSignature(Uint8Array.from(signature));
  signature[64] -= 27;
  return {
    raw: transaction.raw_data_hex,
    id: transaction.txID,
    signature: signature.toString("hex"),
    signed: Buffer.from(message.serializeBinary()).toString("hex"),
  };
}

async function call(signature, values, options = {}) {
  const types = signature.match(/\((.*)\)/)[1].split(",");
  const parameters = values.map((value, index) => ({ type: types[index], value }));
  const all = { feeLimit: 30_000_000, txLocal: true, blockHeader, ...options };
  return (await build.triggerSmartContract(TOKEN, signature, all, parameters, OWN)).transaction;
}

const trx = await build.sendTrx(TO, 2_500_000, OWN, local());
const usdt = await call("transfer(address,uint256)", [TO, 250_000_000]);
const permission = { threshold: 1, keys: [{ address: OTHER, weight: 1 }] };
const owner = { ...permission, type: 0, permission_name: "owner" };
const active = { ...permission, type: 2, permission_name: "active", operations: "7f".padEnd(64, "0") };
const many = Array.from({ length: 200 }, (_, index) => index + 1);
const prefixed = (_, value) => {
  value.data = value.data.replaceAll(/0{24}(e{40}|6{40})/g, (_word, account) => `${"0".repeat(22)}41${account}`);
};
const transferFrom = await call("transferFrom(address,address,uint256)", [OTHER, TO, 7]);

const accepted = {
  trx,
  no_timestamp: edit(trx, (raw) => (raw.timestamp = 0)),
  memo: edit(trx, (raw) => (raw.data = Buffer.from("customer 4711").toString("hex"))),
  trc20: usdt,
  trc20_prefixed: edit(usdt, prefixed),
  trc20_from: transferFrom,
  trc20_from_prefixed: edit(transferFrom, prefixed),
  approve: await call("approve(address,uint256)", [TO, 9]),
  call: await call("deposit(address,uint256)", [TO, 5], { callValue: 3 }),
  batch: await call("pay(address[],uint256[])", [many.map(() => TO), many]),
  stake: await build.freezeBalanceV2(10_000_000, "ENERGY", OWN, local()),
  unstake: await build.unfreezeBalanceV2(4_000_000, "BANDWIDTH", OWN, local()),
  cancel_unstaking: await build.cancelUnfreezeBalanceV2(OWN, local()),
  withdraw_unstaked: await build.withdrawExpireUnfreeze(OWN, local()),
  claim_rewards: await build.withdrawBlockRewards(OWN, local()),
  vote: await build.vote({ [TO]: 3, [OTHER]: 4 }, OWN, local()),
  delegate: await build.delegateResource(5_000_000, TO, "ENERGY", OWN, false, undefined, local()),
  delegate_default_lock: await build.delegateResource(5_000_000, TO, "BANDWIDTH", OWN, true, 0, local()),
  delegate_longest_lock: await build.delegateResource(5_000_000, TO, "ENERGY", OWN, true, 864_000, local()),
  undelegate: await build.undelegateResource(5_000_000, TO, "ENERGY", OWN, local()),
};
const refused = {
  other_owner: await build.sendTrx(TO, 1, OTHER, local()),
  permission_update: await build.updateAccountPermissions(OWN, owner, null, [active], local()),
  permission_id: await build.sendTrx(TO, 1, OWN, { ...local(), permissionId: 2 }),
  trc10: await build.sendToken(TO, 1, "1002000", OWN, local()),
  trc10_in_call: await call("deposit(address,uint256)", [TO, 5], { tokenValue: 1, tokenId: 1002000 }),
  old_staking: await build.freezeBalance(1_000_000, 3, "ENERGY", OWN, undefined, local()),
  negative_amount: edit(trx, (_, value) => (value.amount = -1)),
  lock_too_long: await build.delegateResource(5_000_000, TO, "ENERGY", OWN, true, 864_001, local()),
  value_with_token: await call("transfer(address,uint256)", [TO, 1], { callValue: 1 }),
  dirty_address: edit(usdt, (_, value) => (value.data = value.data.replace("00ee", "42ee"))),
  binary_memo: edit(trx, (raw) => (raw.data = "ff00")),
};

// Inputs, ids and signatures from wallet-core's tests/chains/Tron/SignerTests.cpp.
const varint = (value) => (value < 128n ? [Number(value)] : [Number(value & 127n) | 128, ...varint(value >> 7n)]);
const field = (number, value) =>
  typeof value === "number" ? [number * 8, ...varint(BigInt(value))] : [number * 8 + 2, value.length / 2, ...bytes(value)];

function reference(time, root, parent, number, witness, version) {
  const header = [field(1, time), field(2, root), field(3, parent), field(7, number), field(9, witness), field(10, version)];
  const hash = createHash("sha256").update(Buffer.from(header.flat())).digest("hex");
  return { ref_block_bytes: number.toString(16).slice(-4), ref_block_hash: hash.slice(16, 32) };
}

const OLD = {
  key: "2d8f68944bdbfbc0769542fba8fc2d2a3de67393334471624364c7006da2aa54",
  timestamp: 1539295479000,
  expiration: 1539331479000,
  ...reference(
    1539295479000,
    "64288c2db0641316762a99dbb02ef7c90f968b60f9f2e410835980614332f86d",
    "00000000002f7b3af4f5f8b9e23a30c530f719f165b742e7358536b280eead2d",
    3111739,
    "415863f6091b8e71766da808b1dd3159790f61de7d",
    3,
  ),
};
const NEW = {
  key: "75065f100e38d3f3b4c5c4235834ba8216de62272a4f03532c44b31a5734360a",
  timestamp: 1676983541337,
  expiration: 1676983599000,
  ...reference(
    1676983485000,
    "9b54db7f84bd19bbad9ff1fccef894c1aade6879450e9e9e2accec751eaa1f52",
    "00000000020cd4c13a67497a3a433a3105bc5a73a041ee3da98407d5a2a2bf1b",
    34395330,
    "4150d3765e4e670727ebac9d5b598f74b75a3d54a7",
    26,
  ),
};

function published({ key, ...header }, type, fields, id, signature) {
  const value = { owner_address: toHex(TronWeb.address.fromPrivateKey(key)), ...fields };
  const contract = [{ type, parameter: { type_url: `type.googleapis.com/protocol.${type}`, value } }];
  const made = vector(
    edit({ raw_data: { ...header, contract } }, () => {}),
    key,
  );
  assert.deepEqual([made.id, made.signature], [id, signature], type);
  return { public_key: publicKey(key), ...made };
}

const PAYEE = toHex("THTR75o8xXAgCTQqpiot2AFRAjvW1tSbVV");
const word = (hex) => hex.padStart(64, "0");
const walletCore = {
  transfer: published(
    OLD,
    "TransferContract",
    { to_address: PAYEE, amount: 2000000 },
    "dc6f6d9325ee44ab3c00528472be16e1572ab076aa161ccd12515029869d0451",
    "ede769f6df28aefe6a846be169958c155e23e7e5c9621d2e8dce1719b4d952b63e8a8bf9f00e41204ac1bf69b1a663dacdf764367e48e4a5afcd6b055a747fb200",
  ),
  trc20: published(
    OLD,
    "TriggerSmartContract",
    { contract_address: PAYEE, data: `a9059cbb${word(toHex("TW1dU4L3eNm7Lw8WvieLKEHpXWAussRG9Z"))}${word("3e8")}` },
    "0d644290e3cf554f6219c7747f5287589b6e7e30e1b02793b48ba362da6a5058",
    "bec790877b3a008640781e3948b070740b1f6023c29ecb3f7b5835433c13fc5835e5cad3bd44360ff2ddad5ed7dc9d7dee6878f90e86a40355b7697f5954b88c01",
  ),
  claim_rewards: published(
    OLD,
    "WithdrawBalanceContract",
    {},
    "69aaa954dcd61f28a6a73e979addece6e36541522e5b3374b18b4ef9bc3de4cb",
    "cb7d23a5eb23284a25ba6deaa231de0f18d8d103592e3312bff101a4219a3e02167eca24b3f4ce78b34f0c1842b6f7fb8d813f530c4c54342cdedef9f8e1f85100",
  ),
  stake: published(
    NEW,
    "FreezeBalanceV2Contract",
    { frozen_balance: 10000000, resource: "ENERGY" },
    "3a46321487ce1fd115da38b3431006ea529f65ef2507f19233f5a23c05abd01d",
    "d4b539a389f6721b4e9d0eb9f39b62a539069060e1af2a118f06b81737ad9cdb49d5b4fda85f10603012f8de3996da2a1234c21d74ac6ea5e60217d3c10b630900",
  ),
};

const each = (object, convert) => Object.fromEntries(Object.entries(object).map(([name, it]) => [name, convert(it)]));
const text = "Prüfung 2026";
const file = {
  public_key: publicKey(KEY),
  address: OWN,
  to: TO,
  token: TOKEN,
  other: OTHER,
  message: { text, signed: tron.trx.signMessageV2(text).slice(2) },
  json: usdt,
  accepted: each(accepted, (it) => vector(it)),
  refused: each(refused, (it) => it.raw_data_hex),
  wallet_core: walletCore,
};
console.log(JSON.stringify(file, null, 1));
