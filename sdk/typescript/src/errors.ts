import { Applied, type ErrorDetail, Reason } from "./gen/varve/v1/error_pb.js";
import { withJson } from "./json.js";

/** The server's reason, such as "stream_deleted", or one of the client's own. */
export type ErrorCode = Lowercase<keyof typeof Reason> | "deadline_exceeded" | "aborted";

/** A record that a producer accepted, and that was not acknowledged. `appendMany` takes it. */
export interface FailedRecord {
  key: Uint8Array | null;
  value: Uint8Array | null;
  headers: [string, Uint8Array | null][];
  mayHaveApplied: boolean;
}

/** Makes instanceof hold between the CommonJS and ES module copies of a class, which one program may both load. */
export function shareClass(type: { prototype: object }, name: string): void {
  const mark = Symbol.for(`varve.${name}`);
  Object.defineProperty(type.prototype, mark, { value: true });
  Object.defineProperty(type, Symbol.hasInstance, {
    value(this: unknown, value: unknown): boolean {
      return this === type ? mark in Object(value) : Function.prototype[Symbol.hasInstance].call(this, value);
    },
  });
}

/** A call has failed. */
export class VarveError extends Error {
  override name = "VarveError";
  /** Unless this is false, repeating a write can store it twice. */
  mayHaveApplied: boolean;
  /** The server's figures, such as the actual offset after "condition_failed". */
  readonly detail?: ErrorDetail;

  constructor(readonly code: ErrorCode, message: string, more: { mayHaveApplied?: boolean; detail?: ErrorDetail; cause?: unknown } = {}) {
    super(message, more);
    this.mayHaveApplied = more.mayHaveApplied ?? false;
    this.detail = withJson(more.detail);
  }
}
shareClass(VarveError, "VarveError");

export function fromDetail(detail: ErrorDetail): VarveError {
  const code = (Reason[detail.reason] ?? "unspecified").toLowerCase() as ErrorCode;
  return new VarveError(code, detail.message, { mayHaveApplied: detail.applied !== Applied.NO, detail });
}

export function hasCode(error: unknown, ...codes: ErrorCode[]): boolean {
  return error instanceof VarveError && codes.includes(error.code);
}

/** Returns an argument for `catch` that passes on all other errors. */
export function ignoring(...codes: ErrorCode[]): (error: unknown) => undefined {
  return (error) => {
    if (!hasCode(error, ...codes)) throw error;
  };
}
