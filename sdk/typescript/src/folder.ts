// Lists streams by the slashes in their names.

import { PrefixService } from "./gen/varve/v1/prefix_pb.js";
import { withJson } from "./json.js";
import type { StreamInfo } from "./stream.js";
import type { CallOptions, Transport } from "./transport.js";

/** A stream or a folder. */
export interface FolderEntry {
  /** The full name. That of a folder ends in a slash, and is the prefix that lists it. */
  name: string;
  /** It is undefined for a folder. */
  stream?: StreamInfo;
}

export async function* listFolder(transport: Transport, prefix: string, options: CallOptions): AsyncGenerator<FolderEntry> {
  const request = { prefix, pageSize: 1000, pageToken: "" };
  do {
    const page = await transport.call(PrefixService.method.listFolder, request, "reads", options);
    yield* withJson(page.entries.map(({ name, stream }) => ({ name, stream })));
    request.pageToken = page.nextPageToken;
  } while (request.pageToken);
}
