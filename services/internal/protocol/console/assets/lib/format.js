// @ts-check
// Formats and parses the values of the API. A value that is absent is shown as a dash, so pass
// `field ?? 0` for a field that is absent because it is zero.

/** @typedef {string | number | bigint | null | undefined} Numeric */

export const absent = "–";

const sizeUnits = ["B", "KiB", "MiB", "GiB", "TiB", "PiB", "EiB"];
/** @type {Record<string, number>} */
const timeUnits = { d: 86400, h: 3600, m: 60, s: 1, ms: 0.001 };

/** Formats an integer exactly, with separators. @param {Numeric} n */
export function count(n) {
  return n == null ? absent : BigInt(typeof n === "number" ? Math.round(n) : n).toLocaleString("en-US");
}

/** Formats a count with its noun: "1 shard", "2 shards". @param {Numeric} n @param {string} noun */
export function plural(n, noun) {
  return `${count(n ?? 0)} ${noun}${String(n) === "1" ? "" : "s"}`;
}

/** Formats a number with three significant digits: "12.3K". @param {Numeric} n */
export function compact(n) {
  return n == null ? absent : Number(n).toLocaleString("en-US", { notation: "compact", maximumSignificantDigits: 3 });
}

/** Formats a number of bytes: "1.5 MiB". @param {Numeric} n */
export function size(n) {
  if (n == null) return absent;
  let value = Number(n);
  let unit = 0;
  for (; value >= 1024 && unit < sizeUnits.length - 1; unit++) value /= 1024;
  return `${Number(value.toFixed(unit === 0 || value >= 100 ? 0 : 1))} ${sizeUnits[unit]}`;
}

/** Returns the seconds of a protobuf duration such as "1.5s", or 0. @param {string | undefined} d */
export function seconds(d) {
  return d ? parseFloat(d) : 0;
}

/** Formats a protobuf duration or seconds with at most two units: "1h 30m". @param {string | number | null | undefined} d */
export function duration(d) {
  if (d == null) return absent;
  const s = typeof d === "string" ? seconds(d) : d;
  if (s === 0) return "0s";
  if (s < 0.9995) return `${Number((s * 1000).toPrecision(3))}ms`;
  if (s < 10) return `${Number(s.toFixed(1))}s`;
  const whole = Math.round(s);
  const [large, small] = whole >= 86400 ? ["d", "h"] : whole >= 3600 ? ["h", "m"] : whole >= 60 ? ["m", "s"] : ["s", "ms"];
  const rest = Math.floor((whole % timeUnits[large]) / timeUnits[small]);
  return `${Math.floor(whole / timeUnits[large])}${large}${rest ? ` ${rest}${small}` : ""}`;
}

/** Formats a timestamp in the browser's time zone. @param {string | number | undefined} t @param {boolean} [millis] */
export function time(t, millis = false) {
  if (!t) return absent;
  const date = new Date(t);
  const local = new Date(date.getTime() - date.getTimezoneOffset() * 60000);
  return local.toISOString().replace("T", " ").slice(0, millis ? -1 : -5);
}

/** Formats a timestamp relative to now: "5m ago", "in 2d". @param {string | undefined} t */
export function ago(t) {
  if (!t) return absent;
  const s = (Date.now() - Date.parse(t)) / 1000;
  if (Math.abs(s) < 2) return "just now";
  const rough = duration(Math.round(Math.abs(s))).split(" ")[0];
  return s > 0 ? `${rough} ago` : `in ${rough}`;
}

/** Capitalizes a message of the server and ends it with a period. @param {string} text */
export function sentence(text) {
  return text.replace(/^[a-z]+(?=[ :,])/, (word) => word[0].toUpperCase() + word.slice(1)).replace(/(?<![.?!])$/, ".");
}

/** Returns the line of a reason that names the error. In Python's tracebacks it is the last. @param {string} reason */
export function headline(reason) {
  const lines = reason.trim().split("\n");
  return lines[lines[0].startsWith("Traceback (") ? lines.length - 1 : 0];
}

/** Parses an unsigned 64-bit integer into the API's form. @param {string} text */
export function parseCount(text) {
  const digits = text.replace(/[,_\s]/g, "");
  if (!/^\d{1,20}$/.test(digits) || BigInt(digits) >= 1n << 64n) throw new Error("Enter a whole number that is 0 or more and fits in 64 bits.");
  return BigInt(digits).toString();
}

/** Parses a size such as "64MiB" into the API's form. @param {string} text */
export function parseSize(text) {
  const match = /^(\d+)(?:\.(\d+))?\s*([a-z]*)$/i.exec(text.trim());
  const unit = sizeUnits.findIndex((u) => u.toLowerCase() === (match?.[3] || "b").toLowerCase());
  if (!match || unit < 0) throw new Error("Enter a size such as 512KiB, 64MiB or 10GiB.");
  const fraction = match[2] ?? "";
  return parseCount(String((BigInt(match[1] + fraction) << BigInt(10 * unit)) / 10n ** BigInt(fraction.length)));
}

/** Parses a duration such as "1h30m" into the API's form. @param {string} text */
export function parseDuration(text) {
  const part = /(\d+(?:\.\d+)?)\s*(ms|[dhms])\s*/g;
  let total = 0;
  for (const [, n, unit] of text.matchAll(part)) total += Number(n) * timeUnits[unit];
  if (!/^\s*0?\s*$/.test(total ? text.replace(part, "") : text.replace(part, "0")) || !text.trim() || total > 3e11) {
    throw new Error("Enter a duration such as 30s, 1h30m or 7d.");
  }
  return `${Number(total.toFixed(3))}s`;
}

/** Formats bytes so that parseSize returns the same number. @param {Numeric} n */
export function exactSize(n) {
  if (n == null) return "";
  let value = BigInt(n);
  let unit = 0;
  for (; value > 0n && value % 1024n === 0n; unit++) value /= 1024n;
  return `${value}${sizeUnits[unit]}`;
}

/** Formats a protobuf duration so that parseDuration returns the same one. @param {string | undefined} d */
export function exactDuration(d) {
  if (d == null) return "";
  const s = seconds(d);
  const unit = ["d", "h", "m"].find((u) => s > 0 && s % timeUnits[u] === 0) ?? "s";
  return `${s / timeUnits[unit]}${unit}`;
}
