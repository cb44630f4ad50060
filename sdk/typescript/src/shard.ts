import { VarveError } from "./errors.js";
import { Format } from "./gen/varve/v1/record_pb.js";
import { type ReadRequest, StreamService } from "./gen/varve/v1/stream_pb.js";
import { decodePage, decodeRecord, type Page } from "./pages.js";
import type { StoredRecord } from "./records.js";
import type { CallOptions, Transport } from "./transport.js";

export interface PageOptions extends CallOptions {
  /** It is required if the stream has several. */
  shard?: number;
  /** The page ends before this offset. The default is the end of the shard. */
  before?: bigint | number | string;
  /** The default is 100. */
  limit?: number;
}

type Request = Pick<ReadRequest, "stream" | "start" | "maxRecords" | "incarnation" | "lineage"> & { clamp?: boolean };

/** Returns one response with committed records of a shard. */
export async function readShard(transport: Transport, request: Request, options: CallOptions & { shard?: number }): Promise<Page> {
  const whole = { ...request, shard: options.shard, format: Format.RECORDS, allowGaps: true, stopAtTransaction: true, stopInGap: true };
  const page = (await transport.call(StreamService.method.read, whole, "reads", { ...options, decode: decodePage })) as Page;
  if (options.shard === undefined && page.shards > 1) {
    throw new VarveError("invalid_argument", `stream ${request.stream} has ${page.shards} shards, each with its own offsets: set the option shard`);
  }
  return page;
}

const maxWindow = 10_000;

/** Reads ever larger windows of earlier offsets until it has enough records, because compaction and transactions leave gaps. */
export async function readBackwards(transport: Transport, stream: string, options: PageOptions): Promise<StoredRecord[]> {
  const { before, limit = 100 } = options;
  if (!Number.isInteger(limit) || limit < 1) throw new RangeError("limit must be a positive integer");
  const start = before == null ? { case: "beforeTail" as const, value: 0n } : { case: "offset" as const, value: BigInt(before) };
  const { incarnation, lineage, startOffset, nextOffset } = await readShard(transport, { stream, start, maxRecords: 0n, clamp: true }, options);
  let [records, end] = [[] as StoredRecord[], nextOffset];
  for (let window = limit; records.length < limit && end > startOffset; window = Math.min(2 * window, maxWindow)) {
    const from = end - startOffset > window ? end - BigInt(window) : startOffset;
    const found: StoredRecord[] = [];
    for (let at = from; at < end; ) {
      const page = await readShard(transport, { stream, incarnation, lineage, start: { case: "offset", value: at }, maxRecords: end - at, clamp: true }, options);
      for (const encoded of page.encoded) found.push(decodeRecord(encoded, page.shard));
      at = page.nextOffset > at ? page.nextOffset : end;
    }
    records = [...found.filter((record) => record.offset < end), ...records].slice(-limit);
    end = from;
  }
  return records.reverse();
}
