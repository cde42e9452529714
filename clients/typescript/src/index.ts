export { Client, type Filter, type Options, type Waiting } from "./client.js";
export { AskError, FixError, QuorateError, RetryError, StopError } from "./errors.js";
export type { Fetch } from "./http.js";
export { type Intent, type Order, Prepared } from "./intent.js";
export { type InitiatorKey, localKey } from "./key.js";
export type { components, paths } from "./schema.js";
export type { Status } from "./status.js";
export type { Released } from "./verify.js";
export { type DepositKey, depositAddress, type Pin, textMessage, type Wallet } from "./wallet.js";
