// Parses JSON without rounding large integers. Node.js 20 does not show a reviver the digits of a number.

const TEXT_OR_NUMBER = /"[^"\\]*(?:\\.[^"\\]*)*"|-?\d[\d.eE+-]*/g;

/** Like `JSON.parse`, but an integer that a number cannot hold exactly becomes a bigint. */
export function parseExactly(json: string): unknown {
  const rounded: unknown = JSON.parse(json);
  if (!/\d{16}/.test(json)) return rounded;
  const quoted = json.replace(TEXT_OR_NUMBER, (token) => (isLargeInteger(token) ? `"${token}"` : token));
  return withBigints(rounded, JSON.parse(quoted));
}

function isLargeInteger(token: string): boolean {
  return /^-?\d+$/.test(token) && !Number.isSafeInteger(Number(token));
}

/** The two values differ only where `quoted` has the digits of a large integer as text. */
function withBigints(rounded: unknown, quoted: unknown): unknown {
  if (typeof rounded === "number" && typeof quoted === "string") return BigInt(quoted);
  if (typeof rounded !== "object" || rounded === null) return rounded;
  const exact = (value: unknown, key: string | number) => withBigints(value, Reflect.get(quoted as object, key));
  if (Array.isArray(rounded)) return rounded.map(exact);
  return Object.fromEntries(Object.entries(rounded).map(([key, value]) => [key, exact(value, key)]));
}
