// @ts-check
// Tables: the list, and the keys of one table.

import { ApiError, call, hasCode, requestId } from "../lib/api.js";
import { decode, encode, preview, text, view, visible } from "../lib/bytes.js";
import { fill, h } from "../lib/dom.js";
import { confirmDialog, formDialog, search, showDialog } from "../lib/form.js";
import { duration, parseCount, parseDuration, seconds, size } from "../lib/format.js";
import { unlessHidden } from "../lib/rights.js";
import { go, href, remember } from "../lib/router.js";
import { scannedTable } from "../lib/scan.js";
import { pagedTable } from "../lib/table.js";
import { button, command, empty, facts, header, toast, when } from "../lib/ui.js";

/** @typedef {import("../lib/router.js").Page} Page */
/** @typedef {import("../lib/form.js").Field} Field */
/** @typedef {{table: string, incarnation: string}} Table The fields that name a table in a request. */
/** @typedef {{key: string, value: string, version: string, ttl?: string}} Entry */
/** @typedef {(method: string, request: object) => Promise<void>} Write */

/** @param {Page} page */
export default function (page) {
  const stream = page.params.get("stream");
  return stream ? showTable(page, stream) : showAll(page);
}

/** @param {Page} page */
function showAll(page) {
  fill(page.root,
    header("Tables", { summary: "A table is a compacted stream that holds the newest value of each key.", actions: button("Create table", createTable, { kind: "primary" }) }),
    scannedTable(page, {
      section: "tables", label: "Tables", method: "CatalogService/ListStreams", batch: 500,
      examine: (stream) => (stream.effective?.compact ? [stream] : []),
      none: unlessHidden("tables", empty("No tables", "Create one here, or on the command line.", command("varve kv create NAME"))),
      columns: [
        { title: "Table", cell: (t) => h("a", { href: href("tables", { stream: t.name }) }, t.name) },
        { title: "Shards", numeric: true, cell: (t) => t.shards },
        { title: "Created", numeric: true, cell: (t) => when(t.createTime) },
      ],
    }));
}

function createTable() {
  return formDialog({
    title: "Create table",
    fields: [
      { name: "stream", label: "Name", placeholder: "namespace/name", required: true },
      { name: "shards", label: "Shards", parse: parseCount, hint: "1 to 256. If it is empty, the namespace's default applies." },
    ],
    action: "Create",
    async submit(values) {
      const { stream } = await call("CatalogService/CreateStream", { ...values, settings: { compact: true, table: true } });
      go("tables", { stream: stream.name });
    },
  });
}

/** @param {Page} page @param {string} name */
async function showTable({ root, params, signal }, name) {
  const { stream } = await call("CatalogService/GetStream", { stream: name }, signal);
  /** @type {[string, string]} */
  const parent = ["Tables", href("tables")];
  const records = h("a", { href: href("streams", { stream: stream.name }) }, "Open the stream");
  if (!stream.effective?.compact) {
    fill(root, header(stream.name, { parent }), empty("This stream is not a table", "Only a stream that was created with compaction has keys to look up.", records));
    return;
  }
  const table = { table: stream.name, incarnation: stream.incarnation };
  const keys = h("div", { class: "stack" });
  const first = params.get("prefix") ?? "";
  let list = keyList(table, first, signal);
  fill(keys, list);
  fill(root,
    header(stream.name, { parent, summary: records, actions: [
      button("Look up key", () => lookUp(table)),
      button("Put key", async () => (await putKey(table)) && list.refresh(), { kind: "primary" }),
    ] }),
    h("div", { class: "toolbar" }, search("Key begins with", first, (prefix) => {
      remember("tables", { stream: stream.name, prefix });
      fill(keys, (list = keyList(table, prefix, signal)));
    })),
    keys);
}

/** @param {Table} table @param {string} prefix @param {AbortSignal} signal */
function keyList(table, prefix, signal) {
  /** @param {string} label @param {Entry} entry @param {() => Promise<boolean | void>} action @param {"small" | "small danger"} [kind] */
  const rowButton = (label, entry, action, kind = "small") =>
    button(label, async () => (await action()) && list.refresh(), { kind, name: `${label} ${(text(entry.key) ?? entry.key).slice(0, 100)}` });
  /** @type {ReturnType<typeof pagedTable>} */
  const list = pagedTable(signal, {
    label: "Keys",
    none: prefix ? empty("No key begins with this text") : empty("This table is empty", command(`varve kv put ${table.table} KEY VALUE`)),
    async fetch(pageToken) {
      const { entries = [], nextPageToken } = await call("TableService/ListKeys", { ...table, prefix: encode(prefix), pageSize: 50, pageToken }, signal);
      return { rows: entries.map((/** @type {any} */ e) => ({ value: "", ...e })), next: nextPageToken };
    },
    columns: [
      { title: "Key", cell: (/** @type {Entry} */ e) => h("div", { class: "elastic" }, preview(e.key)) },
      { title: "Value", optional: true, cell: (e) => h("div", { class: "elastic" }, preview(e.value)) },
      { title: "Expires in", numeric: true, optional: true, cell: (e) => duration(e.ttl) },
      { title: "Actions", actions: true, cell: (e) => [
        rowButton("View", e, () => showEntry(e)),
        rowButton("Edit", e, () => editKey(conditionalWriter(table, e, list.refresh), e)),
        rowButton("Delete", e, () => deleteKey(conditionalWriter(table, e, list.refresh), e), "small danger"),
      ] },
    ],
  });
  return list;
}

/** @param {Entry} entry */
function showEntry({ key, value, version, ttl }) {
  return showDialog("Key and value", [
    facts([["Version", h("code", {}, version)], ["Size of the value", size(decode(value).length)], ["Expires", ttl ? `in ${duration(ttl)}` : "never"]]),
    h("div", {}, h("h3", {}, "Key"), view(key)),
    h("div", {}, h("h3", {}, "Value"), view(value)),
  ]);
}

/** @type {Field} */
const keyField = { name: "key", label: "Key", required: true };

/** @param {string} label @param {boolean} [value] @returns {Field} */
const base64Field = (label, value = false) => ({ name: "base64", label, type: "checkbox", value });

/** @param {string} [value] @returns {Field} */
const ttlField = (value) => ({ name: "ttl", label: "Expires in", value, placeholder: "never", parse: parseDuration, hint: "A duration such as 30s, 12h or 7d." });

/** Returns the API's form of what the user typed. @param {string | undefined} typed @param {boolean} base64 */
function toBytes(typed = "", base64) {
  try {
    return encode(base64 ? decode(typed) : typed);
  } catch {
    throw new Error("The text is not valid base64.");
  }
}

/** @param {Table} table */
async function lookUp(table) {
  /** @type {Entry | undefined} */
  let found;
  const done = await formDialog({
    title: "Look up key", fields: [keyField, base64Field("The key is in base64")], action: "Look up",
    async submit({ key, base64 }) {
      found = { value: "", ...(await call("TableService/GetKey", { ...table, key: toBytes(key, base64) })).entry };
    },
  });
  if (done && found) await showEntry(found);
}

/** @param {Table} table */
function putKey(table) {
  const write = writer();
  return formDialog({
    title: "Put key",
    fields: [keyField, { name: "value", label: "Value", type: "textarea" }, base64Field("The key and the value are in base64"), ttlField(),
      { name: "replace", label: "Replace the value if the key exists", type: "checkbox" }],
    action: "Put",
    async submit({ key, value, base64, ttl, replace }) {
      await write("TableService/PutKey", { ...table, key: toBytes(key, base64), value: toBytes(value, base64), ttl, ifAbsent: !replace });
      toast("Stored the key.");
    },
  });
}

/** @param {Write} write @param {Entry} entry */
function editKey(write, entry) {
  const plain = text(entry.value);
  const binary = plain === undefined || plain.includes("\r"); // A text area changes carriage returns.
  const shownTtl = entry.ttl && `${Math.ceil(seconds(entry.ttl))}s`;
  return formDialog({
    title: "Edit value", intro: preview(entry.key),
    fields: [{ name: "value", label: "Value", type: "textarea", value: binary ? entry.value : plain }, base64Field("The value is in base64", binary), ttlField(shownTtl)],
    action: "Save",
    async submit({ value, base64, ttl }) {
      await write("TableService/PutKey", { value: toBytes(value, base64), ttl, keepTtl: ttl === (shownTtl && parseDuration(shownTtl)) });
      toast("Stored the key.");
    },
  });
}

/** @param {Write} write @param {Entry} entry */
function deleteKey(write, entry) {
  return confirmDialog({
    title: "Delete key", message: preview(entry.key), action: "Delete",
    async submit() {
      await write("TableService/DeleteKey", {});
      toast("Deleted the key.");
    },
  });
}

/**
 * Returns a function for the writes of one dialog. It repeats a write whose outcome is unknown under the same request id.
 * @returns {Write}
 */
function writer() {
  let last = { text: "", id: "" };
  return async (method, request) => {
    const text = JSON.stringify(request);
    if (text !== last.text) last = { text, id: requestId() };
    try {
      await call(method, { ...request, requestId: last.id });
    } catch (error) {
      if (isRefusal(error)) last.text = ""; // The server would give the same answer to this id.
      throw error;
    }
  };
}

/** Reports whether the key's state has made the server refuse a write. @param {unknown} error */
function isRefusal(error) {
  return error instanceof ApiError && ["REASON_KEY_EXISTS", "REASON_VERSION_MISMATCH"].includes(error.detail.reason);
}

/**
 * Returns a function that writes a key unless it has changed since the user last saw it. After a conflict, its error
 * shows the present value, and the next write applies to that.
 * @param {Table} table
 * @param {Entry} entry
 * @param {() => unknown} changed Called after a conflict.
 * @returns {Write}
 */
function conditionalWriter(table, { key, version }, changed) {
  const write = writer();
  return async (method, request) => {
    try {
      await write(method, { ...table, ...request, key, ifVersion: version });
    } catch (error) {
      if (!isRefusal(error)) throw error;
      changed();
      const found = await call("TableService/GetKey", { ...table, key }).catch((failed) => {
        if (!hasCode(failed, "not_found")) throw failed;
      });
      if (!found) throw new Error("The key was deleted or has expired, so nothing was written.", { cause: error });
      version = found.entry.version;
      const value = text(found.entry.value ?? "") ?? `${found.entry.value} in base64`;
      const shown = value.length > 500 ? `${value.slice(0, 500)}…` : value;
      throw new Error(`The key has changed, so nothing was written. Repeat this to go ahead all the same. Its value is now: ${visible(shown)}`, { cause: error });
    }
  };
}
