// @ts-check
// Access tokens: the caller's own, and those issued under it.

import { call } from "../lib/api.js";
import { session } from "../lib/session.js";
import { fill, h } from "../lib/dom.js";
import { confirmDialog, formDialog, showDialog, showSecret } from "../lib/form.js";
import { parseDuration, plural } from "../lib/format.js";
import { pagedTable } from "../lib/table.js";
import { badge, button, command, empty, header, notice, toast, when } from "../lib/ui.js";

const summary = "A token allows verbs on namespaces or streams. You see your own token and those issued under it.";

/** @param {import("../lib/router.js").Page} page */
export default async function ({ root, signal, reload }) {
  if (!session.token()) {
    await call("CatalogService/ListNamespaces", { pageSize: 1 }, signal); // If the cluster needs a token, this opens the sign-in form.
    fill(root, header("Tokens"), empty("This cluster does not require tokens",
      "Everyone who can connect has full access. To require tokens, start the brokers with:", command("varve server --auth")));
    return;
  }
  /** @type {{id: string, scopes: string[]}} */
  const { id: own, scopes } = (await call("TokenService/GetToken", {}, signal)).token;
  if (!scopes.some((scope) => scope.split(":")[0].includes("tokens"))) {
    fill(root, header("Tokens"), empty(`You are signed in as ${own}`, "Managing tokens needs the verb tokens. Your scopes are:",
      h("div", { class: "lines" }, scopes.map((scope) => h("code", {}, scope)))));
    return;
  }

  async function create() {
    const created = await createToken();
    const warning = "Copy the secret now. It is not stored, so it cannot be shown again.";
    if (created) await Promise.all([showSecret(`Created ${created.token.id}`, warning, created.secret), list.refresh()]);
  }

  async function enable(/** @type {string} */ id) {
    await call("TokenService/EnableToken", { id });
    toast(`Enabled the token ${id}.`);
    await list.refresh();
  }

  async function revoke(/** @type {string} */ id) {
    /** @type {any} */
    let result;
    await confirmDialog({
      title: `Revoke ${id}`,
      message: `The token and all tokens issued under it stop working within 5 seconds. This cannot be undone.${id === own ? " It is your own token, so you will be signed out." : ""}`,
      action: "Revoke",
      async submit() {
        result = await call("TokenService/RevokeToken", { id });
        toast(`Revoked ${plural(result.revoked, "token")}.`);
        if (id !== own) return list.refresh();
        session.signOut();
        reload();
      },
    });
    if (result?.remaining || result?.remainingIncomplete) await showRemaining(result, id !== own);
  }

  /** @type {ReturnType<typeof pagedTable>} */
  const list = pagedTable(signal, {
    label: "Tokens",
    none: empty("No tokens"),
    async fetch(pageToken) {
      const { tokens, nextPageToken } = await call("TokenService/ListTokens", { pageSize: 50, pageToken }, signal);
      return { rows: tokens, next: nextPageToken };
    },
    columns: [
      { title: "Token", cell: (/** @type {any} */ t) => h("div", { class: "badges" }, h("strong", { class: "wrap" }, t.id),
        t.id === own && badge("Yours", "info"), t.expired && badge("Expired", "bad"), t.disabled && badge("Disabled", "warn")) },
      { title: "Scopes", cell: (t) => h("div", { class: "lines" }, t.scopes?.map((/** @type {string} */ scope) => h("code", {}, scope))) },
      { title: "Created", optional: true, cell: (t) => when(t.createTime) },
      { title: "Expires", optional: true, cell: (t) => (t.expireTime ? when(t.expireTime) : "never") },
      { title: "Actions", actions: true, cell: (t) => [
        t.disabled && button("Enable", () => enable(t.id), { kind: "small", name: `Enable ${t.id}` }),
        t.id !== "root" && button("Revoke", () => revoke(t.id), { kind: "small danger", name: `Revoke ${t.id}` }),
      ] },
    ],
  });
  fill(root, header("Tokens", { summary, actions: button("Create token", create, { kind: "primary" }) }), list);
}

/** @typedef {{stream: string, queue?: string, creator?: string}} Work A varve.v1.RemainingWork. */

/**
 * Lists the pushes and feeds of revoked tokens, and offers to pause each.
 * @param {{remaining?: Work[], remainingIncomplete?: boolean}} revocation
 * @param {boolean} signedIn
 */
function showRemaining({ remaining = [], remainingIncomplete }, signedIn) {
  return showDialog("Pushes and feeds go on", [
    h("p", {}, "A revocation does not stop the pushes and feeds that a token has set up. Pause those that you do not trust."),
    remaining.map((work) => remainingRow(work, signedIn)),
    remainingIncomplete && notice("warn", "Not all pushes and feeds could be examined. The audit log shows who has set up each."),
  ]);
}

/** @param {Work} work @param {boolean} signedIn */
function remainingRow({ stream, queue, creator }, signedIn) {
  const name = queue ? `push ${queue} on ${stream}` : `feed ${stream}`;
  const action = h("span", {}, signedIn && button("Pause", async () => {
    if (queue) await call("QueueService/ConfigureQueue", { stream, group: queue, settings: { paused: true } });
    else await call("FeedPatternService/SetFeedPatterns", { stream, paused: true });
    fill(action, badge("paused", "warn"));
  }, { kind: "small", name: `Pause ${name}` }));
  const origin = creator ? `set up by ${creator}` : "its creator was not recorded";
  return h("div", { class: "badges" }, h("code", {}, name), h("span", { class: "muted" }, origin), action);
}

/** Returns the varve.v1.CreateTokenResponse, or undefined if the user cancels. */
function createToken() {
  /** @type {any} */
  let request;
  return formDialog({
    title: "Create token",
    intro: "The token cannot allow more or last longer than yours.",
    fields: [
      { name: "name", label: "Name", half: true, hint: "Up to 32 of a-z 0-9 _ -" },
      { name: "ttl", label: "Expires in", half: true, placeholder: "90d", parse: parseDuration, hint: "If it is empty, the token expires with yours." },
      { name: "scopes", label: "Scopes", type: "textarea", required: true, placeholder: "read,append:logs/app\nconsume:jobs/*", parse: (text) => text.trim().split(/\s+/),
        hint: "One VERBS:TARGET on each line. The verbs are read, append, consume, manage, tokens, cluster, monitor and all. A target is a namespace, a stream, a prefix with *, or * alone. " +
          "With group:NAMESPACE/NAME or group:NAMESPACE/PREFIX*, the token can use only those groups, queues and transactional ids, and other consumers cannot." },
    ],
    action: "Create",
    submit: (values) => (request = call("TokenService/CreateToken", values)),
  }).then(() => request?.catch(() => undefined)); // A token that is issued after the dialog was closed must still be shown.
}
