import { type FolderEntry, listFolder } from "./folder.js";
import { CatalogService } from "./gen/varve/v1/catalog_pb.js";
import { TokenService } from "./gen/varve/v1/token_pb.js";
import { Group, type GroupOptions } from "./group.js";
import { withJson } from "./json.js";
import { fullName } from "./names.js";
import { known } from "./options.js";
import { type DeleteResult, deleteStreams, type DeleteStreamsOptions } from "./prefix.js";
import { Queue } from "./queue.js";
import { toDuration } from "./records.js";
import { Stream, type StreamInfo } from "./stream.js";
import { Table } from "./table.js";
import { type CallOptions, type ClientOptions, randomId, Transport } from "./transport.js";

/** Returns a client for one or more brokers, or a proxy. An address without a scheme means http://. A client needs no closing. */
export function connect(servers: string | string[], options: ClientOptions = {}): Client {
  return new Client(new Transport(servers, options));
}

/** A name without a namespace is in "default". */
export class Client {
  constructor(private readonly transport: Transport) {}

  stream(name: string): Stream {
    return new Stream(this.transport, fullName(name));
  }

  table(name: string): Table {
    return new Table(this.transport, fullName(name));
  }

  queue(stream: string, name: string): Queue {
    return new Queue(this.transport, { stream: fullName(stream), group: name });
  }

  /** The streams of a group are in one namespace. */
  group(streams: string | readonly string[], name: string, options: GroupOptions = {}): Group {
    this.transport.checkOptions("group", options, known.group);
    const names = [...new Set([streams].flat().map(fullName))];
    if (names.length === 0) throw new TypeError("a group needs at least one stream");
    return new Group(this.transport, names, name, options);
  }

  async *streams(namespace = "default", options: CallOptions & { prefix?: string } = {}): AsyncGenerator<StreamInfo> {
    this.transport.checkOptions("streams", options, known.streams);
    const request = { namespace, prefix: options.prefix, pageSize: 1000, pageToken: "" };
    do {
      const page = await this.transport.call(CatalogService.method.listStreams, request, "reads", options);
      yield* withJson(page.streams);
      request.pageToken = page.nextPageToken;
    } while (request.pageToken);
  }

  /**
   * Yields the streams and the folders directly under a prefix. A slash in a name ends the name of a folder.
   * The prefix begins with the namespace, as "app/users/" does. One without a slash lists namespaces as folders.
   */
  async *listFolder(prefix = "", options: CallOptions = {}): AsyncGenerator<FolderEntry> {
    this.transport.checkOptions("listFolder", options, known.call);
    yield* listFolder(this.transport, prefix, options);
  }

  /**
   * Deletes all streams whose names begin with a prefix. After an error, repeat the call to delete the rest.
   * The prefix has a namespace and at least one more character, such as "app/users/ada/". "default/" is not implied.
   * It ends in "/", or in a "*" that stands for any characters.
   */
  async deleteStreams(prefix: string, options: DeleteStreamsOptions = {}): Promise<DeleteResult> {
    this.transport.checkOptions("deleteStreams", options, known.deleteStreams);
    return deleteStreams(this.transport, prefix, options);
  }

  /**
   * `defaultTtlMs` is the `ttlMs` of the streams that are created without one. With `requireGroupScopes`, a token
   * needs a scope such as "group:NAMESPACE/NAME" to use a group or a queue.
   */
  async createNamespace(
    namespace: string,
    options: CallOptions & { createOnAppend?: boolean; defaultTtlMs?: number; requireGroupScopes?: boolean } = {},
  ): Promise<void> {
    this.transport.checkOptions("createNamespace", options, known.namespace);
    const { createOnAppend, requireGroupScopes } = options;
    const settings = { createOnAppend, requireGroupScopes, defaultTtl: toDuration(options.defaultTtlMs) };
    await this.transport.call(CatalogService.method.createNamespace, { namespace, requestId: randomId(), settings }, "idempotent", options);
  }

  /** Returns a short-lived token, such as one with the scope "read:jobs/42" for a browser. */
  async issueJwt(scopes: [string, ...string[]], options: CallOptions & { ttlMs?: number } = {}): Promise<string> {
    this.transport.checkOptions("issueJwt", options, known.jwt);
    return (await this.transport.call(TokenService.method.createJwt, { scopes, ttl: toDuration(options.ttlMs) }, "reads", options)).jwt;
  }
}
