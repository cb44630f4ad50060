// @ts-check
// Unfinished transactions, and whom one of them holds back.

import { call } from "../lib/api.js";
import { visible } from "../lib/bytes.js";
import { fill, h } from "../lib/dom.js";
import { confirmDialog } from "../lib/form.js";
import { absent, count, duration } from "../lib/format.js";
import { unlessHidden } from "../lib/rights.js";
import { href } from "../lib/router.js";
import { table } from "../lib/table.js";
import { badge, button, card, empty, facts, header, load, when } from "../lib/ui.js";

/** @typedef {import("../lib/router.js").Page} Page */

const every = 5000;

/** @param {Page} page */
export default function (page) {
  const id = page.params.get("id");
  return id ? showOne(page, id) : showAll(page);
}

/** @param {Page} page */
function showAll({ root, signal }) {
  fill(root,
    header("Transactions", { summary: "Readers of a shard stop at the first record of an open transaction." }),
    load(signal, async () => {
      const { transactions = [] } = await call("TransactionService/ListTransactions", {}, signal);
      return table("Transactions", [
        { title: "Id", cell: (/** @type {any} */ t) => h("a", { class: "wrap", href: href("transactions", { id: t.producer.id }) }, visible(t.producer.id)) },
        { title: "State", cell: (t) => badge(t.state) },
        { title: "Began", cell: (t) => when(t.beginTime) },
        { title: "Shards", numeric: true, optional: true, cell: (t) => count(t.shardCount ?? 0) },
      ], transactions, unlessHidden("transactions", empty("No open transactions")));
    }, { every }));
}

/** @param {Page} page @param {string} id */
function showOne({ root, signal }, id) {
  const body = load(signal, async () => {
    const { transaction: t } = await call("TransactionService/DescribeTransaction", { id }, signal);
    return [
      card("Current or last transaction", facts([["State", t.state], ["Began", when(t.beginTime)], ["Timeout", duration(t.timeout)]])),
      card("Shards", table("Shards", [
        { title: "Stream", cell: (/** @type {any} */ s) => h("a", { href: href("streams", { stream: s.stream }) }, s.stream) },
        { title: "Shard", numeric: true, cell: (s) => s.shard ?? 0 },
        { title: "Records held back", numeric: true, cell: (s) => (s.heldBack?.unknownReason ? badge("unknown", "warn") : count(s.heldBack?.records ?? 0)) },
        { title: "Waiting groups", cell: (s) => h("span", { class: "wrap" }, s.heldBack?.groups?.join(", ") ?? absent) },
      ], t.shards ?? [], empty("No shard takes part"))),
    ];
  }, { every });

  async function abort() {
    const done = await confirmDialog({
      title: "Abort transaction",
      message: `This aborts the transaction that ${visible(id)} has open. Its producer gets an error.`,
      action: "Abort",
      submit: () => call("TransactionService/AbortTransaction", { id }),
    });
    if (done) await body.refresh();
  }

  fill(root, header(visible(id), { parent: ["Transactions", href("transactions")], actions: [button("Abort transaction", abort, { kind: "danger" })] }), body);
}
