import { execFile } from "node:child_process";
import { promisify } from "node:util";
import type { WalletOptions } from "quorate-wallet";

const SCRIPT = `
  import { Wallet } from "quorate-wallet";
  const options = JSON.parse(process.argv[1]);
  try {
    const wallet = await Wallet.open({ ...options, secret: Uint8Array.from(options.secret) });
    await wallet.sign([{ scheme: "ed25519", preimage: new Uint8Array(1) }]);
    console.log("signed");
  } catch (error) {
    console.log(error.code + ": " + error.message);
  }`;

/** Signs with a stored Ed25519 wallet in another process, which does not close it. Returns "signed", or the error. */
export async function signInProcess(
  options: WalletOptions,
  { env = {}, flags = [] }: { env?: NodeJS.ProcessEnv; flags?: string[] } = {},
): Promise<string> {
  const json = JSON.stringify({ ...options, secret: [...(options.secret ?? [])] });
  const args = [...flags, "--input-type=module", "--eval", SCRIPT, json];
  const { stdout } = await promisify(execFile)(process.execPath, args, { env: { ...process.env, ...env } });
  return stdout.trim();
}
