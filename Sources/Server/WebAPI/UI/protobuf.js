// Values of Kubernetes are protobuf behind a mark of four bytes. Fields have names where all kinds share them, else numbers.
import { pieces, plainText, readable, startsWith } from "./bytes.js";

const mark = new Uint8Array([0x6b, 0x38, 0x73, 0x00]);
const depthAtMost = 40;
const pair = { isPair: true };
const object = {
  1: { name: "metadata", fields: {
    1: { name: "name" }, 2: { name: "generateName" }, 3: { name: "namespace" }, 5: { name: "uid" },
    7: { name: "generation" }, 8: { name: "creationTimestamp" }, 9: { name: "deletionTimestamp" },
    11: { name: "label", ...pair }, 12: { name: "annotation", ...pair }, 13: { name: "ownerReference" }, 14: { name: "finalizer" },
  } },
};

/** Fields of a Kubernetes object, a line each; null of any other value. */
export function asFields(value) {
  if (!startsWith(value, mark)) return null;
  const envelope = parse(value.subarray(mark.length));
  const type = envelope && parse(envelope.find(({ number }) => number === 1)?.bytes ?? new Uint8Array(0));
  const raw = envelope?.find(({ number }) => number === 2)?.bytes;
  const fields = raw && parse(raw);
  if (!type || !fields) return null;
  const name = type.map(({ bytes }) => (bytes ? readable(bytes) : "")).join(" ");
  return [`Kubernetes ${name}`, "", ...lines(fields, 0, object)].join("\n");
}

function lines(fields, depth, names = {}) {
  return fields.flatMap(({ number, bytes, text }) => {
    const known = names[number] ?? {};
    const start = `${"  ".repeat(depth)}${known.name ?? number}:`;
    if (!bytes) return [`${start} ${text}`];
    const inner = isText(bytes) || depth > depthAtMost ? null : parse(bytes);
    if (known.isPair && inner) return [`${start} ${inner.map((field) => readable(field.bytes ?? [])).join(" = ")}`];
    if (inner) return [start, ...lines(inner, depth + 1, known.fields)];
    return [`${start} ${bytes.length === 0 ? '""' : readable(bytes)}`];
  });
}

const isText = (bytes) => plainText(bytes) !== null && pieces(bytes, { lines: true }).every((piece) => !piece.isEscape);

/** The fields of a message; null of bytes that are none. */
function parse(bytes) {
  const fields = [];
  const view = new DataView(bytes.buffer, bytes.byteOffset, bytes.byteLength);
  let at = 0;
  const varint = () => {
    let [value, shift] = [0n, 0n];
    while (at < bytes.length && shift < 70n) {
      const byte = bytes[at++];
      value |= BigInt(byte & 0x7f) << shift;
      if (byte < 0x80) return BigInt.asUintN(64, value);
      shift += 7n;
    }
    return null;
  };
  while (at < bytes.length) {
    const tag = varint();
    const number = Number((tag ?? 0n) >> 3n);
    if (number === 0 || number > 0x1fffffff) return null;
    const kind = Number(tag & 7n);
    const size = { 1: 8, 5: 4 }[kind];
    if (kind === 0) {
      const value = varint();
      if (value === null) return null;
      fields.push({ number, text: String(BigInt.asIntN(64, value)) });
    } else if (kind === 2) {
      const length = varint();
      if (length === null || length > BigInt(bytes.length - at)) return null;
      fields.push({ number, bytes: bytes.subarray(at, at + Number(length)) });
      at += Number(length);
    } else if (size && at + size <= bytes.length) {
      fields.push({ number, text: String(size === 8 ? view.getBigUint64(at, true) : view.getUint32(at, true)) });
      at += size;
    } else return null;
  }
  return fields;
}
