// @ts-check
// The client of the public Connect API. Messages are protobuf JSON: 64-bit integers are strings,
// bytes are base64, and a field with its zero value is absent unless it is declared optional.

import { currentToken, session } from "./session.js";

/** The failure of a call. */
export class ApiError extends Error {
  /**
   * @param {string} code A Connect code such as "not_found", or "unreachable" if no answer came.
   * @param {string} message
   * @param {any} [detail] The varve.v1.ErrorDetail, if the server sent one.
   */
  constructor(code, message, detail = {}) {
    super(message);
    this.code = code;
    this.detail = detail;
  }
}

/**
 * Reports whether an error is an ApiError with one of the codes.
 * @param {unknown} error
 * @param {string[]} codes
 */
export function hasCode(error, ...codes) {
  return error instanceof ApiError && codes.includes(error.code);
}

/** The methods that change nothing, and the milliseconds for which they are repeated. */
const readOnly = /\/(Get|List|Describe|Read|ClusterStatus)/;
const retryFor = 5000;
/** The milliseconds without a byte after which such a call fails, and any other. */
const [readSilence, writeSilence] = [20_000, 60_000];

/**
 * Makes a unary call. One that changes nothing is repeated while the server is unavailable, as it
 * is for a moment during an election or while a shard begins to hibernate.
 * @param {string} method Such as "CatalogService/GetStream".
 * @param {object} [request]
 * @param {AbortSignal} [signal]
 * @returns {Promise<any>}
 */
export async function call(method, request = {}, signal) {
  const deadline = performance.now() + retryFor;
  for (let delay = 100; ; delay = Math.min(2 * delay, 1000)) {
    try {
      return await callOnce(method, request, signal);
    } catch (error) {
      if (!hasCode(error, "unavailable") || !readOnly.test(method) || performance.now() > deadline) throw error;
    }
    await new Promise((resolve) => setTimeout(resolve, delay));
  }
}

/** @param {string} method @param {object} request @param {AbortSignal} [signal] */
async function callOnce(method, request, signal) {
  const token = await currentToken();
  /** @type {Record<string, string>} */
  const headers = { "Content-Type": "application/json", "Connect-Protocol-Version": "1" };
  if (token) headers.Authorization = `Bearer ${token}`;
  let response, body;
  try {
    const silence = readOnly.test(method) ? readSilence : writeSilence;
    ({ response, body } = await fetchText(`varve.v1.${method}`, { method: "POST", headers, body: JSON.stringify(request), signal, redirect: "error" }, silence));
  } catch {
    signal?.throwIfAborted();
    throw new ApiError("unreachable", "The broker does not answer. Check that it is running and that you can reach it.");
  }
  if (response.ok) return JSON.parse(body);
  const error = decodeError(response.status, body);
  if (error.code === "unauthenticated" && token === session.token()) session.dispatchEvent(new Event("refused"));
  throw error;
}

/**
 * Fetches a whole response, and fails when nothing of it arrives for some time.
 * @param {string} url
 * @param {RequestInit} init
 * @param {number} silence In milliseconds.
 */
async function fetchText(url, init, silence) {
  init.signal?.throwIfAborted();
  const controller = new AbortController();
  const abort = () => controller.abort();
  init.signal?.addEventListener("abort", abort);
  let timer = setTimeout(abort, silence);
  try {
    const response = await fetch(url, { ...init, signal: controller.signal });
    const reader = response.body?.pipeThrough(new TextDecoderStream()).getReader();
    for (let body = ""; ; ) {
      const next = await reader?.read();
      if (!next || next.done) return { response, body };
      body += next.value;
      clearTimeout(timer);
      timer = setTimeout(abort, silence);
    }
  } finally {
    clearTimeout(timer);
    init.signal?.removeEventListener("abort", abort);
  }
}

/** Returns an id that makes it safe to repeat a request. */
export function requestId() {
  return Array.from(crypto.getRandomValues(new Uint8Array(16)), (b) => b.toString(16).padStart(2, "0")).join("");
}

/**
 * @param {number} status
 * @param {string} body
 */
function decodeError(status, body) {
  try {
    const { code, message, details } = JSON.parse(body);
    if (typeof code === "string") return new ApiError(code, message || code, details?.[0]?.debug);
  } catch {
    // A proxy, or the server's check of the page's origin, answers with plain text.
  }
  /** @type {Record<number, string>} */
  const codes = { 401: "unauthenticated", 404: "unimplemented", 502: "unavailable", 503: "unavailable", 504: "unavailable" };
  return new ApiError(codes[status] ?? "unknown", `${body.trim().slice(0, 300)} (HTTP ${status})`);
}
