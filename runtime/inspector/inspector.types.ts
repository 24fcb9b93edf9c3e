/** What a program gives an inspector, and what it gets. */

export interface InspectorOptions {
  /** On 127.0.0.1. Default 0, a free one. */
  readonly port?: number;
  /** Whether the page may send events to actors. Default false; each one is written to the log. */
  readonly allowSend?: boolean;
  /** What the page is headed with. Default the tree's root. */
  readonly title?: string;
  /**
   * What the Flows view lists: the flows in which this tree took part, or those of every mesh, Coordinator and peer in
   * this process. Default `tree`.
   */
  readonly flows?: 'tree' | 'process';
  /**
   * Host names that the page may be opened by, beside `localhost` and IP addresses: `mesh.example`, or
   * `.example` with all names below it. Default none. Others are refused: a website could have made
   * its own name resolve to this machine.
   */
  readonly allowedHosts?: readonly string[];
  /** Folder of a page of your own, with an `index.html`. Default the package's. */
  readonly pageDir?: string;
}

export interface Inspector {
  readonly port: number;
  /** An address with a one-time token: whoever opens it first may look. The one before it is void. */
  invite(): string;
  /**
   * An address for a receiver of `@statelyai/inspect`, which speaks WebSocket and knows no session; it
   * works once. Until the first of them there is no such socket.
   */
  inviteStately(): string;
  /** Writes a line into the log that viewers see: what somebody did from outside. */
  audit(path: string, text: string): void;
  /** Resolves when it is closed, or ended by itself; the tree goes on. */
  readonly ended: Promise<void>;
  /** Idempotent. */
  close(): Promise<void>;
}
