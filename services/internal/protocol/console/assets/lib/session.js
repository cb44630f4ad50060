// @ts-check
// The credential of this browser tab: a token that the user entered, or a sign-in at the cluster's
// identity provider.

const tokenKey = "varve.token";
const renewalKey = "varve.renewal";
const attemptKey = "varve.sign-in";
const requestLimit = 30_000; // In milliseconds.

/** It emits "refused" when the server asks for a valid token. */
export const session = Object.assign(new EventTarget(), {
  token: () => sessionStorage.getItem(tokenKey) ?? "",
  signIn: (/** @type {string} */ token) => sessionStorage.setItem(tokenKey, token),
  /** Returns why the sign-in could not be renewed, or "". @returns {string} */
  failure: () => stored(renewalKey)?.failure ?? "",
  signOut() {
    sessionStorage.removeItem(tokenKey);
    sessionStorage.removeItem(renewalKey);
  },
});

/** @param {string} key */
function stored(key) {
  return JSON.parse(sessionStorage.getItem(key) ?? "null");
}

class SignInError extends Error {
  /** @param {Response} response @param {string} text */
  constructor(response, text) {
    super(text.trim().slice(0, 600));
    this.final = response.status === 400;
    this.refreshToken = response.headers.get("Varve-Refresh-Token");
  }
}

/** @param {string} route @param {object} grant */
async function post(route, grant) {
  const body = JSON.stringify({ ...grant, redirectUri: location.origin + location.pathname });
  const response = await fetch(`oidc/${route}`, { method: "POST", headers: { "Content-Type": "application/json" }, body, redirect: "error",
    signal: AbortSignal.timeout(requestLimit) });
  if (!response.ok) throw new SignInError(response, await response.text());
  return response.json();
}

/** @param {{token: string, refreshToken: string, expiresIn: number}} granted */
function stateOf({ token, refreshToken, expiresIn }) {
  const expires = Date.now() + 1000 * expiresIn;
  return { token, renewal: { refreshToken, expires, at: expires - 1000 * Math.min(expiresIn / 2, 60) } };
}

/** @param {{token: string, renewal: object}} state */
function keep({ token, renewal }) {
  session.signIn(token);
  sessionStorage.setItem(renewalKey, JSON.stringify(renewal));
}

/** Returns the host name of the provider at which people can sign in, or "". */
export async function provider() {
  try {
    return new URL((await (await fetch("oidc/provider", { signal: AbortSignal.timeout(requestLimit) })).json()).issuer).hostname;
  } catch {
    return "";
  }
}

/** Leaves the console for the provider's page. */
export async function visitProvider() {
  const { url, state, verifier } = await post("start", {});
  sessionStorage.setItem(attemptKey, JSON.stringify({ state, verifier, page: location.hash }));
  location.assign(url);
}

/** Completes the sign-in if the browser has just returned from the provider. */
export async function returnFromProvider() {
  const query = new URLSearchParams(location.search);
  const attempt = stored(attemptKey);
  if (!query.has("state")) return;
  const ours = attempt?.state === query.get("state");
  history.replaceState(null, "", location.pathname + (ours ? attempt.page : ""));
  if (!ours) return; // Another site must not sign this tab in.
  sessionStorage.removeItem(attemptKey);
  if (query.has("error")) throw new Error(`The provider has refused the sign-in: ${query.get("error_description") ?? query.get("error")}`);
  keep(stateOf(await post("token", { code: query.get("code"), verifier: attempt.verifier })));
}

// A provider may end a sign-in whose refresh token is used twice. A duplicated tab has the same one,
// so one tab makes each attempt to renew, and tells the others the result.
let renewing = Promise.resolve();
let adopted = new AbortController();
const tabs = new BroadcastChannel(renewalKey);
tabs.onmessage = (/** @type {MessageEvent} */ event) => adopt(event.data);

/** @param {{used: string, token: string, renewal: object}} result */
function adopt(result) {
  if (stored(renewalKey)?.refreshToken !== result.used) return;
  keep(result);
  adopted.abort();
}

/** Returns the token, after renewing it if that is due. */
export async function currentToken() {
  renewing = renewing.then(renewIfDue);
  await renewing;
  const renewal = stored(renewalKey);
  // The refusal of an expired token would sign the tab out, although a later renewal may succeed.
  if (renewal?.refreshToken && renewal.failure && Date.now() >= renewal.expires) throw new Error(`The sign-in cannot be renewed now: ${renewal.failure}`);
  return session.token();
}

async function renewIfDue() {
  const renewal = stored(renewalKey);
  if (!renewal?.refreshToken || Date.now() < renewal.at) return;
  adopted = new AbortController();
  await lock(`${renewalKey} ${renewal.at}`, adopted.signal);
  if (stored(renewalKey)?.at !== renewal.at) return;
  const token = session.token(), used = renewal.refreshToken;
  const state = await post("token", { refreshToken: used, token }).then(stateOf, (error) => ({
    token, // It works until it expires.
    renewal: { ...renewal, refreshToken: error.final ? "" : error.refreshToken ?? used, at: Date.now() + 10_000, failure: error.message },
  }));
  adopt({ used, ...state });
  tabs.postMessage({ used, ...state });
}

/**
 * Waits for a lock among the tabs, or for the signal. The lock is kept until a request has ended and its result has reached them.
 * @param {string} name @param {AbortSignal} signal
 */
async function lock(name, signal) {
  if (!navigator.locks) return; // They need HTTPS or localhost.
  await new Promise((resolve) => {
    navigator.locks.request(name, { signal }, (held) => {
      resolve(held);
      return new Promise((release) => setTimeout(release, 2 * requestLimit));
    }).catch(resolve);
  });
}
