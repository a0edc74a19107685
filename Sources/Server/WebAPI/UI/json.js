import { plainText } from "./bytes.js";

const bytesAtMost = 1 << 20;

/** A value laid out over lines if it is an object or a list in JSON; else null. Numbers stay as they are written. */
export function asJSON(value) {
  const text = value.length <= bytesAtMost ? plainText(value) : null;
  if (!text || !/^\s*[[{]/.test(text)) return null;
  try {
    JSON.parse(text);
  } catch {
    return null;
  }
  const parts = [];
  let [depth, isEmpty] = [0, false];
  const line = () => `\n${"  ".repeat(depth)}`;
  for (const [token] of text.matchAll(/"[^"\\]*(?:\\.[^"\\]*)*"|[{}[\],:]|[^\s{}[\],:"]+/gs)) {
    const closes = token === "}" || token === "]";
    if (closes) depth -= 1;
    if (isEmpty !== closes) parts.push(line());
    isEmpty = token === "{" || token === "[";
    if (isEmpty) depth += 1;
    parts.push(token === ":" ? ": " : token);
    if (token === ",") parts.push(line());
  }
  return parts.join("");
}
