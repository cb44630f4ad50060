// @ts-check
// Passes on the questions of the server, which refuses a destructive request until it is confirmed.

import { ApiError, call } from "./api.js";
import { confirmDialog } from "./form.js";

/**
 * Makes a call whose request has the field confirm. If the server says what would be lost, a dialog asks, and the call is
 * repeated with that field. It throws if the user declines.
 * @param {string} method
 * @param {object} request
 * @returns {Promise<any>}
 */
export async function callAsking(method, request) {
  try {
    return await call(method, request);
  } catch (error) {
    if (!(error instanceof ApiError) || error.detail.reason !== "REASON_CONFIRMATION_REQUIRED") throw error;
    const confirmed = await confirmDialog({
      title: "Confirm the loss",
      message: `${error.message.charAt(0).toUpperCase()}${error.message.slice(1)}. This cannot be undone.`,
      action: "Continue",
      submit: () => Promise.resolve(),
    });
    if (!confirmed) throw new Error("Nothing was changed.", { cause: error });
    return call(method, { ...request, confirm: true });
  }
}
