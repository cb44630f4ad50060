// @ts-check
// What the token of this tab allows, and whether it is still valid.

import { call } from "./api.js";
import { session } from "./session.js";
import { empty } from "./ui.js";

/** The milliseconds between two checks of the token. */
const checkEvery = 2000;

let known = { token: "", scopes: /** @type {string[]} */ ([]) };

/** Asks the server about the token. A refusal opens the sign-in form, as it does after any call. */
async function check() {
  if (!session.token()) return;
  try {
    const { scopes = [] } = (await call("TokenService/GetToken")).token;
    known = { token: session.token(), scopes };
  } catch {
    // The page's own calls report the failure. Until the next check, the token counts as limited.
  }
}

/** Waits until the rights of a new token are known. */
export async function learnRights() {
  if (known.token !== session.token()) await check();
}

/** Checks the token again and again, so that a page without calls of its own does not outlive a revocation. */
export async function watchToken() {
  for (;;) {
    await new Promise((resolve) => setTimeout(resolve, checkEvery));
    await check();
  }
}

/** @typedef {"namespaces" | "streams" | "tables" | "transactions" | "groups" | "queues"} Kind */

/** Reports whether the token sees all objects of a kind. @param {Kind} kind */
function seesAll(kind) {
  if (known.token !== session.token()) return false;
  const restrictsGroups = known.scopes.some((scope) => scope.startsWith("group:")) && !known.scopes.includes("group:*");
  if (restrictsGroups && ["transactions", "groups", "queues"].includes(kind)) return false;
  const needed = ["groups", "queues"].includes(kind) ? ["consume"] : ["read", "append", "consume", "manage"];
  const everywhere = known.scopes.flatMap((scope) => /^([a-z,]+):\*$/.exec(scope)?.[1].split(",") ?? []);
  return needed.some((verb) => everywhere.includes(verb));
}

/**
 * Returns what an empty list shows. The server leaves out what the token may not see, so `none` is true only for a
 * token that sees everything.
 * @param {Kind} kind
 * @param {HTMLElement} none
 */
export function unlessHidden(kind, none) {
  if (!session.token() || seesAll(kind)) return none;
  return empty(`No ${kind} that your token may see`, known.scopes.length > 0 && `There may be others. Your scopes are: ${known.scopes.join(" ")}`);
}
