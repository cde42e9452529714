/** Tells an owner's wallets apart, on the page, in the list of passkeys and in mails. */
export function walletName(account: string): string {
  return `Wallet ${account.slice(-6).toUpperCase()}`;
}
