// Writes programs.json: messages of nonce, token, stake and memo instructions as web3.js and spl-token build them.
//
//     npm install @solana/web3.js@1.99.0 @solana/spl-token@0.4.15 @solana/spl-memo@0.2.5 && node programs.mjs > programs.json
//
// `expected` is what the libraries were asked for, not what anybody read back. Nothing is drawn from outside.
import * as t from "@solana/spl-token";
import { createMemoInstruction } from "@solana/spl-memo";
import * as w from "@solana/web3.js";

const pair = (name) => w.Keypair.fromSeed(new Uint8Array(Buffer.from(name.padEnd(32, "."))));
const key = (name) => pair(name).publicKey;
const wallet = pair("wallet"), me = wallet.publicKey;
const [exchange, sponsor, validator, nonce, stake] = ["exchange", "sponsor", "validator", "nonce", "stake"].map(key);
const usdc = key("usdc"), pyusd = key("pyusd");
const [T1, T2] = [t.TOKEN_PROGRAM_ID, t.TOKEN_2022_PROGRAM_ID];
const ata = (mint, owner, program = T1) => t.getAssociatedTokenAddressSync(mint, owner, true, program);
let count = 0;
const hash = () => new w.PublicKey(Uint8Array.from({ length: 32 }, (_, i) => (i * 7 + count * 31) & 255));
const good = [], refused = [];

const message = (instructions, payer, version) => {
  const recentBlockhash = hash().toBase58();
  return version === "legacy"
    ? new w.Transaction({ feePayer: payer, recentBlockhash }).add(...instructions).compileMessage()
    : new w.TransactionMessage({ payerKey: payer, recentBlockhash, instructions }).compileToV0Message();
};
const hex = (bytes) => Buffer.from(bytes).toString("hex");
// A transfer is kind, asset, from, to, amount; whatever is left out of `also` is nothing.
const accept = (name, instructions, transfers, also = {}) => {
  for (const version of ["legacy", "v0"]) {
    count += 1;
    const payer = also.payer ?? me;
    const compiled = message(instructions, payer, version);
    const signed = new w.VersionedTransaction(compiled);
    signed.sign([wallet]);
    good.push({
      name: `${name}, ${version}`,
      message: hex(compiled.serialize()),
      signature: hex(signed.signatures[compiled.staticAccountKeys.findIndex((it) => it.equals(me))]),
      transaction: hex(signed.serialize()),
      expected: {
        transfers: transfers.map((it) => it.map(String)),
        fee_max: String(payer.equals(me) ? 5000 * compiled.header.numRequiredSignatures : 0),
        fee_payer: payer.toBase58(),
        rent: String(also.rent ?? 0),
        nonce_account: also.nonce?.toBase58() ?? null,
        memo: also.memo ?? null,
      },
    });
  }
};
const refuse = (name, why, instructions, payer = me) => {
  count += 1;
  refused.push({ name, why, message: hex(message(instructions, payer, "v0").serialize()) });
};

const S = w.SystemProgram, K = w.StakeProgram;
const pay = (lamports, toPubkey = exchange) => S.transfer({ fromPubkey: me, toPubkey, lamports });
const paid = (lamports, to = exchange) => ["transfer", "native", me, to, lamports];
const usd = (to = exchange, amount = 2_500_000n) => t.createTransferCheckedInstruction(ata(usdc, me), usdc, ata(usdc, to), me, amount, 6);
const usdPaid = (to = exchange, amount = 2_500_000) => ["spl_transfer", `spl:${usdc}`, ata(usdc, me), ata(usdc, to), amount];
const advance = (authorizedPubkey = me) => S.nonceAdvance({ noncePubkey: nonce, authorizedPubkey });
const RENT = { [T1]: 2_039_280, [T2]: 2_672_640 };

// Nonce accounts
const NONCE = 1_447_680;
const seeded = await w.PublicKey.createWithSeed(me, "nonce:0", S.programId);
const seededNonce = (authorizedPubkey = me) => S.createNonceAccount({
  fromPubkey: me, noncePubkey: seeded, basePubkey: me, seed: "nonce:0", authorizedPubkey, lamports: NONCE }).instructions;
accept("make a nonce account that follows from the wallet", seededNonce(), [["own_account", "native", me, seeded, NONCE]]);
const keyedNonce = S.createNonceAccount({ fromPubkey: me, noncePubkey: nonce, authorizedPubkey: me, lamports: NONCE }).instructions;
accept("make a nonce account with a key", keyedNonce, [["own_account", "native", me, nonce, NONCE]]);
accept("fund a nonce account", [pay(5, nonce)], [paid(5, nonce)]);
accept("pay on a nonce", [advance(), pay(7)], [paid(7)], { nonce });
accept("pay tokens on a nonce", [advance(), usd()], [usdPaid()], { nonce });
accept("only advance a nonce", [advance()], [["own_account", "native", nonce, nonce, 0]], { nonce });
const withdraw = (toPubkey, authorizedPubkey = me) => S.nonceWithdraw({ noncePubkey: nonce, authorizedPubkey, toPubkey, lamports: NONCE });
accept("close a nonce account", [withdraw(me)], [["own_account", "native", nonce, me, 0]]);
accept("pay out of a nonce account", [withdraw(exchange)], [["transfer", "native", nonce, exchange, NONCE]]);
refuse("a nonce that is not advanced first", "DurableNonce", [pay(7), advance()]);
refuse("somebody else's nonce", "AuthorityNotWallet", [advance(exchange), pay(7)]);
refuse("a nonce account for somebody else", "AuthorityNotWallet", seededNonce(exchange));
refuse("out of somebody else's nonce account", "AuthorityNotWallet", [withdraw(me, exchange)]);
refuse("hand a nonce account over", "UnknownInstruction", [S.nonceAuthorize({ noncePubkey: nonce, authorizedPubkey: me, newAuthorizedPubkey: exchange })]);
refuse("an account that becomes nobody's", "NewAccount", seededNonce().slice(0, 1));
refuse("a nonce account that somebody else made", "NewAccount", [pay(1), seededNonce()[1]]);
const someProgram = { fromPubkey: me, newAccountPubkey: nonce, lamports: 1, space: 80, programId: exchange };
refuse("an account of an unknown program", "NewAccount", [S.createAccount(someProgram)]);
refuse("an account of another size", "NewAccount", [S.createAccount({ ...someProgram, space: 81, programId: S.programId })]);
refuse("an account at another address than its seed's", "InstructionData", [S.createAccountWithSeed({
  ...someProgram, basePubkey: me, seed: "nonce:1", newAccountPubkey: seeded, programId: S.programId })]);
refuse("an account with somebody else's base", "AuthorityNotWallet", [S.createAccountWithSeed({
  ...someProgram, basePubkey: exchange, seed: "n", programId: S.programId, newAccountPubkey: await w.PublicKey.createWithSeed(exchange, "n", S.programId) })]);

// Token accounts
for (const [name, create] of [["create", t.createAssociatedTokenAccountInstruction], ["create idempotent", t.createAssociatedTokenAccountIdempotentInstruction]]) {
  const open = (owner, mint = usdc, program = T1, payer = me) => create(payer, ata(mint, owner, program), owner, mint, program);
  accept(`${name}, and pay into it`, [open(exchange), usd()], [usdPaid()], { rent: RENT[T1] });
  accept(`${name} after paying`, [usd(), open(exchange)], [usdPaid()], { rent: RENT[T1] });
  accept(`${name} for somebody who is paid nothing`, [open(exchange)], [paid(RENT[T1])]);
  accept(`${name} for somebody else than is paid`, [open(sponsor), usd()], [paid(RENT[T1], sponsor), usdPaid()]);
  accept(`${name} for the wallet itself`, [open(me)], [["own_account", "native", me, ata(usdc, me), RENT[T1]]]);
  accept(`${name} where a sponsor pays for it`, [open(exchange, usdc, T1, sponsor), usd()], [usdPaid()], { payer: sponsor });
  refuse(`${name} twice`, "Repeated", [open(exchange), open(exchange), usd()]);
  refuse(`${name} at another address`, "InstructionAccounts", [create(me, ata(usdc, sponsor), exchange, usdc), usd()]);
}
refuse("an account where a sponsor pays and nothing moves", "NoTransfer",
  [t.createAssociatedTokenAccountInstruction(sponsor, ata(usdc, exchange), exchange, usdc), createMemoInstruction("a", [me])], sponsor);

// Token-2022
const plain = (signers = []) => t.createTransferCheckedInstruction(ata(pyusd, me, T2), pyusd, ata(pyusd, exchange, T2), me, 9n, 6, signers, T2);
const moved = ["spl_transfer", `spl:${pyusd}`, ata(pyusd, me, T2), ata(pyusd, exchange, T2), 9];
accept("Token-2022", [plain()], [moved]);
accept("Token-2022 with the mint's fee", [t.createTransferCheckedWithFeeInstruction(
  ata(pyusd, me, T2), pyusd, ata(pyusd, exchange, T2), me, 9n, 6, 1n, [], T2)], [moved]);
accept("Token-2022 to a new account", [t.createAssociatedTokenAccountIdempotentInstruction(
  me, ata(pyusd, exchange, T2), exchange, pyusd, T2), plain()], [moved], { rent: RENT[T2] });
const hooked = plain();
hooked.keys.push({ pubkey: validator, isSigner: false, isWritable: false });
refuse("Token-2022 with a hook's accounts", "Token2022", [hooked]);
refuse("Token-2022 without the mint", "UncheckedTokenTransfer", [t.createTransferInstruction(
  ata(pyusd, me, T2), ata(pyusd, exchange, T2), me, 9n, [], T2)]);
refuse("Token-2022 approval", "UnknownInstruction", [t.createApproveInstruction(ata(pyusd, me, T2), exchange, me, 9n, [], T2)]);
refuse("a fee on the first token program", "UnknownInstruction", [t.createTransferCheckedWithFeeInstruction(
  ata(usdc, me), usdc, ata(usdc, exchange), me, 9n, 6, 1n, [], T2)].map((it) => ({ ...it, programId: T1 })));

// Stakes
const SOL = 2_002_282_880;
const seededStake = await w.PublicKey.createWithSeed(me, "stake:0", K.programId);
const stakeFor = (authorized = new w.Authorized(me, me), lockup = new w.Lockup(0, 0, w.PublicKey.default)) => K.createAccountWithSeed({
  fromPubkey: me, stakePubkey: seededStake, basePubkey: me, seed: "stake:0", authorized, lockup, lamports: SOL }).instructions;
const delegate = (stakePubkey, authorizedPubkey = me) => K.delegate({ stakePubkey, authorizedPubkey, votePubkey: validator }).instructions;
accept("stake", [...stakeFor(), ...delegate(seededStake)], [["stake", "native", me, validator, SOL]]);
accept("stake in an account with a key", [...K.createAccount({
  fromPubkey: me, stakePubkey: stake, authorized: new w.Authorized(me, me), lockup: w.Lockup.default, lamports: SOL }).instructions,
  ...delegate(stake)], [["stake", "native", me, validator, SOL]]);
accept("make a stake account", stakeFor(), [["own_account", "native", me, seededStake, SOL]]);
accept("delegate what is there", delegate(stake), [["stake", "native", stake, validator, 0]]);
accept("deactivate", K.deactivate({ stakePubkey: stake, authorizedPubkey: me }).instructions, [["own_account", "native", stake, stake, 0]]);
const unstake = (toPubkey, custodianPubkey) => K.withdraw({ stakePubkey: stake, authorizedPubkey: me, toPubkey, lamports: 5, custodianPubkey }).instructions;
accept("take a stake back", unstake(me), [["own_account", "native", stake, me, 0]]);
accept("pay out of a stake", unstake(exchange), [["transfer", "native", stake, exchange, 5]]);
refuse("a stake that somebody else may delegate", "AuthorityNotWallet", stakeFor(new w.Authorized(exchange, me)));
refuse("a stake that somebody else may take", "AuthorityNotWallet", stakeFor(new w.Authorized(me, exchange)));
refuse("a locked stake", "InstructionData", stakeFor(undefined, new w.Lockup(0, 9, me)));
refuse("a stake that somebody else may lock", "AuthorityNotWallet", stakeFor(undefined, new w.Lockup(0, 0, exchange)));
refuse("a stake delegated twice", "Repeated", [...stakeFor(), ...delegate(seededStake), ...delegate(seededStake)]);
refuse("a stake delegated before it is the wallet's", "NewAccount", [stakeFor()[0], ...delegate(seededStake), stakeFor()[1]]);
refuse("somebody else's stake", "AuthorityNotWallet", delegate(stake, exchange));
refuse("a stake with a custodian", "InstructionAccounts", unstake(me, exchange));
refuse("hand a stake over", "UnknownInstruction", K.authorize({
  stakePubkey: stake, authorizedPubkey: me, newAuthorizedPubkey: exchange, stakeAuthorizationType: w.StakeAuthorizationLayout.Withdrawer }).instructions);
refuse("merge stakes of somebody else", "AuthorityNotWallet", K.merge({ stakePubkey: stake, sourceStakePubKey: seededStake, authorizedPubkey: exchange }).instructions);

// Memos, and somebody else who pays the fee
accept("memo", [pay(7), createMemoInstruction("104729", [me])], [paid(7)], { memo: "104729" });
accept("coins where a sponsor pays the fee", [pay(7)], [paid(7)], { payer: sponsor });
accept("tokens where a sponsor pays the fee", [usd()], [usdPaid()], { payer: sponsor });
accept("a nonce where a sponsor pays the fee", [advance(), usd()], [usdPaid()], { payer: sponsor, nonce });
refuse("a sponsor who pays more than the fee", "NotFromWallet", [pay(7), S.transfer({ fromPubkey: sponsor, toPubkey: me, lamports: 1 })], sponsor);
const third = pay(7);
third.keys[1].isSigner = true;
refuse("somebody who need not sign", "Signers", [third]);

console.log(JSON.stringify({ wallet: hex(me.toBytes()), good, refused }, null, 1));
