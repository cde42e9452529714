// Writes kit.json: messages built with @solana/kit and the programs' own clients, with the effects that they were asked for.
//
//     npm install --legacy-peer-deps @solana/kit@8.6.0 @sqds/multisig@2.1.4 @solana-program/{system@0.16.0,token@0.18.0,\
//       token-2022@0.20.0,stake@0.9.1,memo@0.15.0,compute-budget@0.18.1,address-lookup-table@0.11.0}
//     node kit.mjs > kit.json
import * as tables from "@solana-program/address-lookup-table";
import * as budget from "@solana-program/compute-budget";
import * as memo from "@solana-program/memo";
import * as stake from "@solana-program/stake";
import * as system from "@solana-program/system";
import * as token from "@solana-program/token";
import * as token2022 from "@solana-program/token-2022";
import * as kit from "@solana/kit";
import * as squads from "@sqds/multisig";

const hex = (bytes) => Buffer.from(bytes).toString("hex");
const signer = (name) => kit.createKeyPairSignerFromPrivateKeyBytes(Buffer.from(name.padEnd(32, ".")));
const [me, sponsor, fresh] = await Promise.all(["wallet", "sponsor", "fresh"].map(signer));
const [other, reference, usdc, staked, nonce, vote, blockhash] = (
  await Promise.all(["other", "reference", "usdc", "staked", "nonce", "vote", "blockhash"].map(signer))
).map((it) => it.address);
const [TOKEN, STAKE, ME] = [token.TOKEN_PROGRAM_ADDRESS, stake.STAKE_PROGRAM_ADDRESS, me.address];
const WSOL = "So11111111111111111111111111111111111111112";
const [SOL, TOKEN_RENT, STAKE_RENT] = [1_000_000_000, 2_039_280, 2_282_880];
const CONFIG = { computeUnitLimit: 50_000, loadedAccountsDataSizeLimit: 65_536 };
const ata = async (owner, mint) => (await token.findAssociatedTokenPda({ owner, mint, tokenProgram: TOKEN }))[0];
const [myWrapped, otherWrapped, myUsdc, otherUsdc] = await Promise.all([ata(ME, WSOL), ata(other, WSOL), ata(ME, usdc), ata(other, usdc)]);
const seeded = await kit.createAddressWithSeed({ baseAddress: ME, programAddress: STAKE, seed: "s" });

function compile(instructions, { version = 0, payer = me, config = CONFIG } = {}) {
  let message = kit.setTransactionMessageFeePayer(payer.address, kit.createTransactionMessage({ version }));
  message = kit.setTransactionMessageLifetimeUsingBlockhash({ blockhash, lastValidBlockHeight: 0n }, message);
  if (version === 1) message = kit.setTransactionMessageConfig(config, message);
  return kit.compileTransaction(kit.appendTransactionMessageInstructions(instructions, message));
}

const good = [];
const refused = [];
async function accept(name, instructions, transfers, shown, { fee = 5000, rent = 0, versions = [0, 1], ...options } = {}) {
  for (const version of versions) {
    const signed = await kit.partiallySignTransaction([me.keyPair], compile(instructions, { version, ...options }));
    good.push({
      name: `${name}, ${version}`,
      message: hex(signed.messageBytes),
      signature: hex(signed.signatures[ME]),
      transaction: hex(kit.getTransactionEncoder().encode(signed)),
      hash: options.payer ? null : kit.getSignatureFromTransaction(signed),
      expected: { transfers: transfers.map((it) => it.map(String)), fee_max: String(fee), rent: String(rent) },
      shown,
    });
  }
}
function refuse(name, says, instructions, { edit = () => {}, ...options } = {}) {
  const bytes = Buffer.from(compile(instructions, options).messageBytes);
  edit(bytes);
  refused.push({ name, says, message: hex(bytes) });
}

const pay = (amount, destination = other) => system.getTransferSolInstruction({ source: me, destination, amount });
const paid = (amount, to = other, from = ME) => ["transfer", "native", from, to, amount];
const own = (from, to, amount = 0) => ["own_account", "native", from, to, amount];
const tokens = (mint, source, destination, client = token) =>
  client.getTransferCheckedInstruction({ source, mint, destination, authority: me, amount: 9, decimals: 6 });
const usdcPaid = ["spl_transfer", `spl:${usdc}`, myUsdc, otherUsdc, 9];
const plus = (instruction, address, role = kit.AccountRole.READONLY) => ({ ...instruction, accounts: [...(instruction.accounts ?? []), { address, role }] });

// Memos, references and the compute budget
await accept("Memo version 4", [pay(7), memo.getAddMemoInstruction({ memo: "104729", signers: [me] })], [paid(7)], 'memo "104729"');
const referenced = `reference account ${reference}`;
await accept("SOL with a reference", [plus(pay(7), reference)], [paid(7)], referenced);
await accept("tokens with two references", [plus(plus(tokens(usdc, myUsdc, otherUsdc), vote), reference)], [usdcPaid], referenced);
refuse("a writable reference", "Transfer of the System program: .*read-only references", [plus(pay(7), reference, kit.AccountRole.WRITABLE)]);
refuse("a reference that signs", "read-only references", [plus(pay(7), reference, kit.AccountRole.READONLY_SIGNER)]);
refuse("a reference that another instruction writes to", "read-only references", [plus(pay(7), reference), pay(1, reference)]);
refuse("Token-2022 with a reference", "transfer hook", [plus(tokens(usdc, myUsdc, otherUsdc, token2022), reference)]);
const heap = (bytes) => budget.getRequestHeapFrameInstruction({ bytes });
const dataLimit = (accountDataSizeLimit) => budget.getSetLoadedAccountsDataSizeLimitInstruction({ accountDataSizeLimit });
const priced = [budget.getSetComputeUnitLimitInstruction({ units: 1000 }), plus(budget.getSetComputeUnitPriceInstruction({ microLamports: 7_000_000 }), reference)];
const budgeted = [...priced, heap(65_536), dataLimit(32_768), pay(7)];
await accept("the whole compute budget", budgeted, [paid(7)], "heap of 65536 bytes", { fee: 12_000, versions: ["legacy", 0] });
refuse("a heap of an odd size", "RequestHeapFrame of the ComputeBudget", [heap(33_000), pay(7)]);
refuse("a data limit of zero", "SetLoadedAccountsDataSizeLimit of the ComputeBudget", [dataLimit(0), pay(7)]);
refuse("two data limits", "repeats", [dataLimit(1), dataLimit(2), pay(7)]);

// Wrapped SOL and closing token accounts
const open = token.getCreateAssociatedTokenIdempotentInstruction({ payer: me, ata: myWrapped, owner: ME, mint: WSOL });
const sync = (account) => token.getSyncNativeInstruction({ account });
const close = (account, destination = ME, client = token) => client.getCloseAccountInstruction({ account, destination, owner: me });
const unwrap = (destination, amount) => token.getUnwrapLamportsInstruction({ source: myWrapped, destination, authority: me, amount });
await accept("wrap", [open, pay(3 * SOL, myWrapped), sync(myWrapped)], [own(ME, myWrapped, TOKEN_RENT), own(ME, myWrapped, 3 * SOL)], "wrap 3000000000 lamports");
await accept("wrap for a third party", [pay(7, otherWrapped), sync(otherWrapped)], [paid(7, otherWrapped)], "transfer 7 lamports");
await accept("SyncNative alone", [sync(myWrapped)], [own(myWrapped, myWrapped)], "wrapped SOL balance");
await accept("unwrap by closing", [close(myWrapped)], [own(myWrapped, ME)], `wrapped SOL go to ${ME}`);
await accept("unwrap a part", [unwrap(ME, 5)], [own(myWrapped, ME)], "unwrap 5 lamports");
await accept("unwrap all", [unwrap(ME)], [own(myWrapped, ME)], "unwrap all SOL");
await accept("unwrap a part to a third party", [unwrap(other, 5)], [paid(5, other, myWrapped)], "take 5 lamports");
await accept("sweep and close", [tokens(usdc, myUsdc, otherUsdc), close(myUsdc)], [usdcPaid, own(myUsdc, ME)], "close token account");
await accept("close a Token-2022 account", [close(myUsdc, ME, token2022)], [own(myUsdc, ME)], "close token account");
const create = (lamports, space, programAddress, newAccount = fresh) => system.getCreateAccountInstruction({ payer: me, newAccount, lamports, space, programAddress });
const temporary = (owner = ME, mint = WSOL, account = fresh) => [
  create(TOKEN_RENT, 165, TOKEN, account), token.getInitializeAccount3Instruction({ account: account.address, mint, owner })];
const deposit = own(ME, fresh.address, TOKEN_RENT);
await accept("wrap in a temporary account", [...temporary(), pay(7, fresh.address), sync(fresh.address)],
  [deposit, own(ME, fresh.address, 7)], "new wrapped SOL account", { fee: 10_000 });
await accept("pay a temporary account after closing it", [...temporary(), close(fresh.address), pay(7, fresh.address)],
  [deposit, own(fresh.address, ME), paid(7, fresh.address)], "transfer 7 lamports", { fee: 10_000 });
refuse("close towards a third party", "CloseAccount .* does not state that amount", [close(myWrapped, other)]);
refuse("close towards the fee payer", "CloseAccount .* does not state that amount", [close(myUsdc, sponsor.address)], { payer: sponsor });
refuse("unwrap all to a third party", "UnwrapLamports .* does not state that amount", [unwrap(other)]);
refuse("a temporary account of a third party", "InitializeAccount3 .* not the wallet", temporary(other));
refuse("a temporary account for another mint", "new account", temporary(ME, usdc));
refuse("a temporary account that stays uninitialised", "new account", [temporary()[0], pay(7, fresh.address)]);
refuse("the wallet as a token account", "wallet's own address", temporary(ME, WSOL, me), { payer: sponsor });

// Splitting and merging stakes
const split = (splitStake, from = staked, stakeAuthority = me) => stake.getSplitInstruction({ stake: from, splitStake, stakeAuthority, args: 5 * SOL });
const merge = (destinationStake, sourceStake, stakeAuthority = me) => stake.getMergeInstruction({ destinationStake, sourceStake, stakeAuthority });
const allocateSeeded = (newAccount = seeded) =>
  system.getAllocateWithSeedInstruction({ newAccount, baseAccount: me, base: ME, seed: "s", space: 200, programAddress: STAKE });
const allocate = (account) => [system.getAllocateInstruction({ newAccount: account, space: 200 }), system.getAssignInstruction({ account, programAddress: STAKE })];
const initialize = stake.getInitializeInstruction({
  stake: fresh.address, arg0: { staker: ME, withdrawer: ME }, arg1: { unixTimestamp: 0, epoch: 0, custodian: system.SYSTEM_PROGRAM_ADDRESS } });
const delegate = (account) => stake.getDelegateStakeInstruction({ stake: account, vote, stakeAuthority: me });
const [splitLine, withRent] = ["split 5000000000 lamports (5 SOL)", { rent: STAKE_RENT }];
await accept("split into a seeded account", [pay(STAKE_RENT, seeded), allocateSeeded(), split(seeded)], [own(staked, seeded)], splitLine, withRent);
await accept("split into a created account", [create(STAKE_RENT, 200, STAKE), split(fresh.address)], [own(staked, fresh.address)], splitLine, { ...withRent, fee: 10_000 });
await accept("split into an allocated account", [...allocate(fresh), split(fresh.address)], [own(staked, fresh.address)], splitLine, { fee: 10_000 });
await accept("split with more than the rent", [pay(STAKE_RENT, seeded), pay(1, seeded), allocateSeeded(), split(seeded)],
  [paid(1, seeded), own(staked, seeded)], splitLine, withRent);
await accept("split and delegate", [pay(STAKE_RENT, seeded), allocateSeeded(), split(seeded), delegate(seeded)],
  [own(staked, seeded), ["stake", "native", seeded, vote, 0]], splitLine, withRent);
await accept("merge", [merge(staked, seeded)], [own(seeded, staked)], `merge stake account ${seeded} into ${staked}`);
refuse("split into an overfunded account", "fund it with the rent only", [create(STAKE_RENT + 1, 200, STAKE), split(fresh.address)]);
refuse("split into the wallet", "wallet's own address", [...allocate(me), split(ME)]);
refuse("split from an uninitialised account", "use two transactions", [create(9 * SOL, 200, STAKE), split(other, fresh.address), initialize]);
refuse("split under another authority", "Split of the Stake program: .* not the wallet", [pay(1), split(seeded, staked, sponsor)], { payer: sponsor });
refuse("split into an account that signs without need", "signatures", [{ ...split(fresh.address), accounts: split(fresh.address).accounts.with(1, { address: fresh.address, role: kit.AccountRole.WRITABLE_SIGNER }) }]);
refuse("allocate the wallet", "Allocate of the System program.* no stake is split", [...allocate(me), pay(1)]);
refuse("allocate at another address than the seed's", "AllocateWithSeed of the System", [allocateSeeded(other), split(other)]);
refuse("merge into a new account", "use two transactions", [create(SOL, 200, STAKE), initialize, merge(fresh.address, staked), delegate(fresh.address)]);

// Version 1
const v1 = { versions: [1] };
const config = { ...CONFIG, priorityFeeLamports: 2n ** 32n + 7n, heapSize: 65_536 };
await accept("a full configuration", [pay(7)], [paid(7)], "at most 50000 compute units", { ...v1, config, fee: 2 ** 32 + 5007 });
await accept("no configuration", [pay(7)], [paid(7)], "at most 0 compute units", { ...v1, config: {} });
await accept("ignored budget instructions", budgeted, [paid(7)], "has no effect", v1);
await accept("another fee payer", [pay(7)], [paid(7)], `paid by ${sponsor.address}`, { ...v1, payer: sponsor, fee: 0 });
await accept("a durable nonce", [system.getAdvanceNonceAccountInstruction({ nonceAccount: nonce, nonceAuthority: me }), pay(7)], [paid(7)], "uses the nonce", v1);
const customers = Array.from({ length: 62 }, (_, i) => kit.getAddressDecoder().decode(Buffer.alloc(32, i + 1)));
await accept("64 accounts", customers.map((to) => pay(7, to)), customers.map((to) => paid(7, to)), "version 1 message", v1);
const padded = (text) => [pay(7), memo.getAddMemoInstruction({ memo: text })];
const room = 4096 - 64 - compile(padded("x"), { version: 1 }).messageBytes.length + 1;
await accept("4096 bytes", padded("x".repeat(room)), [paid(7)], "message of 4032 bytes", v1);
refuse("4097 bytes", "at most 4032 fit", padded("x".repeat(room + 1)), { version: 1 });
refuse("a summary that is too long", "shorten the memo", padded("\x7f".repeat(room)), { version: 1 });
const masked = (mask) => ({ version: 1, edit: (bytes) => bytes.writeUInt32LE(mask, 4) });
refuse("half a priority fee", "configuration mask", [pay(7)], masked(0b101));
refuse("an unknown configuration bit", "configuration mask", [pay(7)], masked(0b100100));
refuse("a small heap", "heap of 1024 bytes", [pay(7)], { ...masked(0b10100), config: { ...CONFIG, loadedAccountsDataSizeLimit: 1024 } });
refuse("a fee beyond any balance", "larger than any balance", [pay(7)], { version: 1, config: { priorityFeeLamports: 2n ** 64n - 1n } });

// The name of every instruction that the clients know, as [program, data, name].
const pascal = (name) => name.toLowerCase().replace(/(?:^|_)(.)/g, (_, letter) => letter.toUpperCase());
const names = [];
for (const [client, program, width] of [
  [system, system.SYSTEM_PROGRAM_ADDRESS, 4], [stake, STAKE, 4], [tables, tables.ADDRESS_LOOKUP_TABLE_PROGRAM_ADDRESS, 4],
  [budget, budget.COMPUTE_BUDGET_PROGRAM_ADDRESS, 1], [token, TOKEN, 1],
]) {
  for (const [key, code] of Object.entries(client)) {
    const [, name] = key.match(/^(.*)_DISCRIMINATOR$/) ?? [];
    if (!name || name === "ADDRESS_LOOKUP_TABLE") continue;
    const owner = name.includes("ASSOCIATED") ? token.ASSOCIATED_TOKEN_PROGRAM_ADDRESS : program;
    names.push([owner, hex([code, 0, 0, 0].slice(0, width)), pascal(name.replace(/_SOL|_ASSOCIATED_TOKEN/, ""))]);
  }
}
for (const name of ["REALLOCATE", "CREATE_NATIVE_MINT", "INITIALIZE_PERMANENT_DELEGATE", "INITIALIZE_TOKEN_METADATA", "UPDATE_TOKEN_GROUP_MAX_SIZE"]) {
  const code = token2022[`${name}_DISCRIMINATOR`];
  names.push([token2022.TOKEN_2022_PROGRAM_ADDRESS, hex(typeof code === "number" ? [code] : code), pascal(name)]);
}
names.push([token2022.TOKEN_2022_PROGRAM_ADDRESS, hex([token2022.SET_TRANSFER_FEE_DISCRIMINATOR, token2022.SET_TRANSFER_FEE_TRANSFER_FEE_DISCRIMINATOR]), "SetTransferFee"]);
for (const [key, code] of Object.entries(squads.generated)) {
  const [, name] = key.match(/^(.*)InstructionDiscriminator$/) ?? [];
  if (name) names.push([squads.PROGRAM_ADDRESS, hex(code), name.replace(/[A-Z]/g, (letter) => `_${letter.toLowerCase()}`)]);
}

const rows = (items) => `[\n${items.map((it) => JSON.stringify(it)).join(",\n")}\n]`;
console.log(`{"wallet": "${hex(kit.getAddressEncoder().encode(ME))}",\n"good": ${rows(good)},\n"refused": ${rows(refused)},\n"names": ${rows(names)}}`);
