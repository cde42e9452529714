// ANCHOR: pay
import { hex } from "@scure/base";
import { Transaction } from "@scure/btc-signer";
import type { Wallet } from "quorate-wallet";
import { signBitcoinInputs } from "quorate-wallet/btc-signer";

export interface Coin {
  /** The whole transaction that made the coin, in hexadecimal. The server checks the amount against it. */
  transaction: string;
  index: number;
}

/** Spends one coin of an ECDSA or Taproot wallet on mainnet. Store the result before you broadcast it. */
export async function spendCoin(wallet: Wallet, coin: Coin, recipient: string, fee: bigint): Promise<string> {
  const previous = Transaction.fromRaw(hex.decode(coin.transaction), { allowUnknownOutputs: true });
  const { script = new Uint8Array(), amount = 0n } = previous.getOutput(coin.index);
  const transaction = new Transaction();
  transaction.addInput({
    txid: previous.id,
    index: coin.index,
    witnessUtxo: { script, amount },
    nonWitnessUtxo: coin.transaction,
  });
  transaction.addOutputAddress(recipient, amount - fee);

  const signed = await signBitcoinInputs(wallet, transaction, [{ index: 0 }]);
  signed.finalize();
  return signed.hex;
}
// ANCHOR_END: pay
