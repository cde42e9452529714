// ANCHOR: sign
import { GuardianKey, Wallet } from "quorate-wallet";
import { toViemAccount } from "quorate-wallet/viem";
import { hexToBytes } from "viem";

const query = new URLSearchParams(location.search);
const wallet = await Wallet.open({
  name: "first",
  url: query.get("url") ?? "",
  // A real application has its server's key as a constant.
  serverKey: query.get("serverKey") ?? "",
  headers: { authorization: "Bearer test" },
});

// After a reload, the same recovery key continues the creation.
if (!(await wallet.info())?.isRecoverable) {
  // A real application also has the user save the card off the device.
  const seed = prompt("Enter your recovery key. Make one with `openssl rand -hex 32`, and keep it off this device.");
  const recoveryKey = await GuardianKey.open(hexToBytes(`0x${seed?.trim()}`));
  const { card, guardians } = await wallet.create("ecdsa", { threshold: 1, members: [recoveryKey.guardian] });
  await wallet.confirmRehearsal([await recoveryKey.rehearse(card, await wallet.rehearse(), guardians)]);
  await recoveryKey.close();
}

const account = await toViemAccount(wallet);
document.body.textContent = `${account.address} signed ${await account.signMessage({ message: "hello" })}`;
// ANCHOR_END: sign
