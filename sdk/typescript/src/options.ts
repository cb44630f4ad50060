// The names of all options, for the warning about an unknown one.

const call = ["signal", "timeoutMs"] as const;
const record = ["key", "headers", "delay"] as const;
const produce = [...call, "shard", "fenceToken", "ack", "compression", "incarnation"] as const;
const settings = [
  "retentionAgeMs", "retentionBytes", "retentionRecords", "maxRecordBytes", "segmentAgeMs", "ackArchive", "compact", "maxCompactionLagMs", "table",
] as const;

export const known = {
  call, record, settings,
  connect: ["token", "timeoutMs", "fetch", "onWarning", "serializer"],
  streams: [...call, "prefix"],
  deleteStreams: [...call, "purge", "dryRun"],
  namespace: [...call, "createOnAppend", "defaultTtlMs", "requireGroupScopes"],
  jwt: [...call, "ttlMs"],
  create: [...call, ...settings, "shards", "ttlMs", "contentType", "existOk"],
  feed: [...call, ...settings, "shards", "values", "existOk"],
  append: [...produce, "expectedOffset", ...record],
  appendMany: [...produce, "expectedOffset"],
  newRecord: [...record, "value"],
  producer: [...produce, "maxBuffered"],
  read: [...call, "cursor", "offset", "last", "start", "follow", "shard", "limit"],
  page: [...call, "shard", "before", "limit"],
  shard: [...call, "shard"],
  trim: [...call, "shard", "confirm"],
  update: [...call, "confirm"],
  fence: [...call, "shard", "strict"],
  close: [...call, "fenceToken"],
  group: ["start", "autoCommit", "skipTrimmed", "sessionTimeoutMs", "signal"],
  work: ["concurrency", "signal", "name"],
  queue: [
    "leaseMs", "maxAttempts", "maxUnfinished", "jobTimeoutMs", "ordered", "paused", "retryDelayMs", "maxRetryDelayMs", "rateLimit", "outageGraceMs", "filter",
    "expireJobs",
  ],
  job: [...call, "source"],
  jobs: [...call, "key", "all"],
  push: ["url", "concurrency", "callTimeoutMs", "ordered", "secret", "filter", "headers", "contentType"],
  rotate: [...call, "overlapMs", "secret"],
  write: [...call, "ttlMs", "ifAbsent", "ifVersion"],
  deleteKey: [...call, "ifVersion"],
  watch: [...call, "current"],
} as const;

export type Confirmable = { confirm?: boolean };

/** A call does not compile if its list lacks one of the options that its type has. */
export type OptionCheck = <T extends object, Name extends string>(
  method: string, given: T | undefined, names: readonly Name[] & ([keyof T] extends [Name] ? unknown : never),
) => void;

const maxWarnings = 100;

/** The result warns once of each unknown option of a method. */
export function optionCheck(warn: (message: string, error: unknown) => void): OptionCheck {
  const warned = new Set<string>();
  return (method, given: object | undefined, names: readonly string[]) => {
    for (const name in given) {
      if (names.includes(name) || warned.size >= maxWarnings || warned.has(`${method} ${name}`)) continue;
      warned.add(`${method} ${name}`);
      warn(`${method} got the unknown option "${name}"`, new TypeError(`the options are ${names.join(", ")}`));
    }
  };
}
