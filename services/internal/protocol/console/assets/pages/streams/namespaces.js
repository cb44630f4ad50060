// @ts-check

import { call, requestId } from "../../lib/api.js";
import { callAsking } from "../../lib/confirm.js";
import { fill, h } from "../../lib/dom.js";
import { confirmDialog, formDialog, search } from "../../lib/form.js";
import { exactDuration, parseDuration } from "../../lib/format.js";
import { unlessHidden } from "../../lib/rights.js";
import { href, remember } from "../../lib/router.js";
import { pagedTable } from "../../lib/table.js";
import { button, empty, header, toast, when } from "../../lib/ui.js";
import { changedSettings, parseShards, retention, settingFields } from "./fields.js";
import { listTabs } from "./list.js";

/** @typedef {{name: string, revision: string, createTime: string, settings?: import("./stats.js").Settings}} Namespace */

/** @param {import("../../lib/router.js").Page} page */
export function namespaces({ root, params, signal, reload }) {
  const results = h("div", { class: "stack" });
  const thenReload = (/** @type {() => Promise<boolean>} */ dialog) => async () => (await dialog()) && reload();

  /** @type {import("../../lib/table.js").Column<Namespace>[]} */
  const columns = [
    { title: "Name", cell: (n) => h("a", { href: href("streams", { q: `^${n.name}/` }) }, n.name) },
    { title: "Creates streams", optional: true, cell: ({ settings: s }) => [s?.createOnAppend && "on append", s?.createOnRead && "on read"].filter(Boolean).join(", ") || "no" },
    { title: "Default shards", numeric: true, optional: true, cell: (n) => n.settings?.defaultShards || 1 },
    { title: "Default retention", optional: true, cell: (n) => retention(n.settings?.streams) },
    { title: "Default TTL", optional: true, cell: (n) => exactDuration(n.settings?.defaultTtl) || "none" },
    { title: "Group scopes", optional: true, cell: (n) => (n.settings?.requireGroupScopes ? "required" : "optional") },
    { title: "Created", optional: true, cell: (n) => when(n.createTime) },
    { title: "Actions", actions: true, cell: (n) => [
      button("Edit", thenReload(async () => edit((await call("CatalogService/GetNamespace", { namespace: n.name })).namespace)), { kind: "small", name: `Edit ${n.name}` }),
      button("Delete", thenReload(() => remove(n)), { kind: "small danger", name: `Delete ${n.name}` })] },
  ];

  function show(/** @type {string} */ text) {
    const prefix = text.trim();
    remember("streams", { view: "namespaces", q: prefix });
    fill(results, pagedTable(signal, {
      label: "Namespaces",
      columns,
      async fetch(pageToken) {
        const page = /^[a-z0-9._-]*$/.test(prefix) ? await call("CatalogService/ListNamespaces", { prefix, pageToken, pageSize: 25 }, signal) : {};
        return { rows: page.namespaces, next: page.nextPageToken };
      },
      none: unlessHidden("namespaces", prefix ? empty("No namespace matches") : empty("No namespaces yet", "A namespace holds the streams of one team or application, and their default settings.")),
    }));
  }

  const input = search("Search by prefix", params.get("q") ?? "", show);
  fill(root,
    header("Streams", { actions: button("Create namespace", thenReload(() => edit()), { kind: "primary" }) }),
    listTabs("Namespaces"), h("div", { class: "toolbar" }, input), results);
  show(input.value);
}

/** Changes a namespace, or creates one. @param {Namespace} [namespace] */
function edit(namespace) {
  const id = requestId();
  const own = namespace?.settings ?? {};
  return formDialog({
    title: namespace ? `Edit ${namespace.name}` : "Create namespace",
    intro: namespace && "The settings also apply to existing streams that have none of their own.",
    fields: [
      ...(namespace ? [] : [{ name: "name", label: "Name", required: true, hint: "Lower-case letters, digits, and . _ -" }]),
      { name: "defaultShards", label: "Default shards", placeholder: "1", value: String(own.defaultShards || ""), parse: parseShards },
      { name: "defaultTtl", label: "Default TTL", placeholder: "none", value: exactDuration(own.defaultTtl), parse: parseDuration,
        hint: "A new stream is deleted when it is unused for this long. Existing and compacted streams are not affected." },
      { name: "createOnAppend", label: "Create a missing stream on its first append", type: "checkbox", value: own.createOnAppend },
      { name: "createOnRead", label: "Create a missing stream on its first read", type: "checkbox", value: own.createOnRead },
      { name: "requireGroupScopes", label: "Require a group scope to use a group or a queue", type: "checkbox", value: own.requireGroupScopes },
    ],
    advanced: settingFields(own.streams),
    action: namespace ? "Save" : "Create",
    async submit(values) {
      const { name, createOnAppend, createOnRead, requireGroupScopes, defaultShards = 0, defaultTtl = "0s" } = values;
      const settings = { createOnAppend, createOnRead, requireGroupScopes, defaultShards, defaultTtl, streams: changedSettings(values, own.streams) };
      if (namespace) await callAsking("CatalogService/UpdateNamespace", { namespace: namespace.name, revision: namespace.revision, settings });
      else await call("CatalogService/CreateNamespace", { namespace: name.trim(), requestId: id, settings });
      toast(namespace ? "Saved the settings." : `Created ${name}.`);
    },
  });
}

/** @param {Namespace} namespace */
function remove({ name }) {
  return confirmDialog({
    title: "Delete namespace",
    message: `This deletes ${name} and its settings. It must have no streams.`,
    action: "Delete",
    submit: () => call("CatalogService/DeleteNamespace", { namespace: name }),
  });
}
