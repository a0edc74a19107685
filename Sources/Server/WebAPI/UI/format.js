// Figures as people read them.

const units = ["B", "KiB", "MiB", "GiB", "TiB"];

export function bytes(count) {
  let value = Number(count ?? 0);
  let unit = 0;
  while (value >= 1024 && unit < units.length - 1) {
    value /= 1024;
    unit += 1;
  }
  return `${unit === 0 || value >= 100 ? Math.round(value) : value.toFixed(1)} ${units[unit]}`;
}

export function count(value) {
  return Math.round(Number(value ?? 0)).toLocaleString("en-US");
}

/** One digit behind the point, if it says something. */
const short = (value) => String(Number(value.toFixed(1)));

export function rate(value) {
  return value >= 10 ? count(value) : short(value);
}

/** Seconds as the unit that needs no zeros. */
export function seconds(value) {
  if (value === null || Number.isNaN(value)) return "–";
  if (value < 0.001) return `${Math.round(value * 1e6)} µs`;
  if (value < 1) return `${value < 0.01 ? short(value * 1e3) : Math.round(value * 1e3)} ms`;
  if (value < 120) return `${value < 10 ? short(value) : Math.round(value)} s`;
  if (value < 7200) return `${Math.round(value / 60)} min`;
  return value < 172800 ? `${Math.round(value / 3600)} h` : `${Math.round(value / 86400)} d`;
}

export function clock(date = new Date()) {
  return date.toLocaleTimeString("en-GB");
}

/** Identifiers are written as etcd's tools write them. */
export function hex(id) {
  return BigInt.asUintN(64, BigInt(id ?? 0)).toString(16);
}
