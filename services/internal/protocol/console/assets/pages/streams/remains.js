// @ts-check
// What a purge cannot remove at once.

import { h } from "../../lib/dom.js";
import { plural, time } from "../../lib/format.js";
import { notice } from "../../lib/ui.js";

/**
 * The fields that DeleteStreamResponse and DeleteStreamsResponse share.
 * @typedef {{oldVersionsKept?: boolean, feeds?: string[], copiesGoneTime?: string, deadLettersPending?: boolean, undeletedCopies?: string[]}} Remains
 */

export const oldVersionsWarning = "The bucket keeps old versions of deleted objects, and these still hold the records.";
export const unsafeWarning = "The bucket cannot be reached, so a restore could still undo the delete. The server keeps trying.";

/** Combines the remains of two pages. @param {Remains} a @param {Remains} b @returns {Remains} */
export function addRemains(a, b) {
  const times = [a, b].filter((r) => r.feeds?.length).map((r) => r.copiesGoneTime ?? "");
  const known = !times.includes(""); // One feed without a date leaves the whole without one.
  return {
    oldVersionsKept: a.oldVersionsKept || b.oldVersionsKept,
    feeds: [...new Set([...a.feeds ?? [], ...b.feeds ?? []])].sort(),
    copiesGoneTime: known ? times.sort((x, y) => Date.parse(x) - Date.parse(y)).at(-1) : undefined,
    deadLettersPending: a.deadLettersPending || b.deadLettersPending,
    undeletedCopies: [...new Set([...a.undeletedCopies ?? [], ...b.undeletedCopies ?? []])].sort(),
  };
}

/** Says which feeds may hold copies, and when they are erased. @param {Remains} remains */
export function copiesInFeeds({ feeds = [], copiesGoneTime, deadLettersPending }) {
  const when = copiesGoneTime ? `by ${time(copiesGoneTime)}` : "once the clock is verified and the feature safe-defaults is finalized";
  return feeds.length > 0 && [
    notice("warn",
      "Earlier snapshots keep the bytes of copies in feeds until they are deleted. " +
        `After a purge no reader gets the copies in these feeds, and they are erased ${when}.`,
      h("div", { class: "lines" }, feeds.map((feed) => h("code", {}, feed)))),
    deadLettersPending && notice("warn", "The dead letters of the copies can no longer be read or redriven. The server is still erasing them."),
  ];
}

/** Names the streams that an undelete has made of the purged ones, and counts those that the token may not list. @param {Remains} remains */
export function undeletedCopies({ undeletedCopies: copies = [] }) {
  const names = copies.filter((name) => !name.startsWith("?"));
  const hidden = copies.length - names.length;
  return [
    names.length > 0 && notice("warn",
      "An undelete has copied the records to these streams, which keep them until you purge them too.",
      h("div", { class: "lines" }, names.map((name) => h("code", {}, name)))),
    hidden > 0 && notice("warn",
      `An undelete has copied the records to ${plural(hidden, "stream")} that your token may not list, and they stay there. `,
      "To get the names, repeat the purge with a token that may list all streams."),
  ];
}
