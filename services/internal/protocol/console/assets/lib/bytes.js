// @ts-check
// Converts and shows keys, values and headers, which the API sends as base64.

import { h } from "./dom.js";
import { size } from "./format.js";
import { indentJson } from "./json.js";

const previewLength = 160;
const maxTextLength = 256 << 10;
const maxHexBytes = 4 << 10;

/** @param {string} base64 */
export function decode(base64) {
  const binary = atob(base64);
  const bytes = new Uint8Array(binary.length);
  for (let i = 0; i < bytes.length; i++) bytes[i] = binary.charCodeAt(i);
  return bytes;
}

/** Returns the base64 of bytes, or of a text's UTF-8. @param {string | Uint8Array} data */
export function encode(data) {
  const bytes = typeof data === "string" ? new TextEncoder().encode(data) : data;
  return btoa(Array.from(bytes, (b) => String.fromCharCode(b)).join(""));
}

/** Returns the text of a value, or undefined if it is not printable UTF-8. @param {string} base64 */
export function text(base64) {
  try {
    const decoded = new TextDecoder("utf-8", { fatal: true, ignoreBOM: true }).decode(decode(base64));
    return /[^\P{Cc}\t\n\r]/u.test(decoded) ? undefined : decoded;
  } catch {
    return undefined;
  }
}

/** Escapes the characters that would reorder the text around them. @param {string} s */
export function visible(s) {
  return s.replace(/[\u202a-\u202e\u2066-\u2069]/g, (c) => `\\u${c.charCodeAt(0).toString(16)}`);
}

/** Shows the beginning of a value on one line. @param {string | undefined} base64 */
export function preview(base64) {
  if (!base64) return placeholder(base64);
  const s = text(base64);
  if (s !== undefined) return h("code", { class: "preview" }, visible(s.slice(0, previewLength)), s.length > previewLength && "…");
  const bytes = decode(base64);
  return h("code", { class: "preview" }, h("span", { class: "muted" }, `binary, ${size(bytes.length)}: `), hex(bytes.subarray(0, 16)), bytes.length > 16 && " …");
}

/** Shows a value in full: as indented JSON, as text, or as a hex dump. @param {string | undefined} base64 */
export function view(base64) {
  if (!base64) return placeholder(base64);
  const s = text(base64);
  const block = { class: "value", tabindex: 0 };
  const cut = (/** @type {boolean} */ is) => is && h("span", { class: "muted" }, `\n… ${size(decode(base64).length)} in total`);
  if (s === undefined) {
    const bytes = decode(base64);
    return h("pre", { ...block, class: "value hex" }, hexDump(bytes.subarray(0, maxHexBytes)), cut(bytes.length > maxHexBytes));
  }
  const tokens = s.length <= maxTextLength ? indentJson(s) : undefined;
  if (tokens) return h("pre", block, tokens.map((t) => (t.kind ? h("span", { class: `json-${t.kind}` }, visible(t.text)) : t.text)));
  return h("pre", block, visible(s.slice(0, maxTextLength)), cut(s.length > maxTextLength));
}

/** Saves a value as a file. @param {string} base64 @param {string} name */
export function download(base64, name) {
  const url = URL.createObjectURL(new Blob([decode(base64)], { type: "application/octet-stream" }));
  h("a", { href: url, download: name }).click();
  URL.revokeObjectURL(url);
}

/** @param {string | undefined} base64 */
function placeholder(base64) {
  return h("span", { class: "muted placeholder" }, base64 === "" ? "empty" : "null");
}

/** @param {Uint8Array} bytes */
function hex(bytes) {
  return Array.from(bytes, (b) => b.toString(16).padStart(2, "0")).join(" ");
}

/** @param {Uint8Array} bytes */
function hexDump(bytes) {
  const lines = [];
  for (let at = 0; at < bytes.length; at += 16) {
    const row = bytes.subarray(at, at + 16);
    const ascii = Array.from(row, (b) => (b >= 32 && b < 127 ? String.fromCharCode(b) : ".")).join("");
    lines.push(`${at.toString(16).padStart(4, "0")}  ${hex(row).padEnd(47)}  ${ascii}`);
  }
  return lines.join("\n");
}
