// The settings, the state and the secret of a push.

import { base64Encode } from "@bufbuild/protobuf/wire";
import { timestampDate } from "@bufbuild/protobuf/wkt";
import type { DescribePushResponse } from "./gen/varve/v1/push_pb.js";
import { tagOf, toMs } from "./records.js";

export interface PushSettings {
  /** An http or https URL that the brokers' --push-allow admits. */
  url?: string;
  /** The most calls at once of each shard, 16 by default. */
  concurrency?: number;
  /** The longest time for one call of the URL, 30 s by default. */
  callTimeoutMs?: number;
  /** The jobs of each key run one at a time. In a feed, the key is the source. */
  ordered?: boolean;
  /** "whsec_" and 24 to 64 bytes in base64. The default is a random one. */
  secret?: string;
  /** As in the settings of a queue. */
  filter?: string;
  /**
   * Replaces all headers that go with every call, and {} removes them. Their values are never returned.
   * A push that has some needs them again when its URL gets another scheme, host or port.
   */
  headers?: Record<string, string>;
  /** That of every call. "" restores the default, which is to choose one from each value. */
  contentType?: string;
}

/** The settings of a push, and its newest results, which brokers keep only in memory. */
export interface PushInfo {
  url: string;
  concurrency: number;
  callTimeoutMs: number;
  /** A restore or an undelete has paused the queue. `configure({ paused: false })` resumes it. */
  pausedByRestore: boolean;
  /** Until when calls are also signed with the previous secret. */
  overlapEndTime?: Date;
  lastError: string;
  lastErrorTime?: Date;
  lastSuccessTime?: Date;
  /** The Content-Type of every call. If it is absent, the broker chooses one from each value. */
  contentType?: string;
  /** The names of the push's own headers. Their values are never returned. */
  headerNames?: string[];
  /** Sentences for the user, for example that the push is deleted when its stream expires. */
  warnings?: string[];
}

export function pushInfo({ push, pausedByRestore, lastError, warnings, ...r }: DescribePushResponse): PushInfo {
  const { url, concurrency, timeout, contentType, headerNames } = push!;
  const [overlapEndTime, lastErrorTime, lastSuccessTime] = [r.overlapEndTime, r.lastErrorTime, r.lastSuccessTime].map((time) => time && timestampDate(time));
  return {
    url, concurrency, callTimeoutMs: toMs(timeout), pausedByRestore, overlapEndTime, lastError, lastErrorTime, lastSuccessTime,
    contentType: contentType || undefined, headerNames, warnings,
  };
}

/** The errors do not show the values, which may be credentials. */
export function pushHeaders(headers: PushSettings["headers"]): { values: Record<string, string> } | undefined {
  if (headers === undefined) return undefined;
  // A Map or a Headers object has no fields, so it would remove all headers.
  if (tagOf(headers) !== "[object Object]") throw new TypeError("the headers of a push must be a plain object of names and values");
  for (const value of Object.values(headers)) {
    if (typeof value !== "string") throw new TypeError(`a header of the push has a value of type ${typeof value}: use a string`);
  }
  return { values: headers };
}

/** The client makes the secret, because one that the server has made would be lost with its response. */
export function chooseSecret(given?: string): string {
  if (given === "") throw new TypeError("the secret is empty: leave it out to get a random one");
  return given ?? `whsec_${base64Encode(crypto.getRandomValues(new Uint8Array(32)))}`;
}
