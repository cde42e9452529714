import { getTypesForEIP712Domain, type TypedDataDefinition, type TypedDataParameter } from "viem";
import { ensure } from "./arguments.js";

type Types = Record<string, readonly TypedDataParameter[]>;

function declaredPart(value: unknown, type: string, types: Types): unknown {
  if (type.endsWith("]") && Array.isArray(value))
    return value.map((it) => declaredPart(it, type.slice(0, type.lastIndexOf("[")), types));

  const fields = Object.hasOwn(types, type) ? types[type] : undefined;
  if (!fields) return value;
  ensure(typeof value === "object" && value !== null, `a value of the type ${type} is missing; pass an object`);

  // Every object has a `constructor`, so such fields could nest without any data.
  const read = (name: string) =>
    name in Object.prototype && !Object.hasOwn(value, name) ? undefined : Reflect.get(value, name);
  return Object.fromEntries(fields.map((it) => [it.name, declaredPart(read(it.name), it.type, types)]));
}

/**
 * Returns typed data with its domain's type, and without the fields that its types do not declare. No signature covers
 * those, so they could mislead the user or the server.
 */
export function signedPart({ domain = {}, message, primaryType, types: declared }: TypedDataDefinition) {
  const types = { EIP712Domain: getTypesForEIP712Domain({ domain }), ...(declared as object) } as Types;
  // Each level of a repeated field would double the work of hashing.
  for (const [name, fields] of Object.entries(types)) {
    const isDistinct = new Set(fields?.map((it) => String(it.name))).size === (fields?.length ?? 0);
    ensure(isDistinct, `the type ${name} repeats a field's name; give each field its own`);
  }

  return {
    domain: declaredPart(domain, "EIP712Domain", types),
    message: primaryType === "EIP712Domain" ? {} : declaredPart(message, primaryType, types),
    primaryType,
    types,
  } as TypedDataDefinition & { domain: object };
}
