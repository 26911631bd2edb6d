// The errors of the Python client, with the same names and codes.
import { RETRYABLE } from "./generated/routes.js";
import type { ErrorBody } from "./generated/types.js";

/** The request failed. */
export class ClientError extends Error {
  override name = "ClientError";
  /** Stable, for programs. */
  readonly code: string = "client";
  /** Whether the same call may succeed later. */
  readonly retryable: boolean = false;
}

/** An argument is invalid; nothing was sent. */
export class InvalidArgument extends ClientError {
  override name = "InvalidArgument";
  override readonly code: string = "invalid";
}

/** A call has no user and may have lost one; nothing was stored. */
export class UserRequired extends InvalidArgument {
  override name = "UserRequired";
  override readonly code = "user_required";
}

/** No node answered in time. The message says so if the call may have taken effect. */
export class NodeUnavailable extends ClientError {
  override name = "NodeUnavailable";
  override readonly code = "unavailable";
  override readonly retryable = true;
}

/** A write could be neither stored nor kept in the spool. */
export class SpoolFull extends ClientError {
  override name = "SpoolFull";
  override readonly code = "spool_full";
}

/** The answer did not come from a mnemesh node, or cannot be read. */
export class ProtocolError extends ClientError {
  override name = "ProtocolError";
  override readonly code = "protocol";
}

/** The node refused the request; `code` comes from the node. */
export class Refused extends ClientError {
  override name = "Refused";
  override readonly code: string;
  override readonly retryable: boolean;

  constructor(
    /** The HTTP status. */
    readonly status: number,
    /** The node's answer, with details such as `retryAfter` or the current `version`. */
    readonly body: ErrorBody,
  ) {
    super(body.error + (status === 401 ? " (pass `token`, or set MNEMESH_TOKEN)" : ""));
    this.code = body.code;
    this.retryable = RETRYABLE.includes(body.code);
  }
}
