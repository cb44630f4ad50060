// The state of a queue, and of one job.

import { timestampDate, timestampMs } from "@bufbuild/protobuf/wkt";
import { JobState, type JobStatus as JobMessage, type ListedJob as ListedMessage } from "./gen/varve/v1/job_pb.js";
import type { DescribeQueueResponse, QueueShard } from "./gen/varve/v1/queue_pb.js";
import { withJson } from "./json.js";
import { splitReason } from "./lease.js";
import { newPosition } from "./position.js";
import type { Position } from "./records.js";

/** The state of a job in one queue. */
export interface JobStatus {
  /** "removed" means that the stream no longer has the record. */
  state: "waiting" | "delayed" | "running" | "retrying" | "done" | "dead" | "cancelled" | "removed";
  /** The number of failed attempts. It is not kept for a job that is done or cancelled. */
  failures: number;
  /** Why the last attempt failed. Only a dead letter keeps it through a change of leader. */
  reason: string;
  stack?: string;
  dueTime?: Date;
  startTime?: Date;
  deadLetterId?: bigint;
  redriven: boolean;
}

export function jobStatus({ state, failures, reason, dueTime, startTime, deadLetterId, redriven }: JobMessage): JobStatus {
  return withJson({
    state: JobState[state].toLowerCase() as JobStatus["state"], failures, ...splitReason(reason),
    dueTime: dueTime && timestampDate(dueTime), startTime: startTime && timestampDate(startTime), deadLetterId, redriven,
  });
}

/** An unfinished job. */
export interface ListedJob extends Omit<JobStatus, "state"> {
  /** "blocked" means that the job waits for an earlier job of its key, which `status` reports as "waiting". */
  state: JobStatus["state"] | "blocked";
  /** It names the job in `status`, `cancel` and `retryNow`. In a feed, it is the position of the copy. */
  position: Position;
  /** It is null if the key is absent or empty. In a feed, it is the full name of the source. */
  key: Uint8Array | null;
  appendTime: Date;
}

export function listedJob({ shard, offset, key, appendTime, status }: ListedMessage, incarnation: bigint): ListedJob {
  const job = withJson({ ...jobStatus(status!), key: key.length > 0 ? key : null, appendTime: timestampDate(appendTime!) });
  // The position has its own toJSON, which withJson must not replace.
  return Object.assign(job, { position: newPosition(shard, offset, incarnation) });
}

/** The workers of a queue, and its jobs a second in about the last minute. */
export interface QueueActivity {
  workers: number;
  /** The names of up to 100 workers. */
  workerNames: string[];
  deliveredRate: number;
  doneRate: number;
  failedRate: number;
  /** Some brokers did not answer, so the figures may be too low. */
  partial: boolean;
}

/** The numbers of a queue's jobs. The backlog includes the ready, blocked, running and delayed ones. */
export interface QueueInfo {
  backlog: bigint;
  ready: bigint;
  /** The jobs that wait for a started job with the same key. It is absent if there are none. */
  blocked?: bigint;
  running: bigint;
  /** The same as `running`. */
  leased: bigint;
  delayed: bigint;
  /** The delayed jobs that wait after a failed attempt. */
  retrying: bigint;
  deadLetters: bigint;
  /** How long the oldest ready job has waited, by this machine's clock. */
  oldestReadyAgeMs?: number;
  /** The server has not read the whole backlog, and the rest counts as ready. */
  estimated: boolean;
  /** All recent jobs have failed, so the queue delivers slowly and counts no attempts. */
  probing: boolean;
  activity?: QueueActivity;
  /** The queue's filter, if it has one. */
  filter?: string;
}

export function queueInfo({ shards, redriven, deadLetters, activity, settings }: DescribeQueueResponse): QueueInfo {
  const parts = shards.concat(redriven ?? []);
  const sum = (count: (s: QueueShard) => bigint) => parts.map(count).reduce((total, n) => total + n, 0n);
  const ready = sum((s) => s.ready);
  const blocked = sum((s) => s.blocked);
  const running = sum((s) => s.leased);
  const ages = parts.flatMap((s) => (s.oldestReadyTime ? Date.now() - timestampMs(s.oldestReadyTime) : []));
  return withJson({
    backlog: sum((s) => s.backlog), ready, running, leased: running, delayed: sum((s) => s.delayed), retrying: sum((s) => s.retrying), deadLetters,
    oldestReadyAgeMs: ages.length > 0 ? Math.max(0, ...ages) : undefined,
    estimated: parts.some((s) => s.estimated),
    probing: parts.some((s) => s.probingUntil),
    activity,
    ...(blocked > 0n && { blocked }),
    ...(settings?.filter && { filter: settings.filter }),
  });
}
