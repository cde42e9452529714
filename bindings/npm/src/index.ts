export type { AddressFormat, AddressOptions } from "./addresses.js";
export { type ErrorCode, findWalletError, WalletError } from "./error.js";
export { GuardianKey } from "./guardian.js";
export { decryptGuardianData, encryptGuardianData } from "./guardian-data.js";
export { type PasskeyCredential, passkeyCopySecret, passkeyExtensions, passkeySecret } from "./passkey.js";
export type * from "./types.js";
export { Wallet } from "./wallet.js";
