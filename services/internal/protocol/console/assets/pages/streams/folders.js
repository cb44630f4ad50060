// @ts-check
// Browses the names of streams by their slashes. The namespaces are the folders at the top.

import { call } from "../../lib/api.js";
import { fill, h } from "../../lib/dom.js";
import { unlessHidden } from "../../lib/rights.js";
import { href } from "../../lib/router.js";
import { pagedTable } from "../../lib/table.js";
import { badge, button, empty, header } from "../../lib/ui.js";
import { createStream } from "./edit.js";
import { columns as streamColumns, listTabs, nameCell } from "./list.js";

/** @typedef {{name: string, stats?: import("./stats.js").Stats}} Entry A stream, or a folder, which has no stats. */

const pageSize = 50;

/** @param {string} prefix */
const folderHref = (prefix) => href("streams", { view: "folders", prefix });

/** @param {string} folder It is empty or ends in a slash. @returns {import("../../lib/table.js").Column<Entry>[]} */
function columns(folder) {
  const name = (/** @type {Entry} */ entry) => {
    const text = entry.name.slice(folder.length);
    if (entry.stats) return nameCell(entry.stats, text);
    return [h("a", { href: folderHref(entry.name) }, text), badge(folder ? "folder" : "namespace")];
  };
  const figures = streamColumns.slice(1).map((column) => ({ ...column, cell: (/** @type {Entry} */ { stats }) => stats && column.cell(stats) }));
  return [{ title: "Name", cell: name }, ...figures];
}

/** Returns links to a folder and to each one above it. @param {string} folder */
function path(folder) {
  const parts = folder.split("/").slice(0, -1);
  return h("nav", { class: "wrap", "aria-label": "Folder" },
    h("a", { href: folderHref("") }, "All namespaces"),
    parts.map((part, i) => [" / ", h("a", { href: folderHref(`${parts.slice(0, i + 1).join("/")}/`) }, part)]));
}

/** @param {import("../../lib/router.js").Page} page */
export function folders({ root, params, signal }) {
  const prefix = params.get("prefix") ?? "";
  const folder = prefix.slice(0, prefix.lastIndexOf("/") + 1);
  fill(root,
    header("Streams", { actions: button("Create stream", () => createStream(folder || undefined), { kind: "primary" }) }),
    listTabs("Folders"),
    path(folder),
    pagedTable(signal, {
      label: "Folders and streams",
      columns: columns(folder),
      async fetch(pageToken) {
        const page = await call("ListingService/ListFolderStats", { prefix, pageSize, pageToken }, signal);
        return { rows: page.entries, next: page.nextPageToken };
      },
      none: unlessHidden("streams", empty("No streams here", "A slash in the name of a stream makes a folder, which exists while it has a stream.")),
    }));
}
