// @ts-check
// The dialogs that create, change and delete a stream. Each names the incarnation that the user saw.

import { call, requestId } from "../../lib/api.js";
import { callAsking } from "../../lib/confirm.js";
import { confirmDialog, formDialog, showDialog } from "../../lib/form.js";
import { parseDuration, plural } from "../../lib/format.js";
import { go } from "../../lib/router.js";
import { toast } from "../../lib/ui.js";
import { changedSettings, parseShards, settingFields } from "./fields.js";
import { copiesInFeeds, undeletedCopies, oldVersionsWarning, unsafeWarning } from "./remains.js";

/** @typedef {import("./stats.js").Stream} Stream */

/** @param {string} [prefix] */
export function createStream(prefix) {
  const id = requestId();
  const [age, bytes, ...advanced] = settingFields();
  return formDialog({
    title: "Create stream",
    fields: [
      { name: "name", label: "Name", required: true, value: prefix, placeholder: "namespace/name", parse: (text) => text.trim() },
      { name: "shards", label: "Shards", placeholder: "the namespace's default", hint: "Records are ordered within a shard. You can add shards later.", parse: parseShards },
      { ...age, placeholder: "such as 7d" },
      { ...bytes, placeholder: "such as 10GiB" },
      { name: "compact", label: "Compact", type: "checkbox", hint: "Keep only the newest record of each key, as a table does. This cannot be changed later." },
    ],
    advanced: [...advanced, { name: "ttl", label: "TTL", half: true, placeholder: "inherited", hint: 'Deleted when unused for this long, or "never".',
      parse: (text) => (text.trim() === "never" ? "0s" : parseDuration(text)) }],
    action: "Create",
    async submit(values) {
      const settings = { ...changedSettings(values), compact: values.compact || undefined };
      const name = values.name.includes("/") ? values.name : `default/${values.name}`;
      const { stream } = await call("CatalogService/CreateStream", { stream: name, shards: values.shards, ttl: values.ttl, settings, requestId: id });
      toast(`Created ${stream.name}.`);
      go("streams", { stream: stream.name });
    },
  });
}

/** @param {Stream} stream */
export function editStream({ name, incarnation, revision, settings, effective }) {
  return formDialog({
    title: "Edit settings",
    intro: "An empty field takes its value from the namespace or the server; a retention age or size of \"unlimited\" inherits none.",
    fields: settingFields(settings, effective),
    action: "Save",
    async submit(values) {
      await callAsking("CatalogService/UpdateStream", { stream: name, incarnation, revision, settings: changedSettings(values, settings) });
      toast("Saved the settings.");
    },
  });
}

/** @param {Stream} stream */
export function addShards({ name, incarnation, shards }) {
  return formDialog({
    title: "Add shards",
    intro: "No record moves, but most keys go to another shard afterwards, so a key's newer records can be read before its older ones. Shards cannot be removed.",
    fields: [{ name: "shards", label: "Total shards", required: true, hint: `The stream has ${plural(shards, "shard")} now.`, parse: parseShards }],
    action: "Add shards",
    submit: (values) => call("GrowthService/GrowStream", { stream: name, incarnation, shards: values.shards }),
  });
}

/** @param {import("./stats.js").Stats} stats */
export function deleteStream({ stream: { name, incarnation } }) {
  return confirmDialog({
    title: "Delete stream",
    message: `This deletes ${name} with all its records, and the unfinished jobs and dead letters of its queues. `
      + "Only a snapshot that was taken earlier can bring it back. Copies in feeds stay.",
    typed: name,
    choices: [{ name: "whole", label: "Purge", type: "checkbox", hint: "Also delete, permanently, the records that snapshots keep." }],
    action: "Delete",
    async submit({ whole }) {
      const { safe, ...remains } = await call("CatalogService/DeleteStream", { stream: name, incarnation, whole });
      if (safe) toast(`Deleted ${name}.`);
      else toast(`Deleted ${name}. ${unsafeWarning}`, "warn");
      if (remains.oldVersionsKept) toast(oldVersionsWarning, "warn");
      if (remains.feeds || remains.undeletedCopies) await showCopies(remains);
      go("streams");
    },
  });
}

/** @param {import("./remains.js").Remains} remains */
function showCopies(remains) {
  document.querySelector("dialog")?.close("done");
  return showDialog(remains.undeletedCopies ? "Other streams hold copies" : "Feeds may hold copies", [undeletedCopies(remains), copiesInFeeds(remains)]);
}
