// Deletes the streams whose names begin with a prefix.

import { timestampMs } from "@bufbuild/protobuf/wkt";
import { VarveError } from "./errors.js";
import { type DeleteStreamsResponse, PrefixService } from "./gen/varve/v1/prefix_pb.js";
import { withJson } from "./json.js";
import { known } from "./options.js";
import type { PurgeResult } from "./stream.js";
import type { CallOptions, Transport } from "./transport.js";

export interface DeleteStreamsOptions extends CallOptions {
  /** Purges the streams as `Stream.purge` does, and also the names that are deleted already. */
  purge?: boolean;
  /** Only returns what the call would delete. */
  dryRun?: boolean;
}

/** A stream that a call has deleted or purged. */
export interface DeletedStream {
  name: string;
  incarnation: bigint;
  /** It was deleted already, so the call only purges it. */
  deletedBefore: boolean;
}

/** The streams of a prefix. Of the other fields, only `safe` is set without a purge. */
export interface DeleteResult extends PurgeResult {
  streams: DeletedStream[];
}

/** Other calls only warn of an unknown option. Here, a misspelled `dryRun` would delete the streams. */
function refuseUnknownOptions(options: DeleteStreamsOptions): void {
  if (typeof options !== "object") throw new TypeError("deleteStreams needs an object as its options, such as { dryRun: true }");
  const names: readonly string[] = known.deleteStreams;
  const unknown = Object.keys(options).find((name) => !names.includes(name));
  if (unknown !== undefined) throw new TypeError(`deleteStreams got the unknown option "${unknown}": the options are ${names.join(", ")}`);
}

export async function deleteStreams(transport: Transport, prefix: string, options: DeleteStreamsOptions): Promise<DeleteResult> {
  refuseUnknownOptions(options);
  const { purge, dryRun } = options;
  const request = { prefix, purge, dryRun, pageToken: "" };
  const pages: DeleteStreamsResponse[] = [];
  try {
    do {
      const page = await transport.call(PrefixService.method.deleteStreams, request, dryRun ? "reads" : "idempotent", options);
      pages.push(page);
      if (!dryRun) page.streams.forEach((stream) => transport.forget(stream.name));
      request.pageToken = page.nextPageToken;
    } while (request.pageToken);
  } catch (error) {
    const deletedSome = pages.length > 0 && !dryRun;
    if (deletedSome && error instanceof VarveError) error.mayHaveApplied = true;
    throw error;
  }
  return merge(pages);
}

function merge(pages: DeleteStreamsResponse[]): DeleteResult {
  const undeletedCopies = [...new Set(pages.flatMap((page) => page.undeletedCopies))].sort();
  return withJson({
    streams: pages.flatMap((page) => page.streams).map(({ name, incarnation, deletedBefore }) => ({ name, incarnation, deletedBefore })),
    feeds: [...new Set(pages.flatMap((page) => page.feeds))].sort(),
    safe: pages.every((page) => page.safe),
    oldVersionsKept: pages.some((page) => page.oldVersionsKept),
    copiesGoneTime: copiesGoneTime(pages),
    deadLettersPending: pages.some((page) => page.deadLettersPending),
    ...(undeletedCopies.length > 0 && { undeletedCopies }),
  });
}

/** Returns the latest time of the pages that have copies, or nothing if one of them has no time. */
function copiesGoneTime(pages: DeleteStreamsResponse[]): Date | undefined {
  let latest: number | undefined;
  for (const page of pages) {
    if (page.feeds.length === 0) continue;
    if (!page.copiesGoneTime) return undefined;
    latest = Math.max(latest ?? 0, timestampMs(page.copiesGoneTime));
  }
  return latest === undefined ? undefined : new Date(latest);
}
