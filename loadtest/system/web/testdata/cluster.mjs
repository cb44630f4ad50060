// The cluster that the Go test started for this script.

/** @type {{name: string, url: string, pid: number, keyHash?: string}[]} */
export const brokers = JSON.parse(process.env.VARVE_BROKERS);

/** The root token, or "" if the cluster needs no token. */
export const rootToken = process.env.VARVE_TOKEN;

/** The longest wait for a condition, in milliseconds. Only a failing test waits this long. */
export const waitLimit = Number(process.env.WAIT_LIMIT_MS ?? 120_000);

/** Calls a method of the Connect API, such as "CatalogService/GetStream", and returns the response. */
export async function call(method, request = {}, { broker = brokers[0], token = rootToken } = {}) {
  const response = await fetch(`${broker.url}/varve.v1.${method}`, {
    method: "POST",
    headers: { "Content-Type": "application/json", ...(token && { Authorization: `Bearer ${token}` }) },
    body: JSON.stringify(request),
    signal: AbortSignal.timeout(waitLimit),
  });
  const body = await response.json();
  if (!response.ok) {
    throw Object.assign(new Error(`${method}: ${body.code}: ${body.message}`), { code: body.code });
  }
  return body;
}

/** Calls attempt until it does not throw, and returns its result. After waitLimit it throws the last error. */
export async function eventually(attempt) {
  const deadline = Date.now() + waitLimit;
  for (;;) {
    try {
      return await attempt();
    } catch (error) {
      if (Date.now() > deadline) throw error;
    }
    await new Promise((resolve) => setTimeout(resolve, 100));
  }
}
