// @ts-check
// The credential of this browser tab: a token that the user entered, or a sign-in at the cluster's
// identity provider.

const tokenKey = "varve.token";
const renewalKey = "varve.renewal";
const attemptKey = "varve.sign-in";

/** It emits "refused" when the server asks for a valid token. */
export const session = Object.assign(new EventTarget(), {
  token: () => sessionStorage.getItem(tokenKey) ?? "",
  signIn: (/** @type {string} */ token) => sessionStorage.setItem(tokenKey, token),
  signOut() {
    sessionStorage.removeItem(tokenKey);
    sessionStorage.removeItem(renewalKey);
  },
});

/** @param {string} key */
function stored(key) {
  return JSON.parse(sessionStorage.getItem(key) ?? "null");
}

/** @param {string} route @param {object} grant */
async function post(route, grant) {
  const body = JSON.stringify({ ...grant, redirectUri: location.origin + location.pathname });
  const response = await fetch(`oidc/${route}`, { method: "POST", headers: { "Content-Type": "application/json" }, body, redirect: "error",
    signal: AbortSignal.timeout(30_000) });
  if (!response.ok) throw new Error((await response.text()).trim().slice(0, 300));
  return response.json();
}

/** @param {{token: string, refreshToken: string, expiresIn: number}} granted */
function keep({ token, refreshToken, expiresIn }) {
  session.signIn(token);
  sessionStorage.setItem(renewalKey, JSON.stringify({ refreshToken, at: Date.now() + 1000 * (expiresIn - Math.min(expiresIn / 2, 60)) }));
}

/** Returns the host name of the provider at which people can sign in, or "". */
export async function provider() {
  try {
    return new URL((await (await fetch("oidc/provider")).json()).issuer).hostname;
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
  keep(await post("token", { code: query.get("code"), verifier: attempt.verifier }));
}

let renewing = Promise.resolve();

/** Returns the token, after renewing it if that is due. */
export async function currentToken() {
  renewing = renewing.then(renew); // A provider may accept a refresh token only once.
  await renewing;
  return session.token();
}

async function renew() {
  const renewal = stored(renewalKey);
  if (!renewal?.refreshToken || Date.now() < renewal.at) return;
  const before = session.token();
  sessionStorage.setItem(renewalKey, JSON.stringify({ ...renewal, at: Date.now() + 10_000 }));
  try {
    const granted = await post("token", { refreshToken: renewal.refreshToken });
    if (session.token() === before) keep(granted);
  } catch {
    // The old token works until it expires. Then the server's refusal opens the sign-in form.
  }
}
