// @ts-check
// Deletes or purges all streams with a prefix: a dry run, a confirmation, and then one request for each page.

import { call } from "../../lib/api.js";
import { fill, h } from "../../lib/dom.js";
import { confirmDialog, formDialog, showDialog } from "../../lib/form.js";
import { count, plural } from "../../lib/format.js";
import { describe, notice } from "../../lib/ui.js";
import { addRemains, copiesInFeeds, undeletedCopies, oldVersionsWarning, unsafeWarning } from "./remains.js";

/** @typedef {{prefix: string, purge: boolean}} Selection */

const maxShown = 1000;

/** One pass over the pages of a prefix. After a failure, run continues with the page that has failed. */
class Pass {
  /** @type {{name: string, deletedBefore?: boolean}[]} The first maxShown streams. */
  shown = [];
  count = 0;
  safe = true;
  /** @type {import("./remains.js").Remains} */
  remains = {};
  complete = false;
  #stopped = false;
  #pageToken = "";
  #request;

  /** @param {Selection & {dryRun?: boolean}} request */
  constructor(request) {
    this.#request = request;
  }

  /** @param {() => void} [progress] Called after each page. */
  async run(progress) {
    while (!this.complete && !this.#stopped) {
      const { streams = [], nextPageToken, safe, ...remains } = await call("PrefixService/DeleteStreams", { ...this.#request, pageToken: this.#pageToken });
      this.shown.push(...streams.slice(0, maxShown - this.shown.length));
      this.count += streams.length;
      this.safe &&= Boolean(safe);
      this.remains = addRemains(this.remains, remains);
      this.#pageToken = nextPageToken;
      this.complete = !nextPageToken;
      progress?.();
    }
  }

  /** Ends run after the page that is under way. */
  stop() {
    this.#stopped = true;
  }
}

/** @param {string} suggested The prefix that the form begins with. @param {() => void} changed Called if streams may have been deleted. */
export async function deleteByPrefix(suggested, changed) {
  const found = await dryRun(suggested);
  if (!found) return;
  const deleted = await confirmAndDelete(found.selection, found.pass);
  if (!deleted) return;
  changed();
  await showResult(found.selection, deleted);
}

/** @param {string} suggested */
async function dryRun(suggested) {
  /** @type {{selection: Selection, pass: Pass} | undefined} */
  let found;
  const listed = await formDialog({
    title: "Delete by prefix",
    intro: "The next step lists the streams, and deletes nothing.",
    fields: [
      { name: "prefix", label: "Prefix", required: true, value: suggested, placeholder: "app/users/ada/", parse: (text) => text.trim(),
        hint: "The namespace and the beginning of the names. It ends in a slash, or in a * that stands for any characters." },
      { name: "purge", label: "Purge", type: "checkbox", hint: "Also delete, permanently, the records that snapshots keep, including those of streams that are deleted already." },
    ],
    action: "List streams",
    async submit({ prefix, purge }) {
      const pass = new Pass({ prefix, purge, dryRun: true });
      found = { selection: { prefix, purge }, pass };
      await pass.run();
      if (pass.complete && pass.count === 0) throw new Error("No stream has this prefix.");
    },
  });
  found?.pass.stop();
  return listed ? found : undefined;
}

/** Returns the pass that has deleted streams, unless the user has declined. @param {Selection} selection @param {Pass} listed */
async function confirmAndDelete(selection, listed) {
  const { prefix, purge } = selection;
  const verb = purge ? "Purge" : "Delete";
  const pass = new Pass(selection);
  const status = h("p", { class: "muted", role: "status" });
  /** @type {Promise<void> | undefined} */
  let running;
  await confirmDialog({
    title: `${verb} ${plural(listed.count, "stream")}`,
    message: h("div", { class: "stack" },
      h("p", {}, `This ${purge ? "purges" : "deletes"} every stream whose name begins with ${prefix.replace(/\*$/, "")}, including any that are created after this list was made. `,
        "The unfinished jobs and dead letters of their queues are lost. ",
        purge ? "No snapshot can bring them back." : "Only a snapshot that was taken earlier can bring them back. Copies in feeds stay."),
      names(listed),
      copiesInFeeds({ ...listed.remains, deadLettersPending: false }),
      status),
    typed: prefix,
    action: verb,
    async submit() {
      running = pass.run(() => fill(status, `${verb}d ${plural(pass.count, "stream")} so far.`));
      await running.catch((error) => {
        throw new Error(`${describe(error)} Some streams may be deleted already. Choose ${verb} again to continue.`);
      });
    },
  });
  if (!running) return undefined;
  pass.stop(); // The user may have closed the dialog before the last page.
  await running.catch(() => undefined); // The dialog has reported the failure.
  return pass;
}

/** @param {Selection} selection @param {Pass} pass */
function showResult({ prefix, purge }, pass) {
  return showDialog(`${purge ? "Purged" : "Deleted"} ${plural(pass.count, "stream")}`, [
    !pass.complete && notice("bad", `Streams with the prefix ${prefix} may remain, and more may be deleted than are listed. Delete by prefix again to finish.`),
    pass.count > 0 && names(pass),
    !pass.safe && notice("warn", unsafeWarning),
    pass.remains.oldVersionsKept && notice("warn", oldVersionsWarning),
    undeletedCopies(pass.remains),
    copiesInFeeds(pass.remains),
  ]);
}

/** @param {Pass} pass */
function names(pass) {
  const lines = pass.shown.map(({ name, deletedBefore }) => (deletedBefore ? `${name} (deleted before)` : name));
  if (pass.count > lines.length) lines.push(`and ${count(pass.count - lines.length)} more`);
  return h("pre", { class: "value names", tabindex: 0 }, lines.join("\n"));
}
