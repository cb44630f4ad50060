import { Applied, type ErrorDetail, Reason } from "./gen/varve/v1/error_pb.js";

/** The server's reason, such as "stream_deleted", or one of the client's own. */
export type ErrorCode = Lowercase<keyof typeof Reason> | "deadline_exceeded" | "aborted";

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
    this.detail = more.detail;
  }
}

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
