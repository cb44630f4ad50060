import { timestampDate } from "@bufbuild/protobuf/wkt";
import { Batch, prepare } from "./batch.js";
import { hasCode, ignoring, VarveError } from "./errors.js";
import { type FeedInfo, feedInfo } from "./feed.js";
import { CatalogService, type Stream as StreamInfo } from "./gen/varve/v1/catalog_pb.js";
import { ClosingService } from "./gen/varve/v1/closing_pb.js";
import { FeedPatternService, FeedService } from "./gen/varve/v1/feed_pb.js";
import { GrowthService } from "./gen/varve/v1/growth_pb.js";
import { StreamService } from "./gen/varve/v1/stream_pb.js";
import { withJson } from "./json.js";
import { type Confirmable, known } from "./options.js";
import { newPosition } from "./position.js";
import { type AppendOptions, checkAppendOptions, produce, Producer } from "./producer.js";
import { Reader, type ReadOptions } from "./reader.js";
import { type Position, type RecordInput, StoredRecord, toDuration } from "./records.js";
import { type PageOptions, readBackwards } from "./shard.js";
import { type CallOptions, randomId, type Transport } from "./transport.js";

export type { StreamInfo };

/** The settings of a stream. 0 removes one. */
export interface Settings {
  retentionAgeMs?: number;
  retentionBytes?: bigint;
  retentionRecords?: bigint;
  maxRecordBytes?: bigint;
  segmentAgeMs?: number;
  ackArchive?: boolean;
  compact?: boolean;
  maxCompactionLagMs?: number;
  table?: boolean;
}

export interface CreateOptions extends CallOptions {
  shards?: number;
  /** The stream is deleted once it has not been used for this long. The default is that of the namespace, and 0 means never. */
  ttlMs?: number;
  /** The type that HTTP clients see, such as "application/json". */
  contentType?: string;
  existOk?: boolean;
}

export interface FeedOptions extends CallOptions, Settings {
  shards?: number;
  /** With false, a copy only names its source. */
  values?: boolean;
  /** It accepts only a feed with the same patterns and `values`. */
  existOk?: boolean;
}

/** Where the records of a purged stream may remain. */
export interface PurgeResult {
  /** The feeds that may hold copies. No reader gets those any more. */
  feeds: string[];
  /** The bucket has the deletion, so a restore keeps it. Only a server of release 0.5.0 or earlier succeeds without that. */
  safe: boolean;
  /** The bucket has versioning, and keeps deleted objects until they are removed there. */
  oldVersionsKept: boolean;
  /** When the copies are erased. It may be absent until the feature safe-defaults is finalized. */
  copiesGoneTime?: Date;
  /** The dead letters of the copies can no longer be read, but the server is still erasing them. */
  deadLettersPending?: boolean;
  /**
   * The streams that an undelete has made of the purged one under other names, if any. They keep their records until they are purged.
   * For each that the token may not list, an entry begins with "?".
   */
  undeletedCopies?: string[];
}

type ShardOptions = CallOptions & { shard?: number };

/** Without `confirm`, a call that would lose data fails with "confirmation_required", and says what would be lost. */

function encodeSettings(s: Settings) {
  return { ...s, retentionAge: toDuration(s.retentionAgeMs), segmentAge: toDuration(s.segmentAgeMs), maxCompactionLag: toDuration(s.maxCompactionLagMs) };
}

function patternList(method: string, patterns: string | readonly string[]): string[] {
  const list = [patterns].flat();
  if (list.some((pattern) => typeof pattern !== "string")) throw new TypeError(`${method} needs a pattern such as "chat/*", or an array of them`);
  return list;
}

export async function describe(transport: Transport, stream: string, options?: CallOptions): Promise<StreamInfo> {
  return withJson((await transport.call(CatalogService.method.getStream, { stream }, "reads", options)).stream!);
}

/** A stream's name. It holds no resources. */
export class Stream {
  constructor(private readonly transport: Transport, readonly name: string) {}

  /** Stores one record exactly once. Its value is bytes, text, null, or anything else that JSON can express. */
  async append(value: unknown, options: RecordInput & AppendOptions = {}): Promise<Position> {
    this.transport.checkOptions("append", options, known.append);
    const batch = new Batch();
    batch.add(prepare(value, options, this.transport.serializer));
    return (await this.#store(batch, options))[0];
  }

  /**
   * Stores up to 4 MiB of records. Those of one shard are stored together or not at all.
   * If the stream was deleted or restored since this client last appended to it, one call fails to say so.
   */
  async appendMany(records: Iterable<RecordInput & { value: unknown }>, options: AppendOptions = {}): Promise<Position[]> {
    this.transport.checkOptions("appendMany", options, known.appendMany);
    const batch = new Batch();
    for (const record of records) {
      const isResult = record instanceof StoredRecord || Object.hasOwn(record, "mayHaveApplied");
      if (!isResult) this.transport.checkOptions("a record of appendMany", record, known.newRecord);
      batch.add(prepare(record.value, record, this.transport.serializer));
    }
    return this.#store(batch, options);
  }

  async #store(batch: Batch, options: AppendOptions): Promise<Position[]> {
    checkAppendOptions(options);
    // The producers of other calls may belong to another incarnation.
    const binding = this.transport.binding(options.incarnation ? `${this.name} ${options.incarnation}` : this.name);
    const { results, recordShards, incarnation } = await produce(this.transport, this.name, batch, options, binding);
    const byShard = new Map(results.map((r) => [r.shard, r]));
    return recordShards.map((shard) => newPosition(shard, byShard.get(shard)!.firstOffset++, incarnation, byShard.get(shard)!.lineage));
  }

  /** Returns a producer that appends in batches, and holds about `maxBuffered` bytes at most, 16 MiB by default. */
  producer(options: Omit<AppendOptions, "expectedOffset"> & { maxBuffered?: number } = {}): Producer {
    this.transport.checkOptions("producer", options, known.producer);
    checkAppendOptions(options);
    return new Producer(this.transport, this.name, options, options.maxBuffered ?? 16 << 20);
  }

  /** Reads all shards, unless the options name one. */
  read(options: ReadOptions = {}): Reader {
    this.transport.checkOptions("read", options, known.read);
    return new Reader(this.transport, this.name, options);
  }

  /** Returns the last records of a shard before an offset, newest first. Only the page at the start of the shard has fewer than `limit`. */
  readBackwards(options: PageOptions = {}): Promise<StoredRecord[]> {
    this.transport.checkOptions("readBackwards", options, known.page);
    return readBackwards(this.transport, this.name, options);
  }

  /** Returns the offset that the shard's next record will get. It needs `shard` if the stream has several. */
  async tail(options: ShardOptions = {}): Promise<bigint> {
    this.transport.checkOptions("tail", options, known.shard);
    const { tail, shards } = await this.transport.call(StreamService.method.checkTail, { stream: this.name, shard: options.shard }, "reads", options);
    if (options.shard === undefined && shards > 1) {
      throw new VarveError("invalid_argument", `${this.name} has ${shards} shards, each with its own offsets: choose one with shard`);
    }
    return tail;
  }

  /**
   * Refuses appends with another token, or with `strict` also without one.
   * It fences all shards unless `shard` is given, and returns the tail of that shard or else of shard 0. The token "" removes the fence.
   */
  async fence(token: string, options: ShardOptions & { strict?: boolean } = {}): Promise<bigint> {
    this.transport.checkOptions("fence", options, known.fence);
    if (typeof token !== "string") throw new TypeError('fence needs a token, or "" to remove the fence');
    const allShards = options.shard === undefined;
    const request = { stream: this.name, token, shard: options.shard, allShards, strict: options.strict };
    const { tail, fencedShards } = await this.transport.call(StreamService.method.fence, request, "once", options);
    if (allShards && !fencedShards && (await describe(this.transport, this.name, options)).shards > 1) {
      throw new VarveError("unspecified", "the server has fenced only shard 0: upgrade it, or fence each shard", { mayHaveApplied: true });
    }
    return tail;
  }

  /**
   * Deletes the records below an offset. It needs `shard` if the stream has several.
   * Unfinished jobs, and records that a feed has not copied, need `confirm`.
   */
  async trim(before: bigint, options: ShardOptions & Confirmable = {}): Promise<void> {
    this.transport.checkOptions("trim", options, known.trim);
    const { shard, confirm } = options;
    const { incarnation, shards } = await describe(this.transport, this.name, options);
    if (shard === undefined && shards > 1) {
      throw new VarveError("invalid_argument", `${this.name} has ${shards} shards, each with its own offsets: choose one with shard`);
    }
    await this.transport.call(StreamService.method.trim, { stream: this.name, incarnation, shard, before, confirm }, "idempotent", options);
  }

  async create(options: CreateOptions & Settings = {}): Promise<StreamInfo> {
    this.transport.checkOptions("create", options, known.create);
    const { shards, contentType, ttlMs } = options;
    const request = { stream: this.name, requestId: randomId(), shards, contentType, ttl: toDuration(ttlMs), settings: encodeSettings(options) };
    try {
      const { stream } = await this.transport.call(CatalogService.method.createStream, request, "idempotent", options);
      this.transport.forget(this.name);
      return withJson(stream!);
    } catch (error) {
      if (!options.existOk || !hasCode(error, "already_exists")) throw error;
      return describe(this.transport, this.name, options);
    }
  }

  /**
   * Creates the stream as a feed, which gets a copy of each new record of the matching streams in its namespace.
   * A pattern is a name without the namespace, in which "*" matches any characters.
   */
  async createFeed(patterns: string | readonly string[], options: FeedOptions = {}): Promise<StreamInfo> {
    this.transport.checkOptions("createFeed", options, known.feed);
    const feed = { patterns: patternList("createFeed", patterns), omitValues: !(options.values ?? true) };
    const request = { stream: this.name, requestId: randomId(), shards: options.shards, settings: encodeSettings(options), feed };
    try {
      return withJson((await this.transport.call(FeedService.method.createFeed, request, "idempotent", options)).stream!);
    } catch (cause) {
      if (!options.existOk || !hasCode(cause, "already_exists")) throw cause;
      const stream = await describe(this.transport, this.name, options);
      const sorted = (list: string[]) => [...new Set(list)].sort().join(" ");
      if (stream.feed?.omitValues === feed.omitValues && sorted(stream.feed.patterns) === sorted(feed.patterns)) return stream;
      throw new VarveError("already_exists", `${this.name} exists, but is not a feed with these patterns and values`, { cause });
    }
  }

  /**
   * Replaces all patterns of the feed. A stream that begins to match is copied from now on. The copies of one that no longer matches stay.
   * Removing a pattern from a feed that is behind needs `confirm`.
   */
  async setFeedPatterns(patterns: string | readonly string[], options?: CallOptions & Confirmable): Promise<StreamInfo> {
    this.transport.checkOptions("setFeedPatterns", options, known.update);
    const request = { patterns: patternList("setFeedPatterns", patterns), confirm: options?.confirm, ...await this.#exact(options) };
    return withJson((await this.transport.call(FeedPatternService.method.setFeedPatterns, request, "idempotent", options)).stream!);
  }

  async feedInfo(options?: CallOptions): Promise<FeedInfo> {
    this.transport.checkOptions("feedInfo", options, known.call);
    return feedInfo(await this.transport.call(FeedService.method.describeFeed, { stream: this.name }, "reads", options));
  }

  async info(options?: CallOptions): Promise<StreamInfo> {
    this.transport.checkOptions("info", options, known.call);
    return describe(this.transport, this.name, options);
  }

  /** Changes settings. They need `confirm` if they would delete records now. */
  async update(settings: Settings, options?: CallOptions & Confirmable): Promise<void> {
    this.transport.checkOptions("update", settings, known.settings);
    this.transport.checkOptions("update", options, known.update);
    const request = { stream: this.name, settings: encodeSettings(settings), confirm: options?.confirm };
    await this.transport.call(CatalogService.method.updateStream, request, "once", options);
  }

  /** Raises the number of shards. Most keys belong to another shard afterwards. */
  async grow(shards: number, options?: CallOptions): Promise<void> {
    this.transport.checkOptions("grow", options, known.call);
    await this.transport.call(GrowthService.method.growStream, { ...await this.#exact(options), shards }, "idempotent", options);
    this.transport.forget(this.name);
  }

  /** Refuses all further records, for good. Followers end after the last one. */
  async closeStream(options: CallOptions & { fenceToken?: string } = {}): Promise<void> {
    this.transport.checkOptions("closeStream", options, known.close);
    await this.transport.call(ClosingService.method.closeStream, { ...await this.#exact(options), fenceToken: options.fenceToken }, "idempotent", options);
  }

  /** Deletes the stream at once. The call and its repetitions fail until the bucket has recorded that. */
  async delete(options?: CallOptions): Promise<void> {
    this.transport.checkOptions("delete", options, known.call);
    // If the stream is gone, only the delete itself tells whether the bucket has an earlier one.
    const exact = await this.#exact(options).catch(ignoring("not_found", "stream_deleted"));
    await this.transport.call(CatalogService.method.deleteStream, exact ?? { stream: this.name }, exact ? "idempotent" : "once", options).catch((error: VarveError) => {
      if (!error.mayHaveApplied || !hasCode(error, "not_found", "stream_deleted")) throw error;
    });
    this.transport.forget(this.name);
  }

  /**
   * Deletes the stream, and permanently deletes what snapshots keep under its name. It may be deleted already.
   * The call is not retried after an unknown outcome, because it could reach a later stream of the same name.
   */
  async purge(options?: CallOptions): Promise<PurgeResult> {
    this.transport.checkOptions("purge", options, known.call);
    const response = await this.transport.call(CatalogService.method.deleteStream, { stream: this.name, whole: true }, "once", options);
    this.transport.forget(this.name);
    const { feeds, safe, oldVersionsKept, copiesGoneTime, deadLettersPending, undeletedCopies } = response;
    return {
      feeds, safe, oldVersionsKept, copiesGoneTime: copiesGoneTime && timestampDate(copiesGoneTime), deadLettersPending,
      ...(undeletedCopies.length > 0 && { undeletedCopies }),
    };
  }

  /** Keeps the retry of a change from reaching a later stream of the same name. */
  async #exact(options?: CallOptions) {
    return { stream: this.name, incarnation: (await describe(this.transport, this.name, options)).incarnation };
  }
}
