// @ts-check

import { ApiError, call, hasCode } from "../../lib/api.js";
import { decode, encode } from "../../lib/bytes.js";
import { formDialog } from "../../lib/form.js";
import { parseDuration } from "../../lib/format.js";
import { describe, toast } from "../../lib/ui.js";

/** @param {import("./stats.js").Stream} stream @param {string} shard The shard to propose, or "". */
export function appendRecord(stream, shard) {
  return formDialog({
    title: "Append record",
    fields: [
      { name: "value", label: "Value", type: "textarea" },
      { name: "key", label: "Key", required: stream.effective?.compact, placeholder: stream.effective?.compact ? "" : "null" },
      { name: "format", label: "Format", type: "select", half: true, options: [["text", "Text or JSON"], ["base64", "Base64 key and value"], ["null", "Null value"]] },
      { name: "shard", label: "Shard", type: "select", half: true, value: shard, options: [["", "Automatic"], ...shardOptions(stream)] },
      { name: "headers", label: "Headers", type: "textarea", placeholder: "content-type: application/json", hint: "One on each line, as name: value.", parse: parseHeaders },
      { name: "delay", label: "Delay", placeholder: "none", hint: "Queues deliver the record only after this time.", parse: parseDuration },
    ],
    action: "Append",
    async submit({ key, value = "", format, shard, headers = [], delay }) {
      if (delay) headers.push({ key: "varve-delay", value: encode(delay) });
      if (format === "null" && value) throw new Error("Clear the value, or choose another format.");
      const bytes = format === "base64" ? checkBase64 : encode;
      const record = { key: key && bytes(key), value: format === "null" ? undefined : bytes(value), headers };
      try {
        const result = await call("StreamService/Append", { stream: stream.name, incarnation: stream.incarnation, shard, records: [record] });
        toast(`Appended at offset ${result.firstOffset ?? 0} of shard ${result.shard ?? 0}.`);
      } catch (error) {
        if (!hasCode(error, "unreachable") && !(error instanceof ApiError && error.detail.applied === "APPLIED_UNKNOWN")) throw error;
        throw new Error(`${describe(error)} The record may have been stored, so look for it before you try again.`, { cause: error });
      }
    },
  });
}

/** @param {import("./stats.js").Stream} stream @returns {[string, string][]} */
export function shardOptions(stream) {
  return Array.from({ length: stream.shards }, (_, n) => [String(n), `Shard ${n}`]);
}

/** @param {string} text */
function checkBase64(text) {
  try {
    return encode(decode(text));
  } catch {
    throw new Error("The key or the value is not valid base64.");
  }
}

/** @param {string} text */
function parseHeaders(text) {
  return text.split("\n").filter((line) => line.trim()).map((line) => {
    const colon = line.indexOf(":");
    if (colon < 1) throw new Error("Write each header as name: value.");
    return { key: line.slice(0, colon).trim(), value: encode(line.slice(colon + 1).trim()) };
  });
}
