// ANCHOR: sign
import { GuardianKey, Wallet } from "quorate-wallet";
import { toViemAccount } from "quorate-wallet/viem";

const query = new URLSearchParams(location.search);
const wallet = await Wallet.open({
  name: "first",
  url: query.get("url") ?? "",
  // A real application has its server's key as a constant.
  serverKey: query.get("serverKey") ?? "",
  headers: { authorization: "Bearer test" },
});

if (!(await wallet.info())) {
  // A real application has the user save the seed and the card off the device, and enter them for the rehearsal.
  const recoveryKey = await GuardianKey.open(crypto.getRandomValues(new Uint8Array(32)));
  const { card, guardians } = await wallet.create("ecdsa", { threshold: 1, members: [recoveryKey.guardian] });
  await wallet.confirmRehearsal([await recoveryKey.rehearse(card, await wallet.rehearse(), guardians)]);
  await recoveryKey.close();
}

const account = await toViemAccount(wallet);
document.body.textContent = `${account.address} signed ${await account.signMessage({ message: "hello" })}`;
// ANCHOR_END: sign
