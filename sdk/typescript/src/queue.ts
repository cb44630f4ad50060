import { VarveError } from "./errors.js";
import { BacklogService, JobService, JobState } from "./gen/varve/v1/job_pb.js";
import { PushService } from "./gen/varve/v1/push_pb.js";
import { ConfigureMode, QueueService } from "./gen/varve/v1/queue_pb.js";
import { checkHandler, type Handler, type Names, splitReason } from "./lease.js";
import { type Confirmable, known } from "./options.js";
import { exactJobFields, jobFields, type JobPosition } from "./position.js";
import { chooseSecret, pushHeaders, type PushInfo, pushInfo, type PushSettings } from "./push.js";
import { type Key, StoredRecord, toBytes, toDuration } from "./records.js";
import { type JobStatus, jobStatus, type ListedJob, listedJob, type QueueInfo, queueInfo } from "./status.js";
import type { CallOptions, Transport } from "./transport.js";
import { Worker, workerName } from "./worker.js";

/** A job that was rejected or has no attempts left. */
export interface DeadLetter extends StoredRecord {
  id: bigint;
  attempts: number;
  reason: string;
  /** The innermost calls, if a JavaScript handler threw an error. */
  stack?: string;
}

export interface QueueSettings {
  leaseMs?: number;
  maxAttempts?: number;
  maxUnfinished?: number;
  jobTimeoutMs?: number;
  ordered?: boolean;
  paused?: boolean;
  /** The back-off after a first failure. It doubles up to `maxRetryDelayMs`, and has jitter. 0 removes it. */
  retryDelayMs?: number;
  maxRetryDelayMs?: number;
  /** The most jobs a second, for all workers together. 0 removes the limit. */
  rateLimit?: number;
  /** For how long the queue only probes, and counts no attempts, while all jobs fail. The default is 15 minutes. */
  outageGraceMs?: number;
  /**
   * With a filter such as "role=user", only records whose headers match are delivered, and the others count as done.
   * Its conditions are separated by commas, and must all hold: NAME=VALUE, NAME=A|B, NAME!=VALUE, NAME (present) and
   * !NAME (absent). Percent-encode characters other than letters, digits and -_.:/@+. "" removes the filter.
   */
  filter?: string;
  /** Lets retention, compaction and the expiry of the stream remove unfinished jobs. By default they wait for the queue. */
  expireJobs?: boolean;
}

export interface JobCallOptions extends CallOptions {
  /**
   * In the queue of a feed, the position may be that of the original record, and this is then the name of its stream.
   * Without the name, the server must find the source by the position, which fails if the feed has very many.
   */
  source?: string;
}

export interface JobsOptions extends CallOptions {
  /** Selects all unfinished jobs with this key. In a feed, it is the full name of a source, such as "default/chat-42". */
  key?: Key;
  /** Also selects the jobs that wait only for a worker, or for their `delay`. */
  all?: boolean;
}

const methods = QueueService.method;
const jobsPage = 500;
const selection = (ids: bigint[] | "all") => (ids === "all" ? { all: true } : { ids });

/** Hands the records of a stream to workers, each at least once. Append to the stream to add a job. */
export class Queue {
  constructor(private readonly transport: Transport, private readonly names: Names) {}

  /**
   * Runs a handler for each job, and extends its lease meanwhile. A job is done when its handler returns, and is
   * retried with a growing delay if it throws. After the signal aborts, the running jobs finish, and then this returns.
   * It waits for a stream that does not exist yet.
   * `name` identifies the worker in `info` and the console. The default has the host, the process id and a counter.
   */
  async work(handler: Handler, options: { concurrency?: number; signal?: AbortSignal; name?: string } = {}): Promise<void> {
    this.transport.checkOptions("work", options, known.work);
    checkHandler(handler);
    const { concurrency = 1, signal, name: worker = workerName() } = options;
    if (toBytes(worker).length > 128) throw new RangeError("the worker's name must have at most 128 bytes");
    if (!(concurrency >= 1)) throw new RangeError("concurrency must be at least 1");
    await new Worker(this.transport, this.names, handler, { concurrency, signal, name: worker }).run();
  }

  /**
   * Creates the queue, or changes the given settings for all its workers.
   * A new filter needs `confirm` while jobs are unfinished, and so does a change of `ordered` while jobs are running.
   */
  async configure(given: QueueSettings, options?: CallOptions & Confirmable): Promise<void> {
    this.transport.checkOptions("configure", given, known.queue);
    this.transport.checkOptions("configure", options, known.update);
    await this.#apply(given, ConfigureMode.UNSPECIFIED, options);
  }

  /**
   * Creates the queue with the given settings, and never changes a queue that exists. A worker calls this.
   * If the queue differs in a given setting, it fails with the code "already_exists", and names the setting.
   */
  async ensure(given: QueueSettings, options?: CallOptions): Promise<void> {
    this.transport.checkOptions("ensure", given, known.queue);
    this.transport.checkOptions("ensure", options, known.call);
    await this.#apply(given, ConfigureMode.ENSURE, options);
  }

  async #apply(given: QueueSettings, mode: ConfigureMode, options?: CallOptions & Confirmable): Promise<void> {
    const { retryDelayMs, maxRetryDelayMs, outageGraceMs } = given;
    const settings = {
      ...given, lease: toDuration(given.leaseMs), jobTimeout: toDuration(given.jobTimeoutMs),
      retryDelay: toDuration(retryDelayMs), maxRetryDelay: toDuration(maxRetryDelayMs), outageGrace: toDuration(outageGraceMs),
    };
    const request = { ...this.names, settings, mode, confirm: options?.confirm };
    await this.transport.call(methods.configureQueue, request, "idempotent", options);
  }

  async info(options?: CallOptions): Promise<QueueInfo> {
    this.transport.checkOptions("info", options, known.call);
    return queueInfo(await this.transport.call(methods.describeQueue, this.names, "reads", options));
  }

  /** Returns the state of the job whose append returned the position. */
  async status(position: JobPosition, options?: JobCallOptions): Promise<JobStatus> {
    this.transport.checkOptions("status", options, known.job);
    const request = { ...this.names, ...jobFields(position, options?.source) };
    return jobStatus((await this.transport.call(JobService.method.getJob, request, "reads", options)).job!);
  }

  /** Cancels a job that is waiting, delayed or retrying. Returns false if it is too late for that. */
  async cancel(position: JobPosition, options?: JobCallOptions): Promise<boolean> {
    this.transport.checkOptions("cancel", options, known.job);
    const request = { ...this.names, ...exactJobFields(position, options?.source) };
    const { job } = await this.transport.call(JobService.method.cancelJob, request, "idempotent", options);
    return job?.state === JobState.CANCELLED;
  }

  /**
   * Ends the wait of a job that is retrying or was postponed, and returns its state after the call.
   * A job in another state stays as it is, which is no error.
   */
  async retryNow(position: JobPosition, options?: JobCallOptions): Promise<JobStatus> {
    this.transport.checkOptions("retryNow", options, known.job);
    const request = { ...this.names, ...exactJobFields(position, options?.source) };
    return jobStatus((await this.transport.call(BacklogService.method.retryJob, request, "idempotent", options)).job!);
  }

  /**
   * Yields the jobs that are running, have failed or were postponed, and those that wait for them.
   * They come in the order of shards and offsets, and the redriven ones last.
   */
  async *jobs(options: JobsOptions = {}): AsyncGenerator<ListedJob> {
    if (typeof options !== "object") throw new TypeError("jobs needs an object, such as { key }");
    this.transport.checkOptions("jobs", options, known.jobs);
    const key = options.key === undefined ? undefined : toBytes(options.key);
    // The server would return the jobs of other keys.
    if (options.key === null || key?.length === 0) throw new TypeError("the key is empty: leave it out to list the jobs of all keys");
    const request = { ...this.names, key, all: options.all, pageSize: jobsPage, pageToken: "" };
    let incarnation: bigint | undefined;
    do {
      const page = await this.transport.call(BacklogService.method.listJobs, { ...request, incarnation }, "reads", options);
      for (const job of page.jobs) yield listedJob(job, page.incarnation);
      incarnation = page.incarnation;
      request.pageToken = page.nextPageToken;
    } while (request.pageToken);
  }

  async *deadLetters(options?: CallOptions): AsyncGenerator<DeadLetter> {
    this.transport.checkOptions("deadLetters", options, known.call);
    const request: Names & { fromId?: bigint; incarnation?: bigint } = { ...this.names };
    do {
      const page = await this.transport.call(methods.listDeadLetters, request, "reads", options);
      for (const { record, shard, id, attempts, reason } of page.letters) {
        yield Object.assign(new StoredRecord(record!, shard, record!), { id, attempts, ...splitReason(reason) });
      }
      [request.fromId, request.incarnation] = [page.nextId, page.incarnation];
    } while (request.fromId !== undefined);
  }

  /** Returns dead letters to the queue, and says how many. */
  async redrive(ids: bigint[] | "all", options?: CallOptions): Promise<bigint> {
    this.transport.checkOptions("redrive", options, known.call);
    return (await this.transport.call(methods.redriveDeadLetters, { ...this.names, ...selection(ids) }, "once", options)).count;
  }

  /** Deletes dead letters, and says how many. */
  async discard(ids: bigint[] | "all", options?: CallOptions): Promise<bigint> {
    this.transport.checkOptions("discard", options, known.call);
    return (await this.transport.call(methods.discardDeadLetters, { ...this.names, ...selection(ids) }, "once", options)).count;
  }

  /**
   * Makes the brokers send each job to a URL, or changes the given settings. It creates the queue.
   * Returns the secret that signs the calls, or nothing if the push exists already and `secret` is not given.
   * It passes the server's warnings to `onWarning`, and `pushInfo` also returns them.
   */
  async configurePush(given: PushSettings, options?: CallOptions & Confirmable): Promise<string | undefined> {
    if (typeof given !== "object") throw new TypeError("configurePush needs an object, such as { url }");
    this.transport.checkOptions("configurePush", given, known.push);
    this.transport.checkOptions("configurePush", options, known.update);
    const push = { url: given.url, concurrency: given.concurrency, timeout: toDuration(given.callTimeoutMs), contentType: given.contentType };
    const settings = { ordered: given.ordered, filter: given.filter };
    const request = { ...this.names, push, settings, secret: chooseSecret(given.secret), headers: pushHeaders(given.headers), confirm: options?.confirm };
    const { secret, warnings } = await this.transport.call(PushService.method.configurePush, request, "idempotent", options);
    for (const warning of warnings) this.transport.warn(`queue ${this.names.group} of ${this.names.stream}: ${warning}`, new VarveError("unspecified", warning));
    if (given.secret && !secret) {
      throw new VarveError("already_exists", "the settings are applied, but the push has another secret: replace it with rotatePushSecret", { mayHaveApplied: true });
    }
    return secret || undefined;
  }

  /** Returns the new secret. During `overlapMs`, by default 24 hours, calls are also signed with the previous one. */
  async rotatePushSecret(options: CallOptions & { overlapMs?: number; secret?: string } = {}): Promise<string> {
    if (typeof options !== "object") throw new TypeError("rotatePushSecret needs an object, such as { secret }");
    this.transport.checkOptions("rotatePushSecret", options, known.rotate);
    const request = { ...this.names, overlap: toDuration(options.overlapMs), secret: chooseSecret(options.secret) };
    return (await this.transport.call(PushService.method.rotatePushSecret, request, "idempotent", options)).secret;
  }

  /** Fails with "not_found" if the queue has no push. */
  async pushInfo(options?: CallOptions): Promise<PushInfo> {
    this.transport.checkOptions("pushInfo", options, known.call);
    return pushInfo(await this.transport.call(PushService.method.describePush, this.names, "reads", options));
  }

  /** Removes the URL and the secret. The queue and its jobs stay, for workers. */
  async removePush(options?: CallOptions): Promise<void> {
    this.transport.checkOptions("removePush", options, known.call);
    await this.transport.call(PushService.method.deletePush, this.names, "idempotent", options);
  }
}
