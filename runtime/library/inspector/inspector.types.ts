/** The inspector's public types. */

export interface InspectorOptions {
  /**
   * The port on 127.0.0.1. Default 0, which joins the page of the other inspected trees in this
   * process that have the same `allowSend`, or picks a free port.
   */
  readonly port?: number;
  /** Whether the UI may send events to actors. Each sent event is logged. Default false. */
  readonly allowSend?: boolean;
  /** The title shown in the header, or on the root's row if the tree joins a page. Defaults to the root's path. */
  readonly title?: string;
  /**
   * Whether an open page stays logged in when the same parent process starts this script again.
   * Default: true under `node --watch`, and otherwise false.
   */
  readonly follow?: boolean;
  /**
   * What the Flows view lists: the flows in which the page's trees took part, or those of every mesh, Coordinator and peer in
   * this process. Default `tree`.
   */
  readonly flows?: 'tree' | 'process';
  /**
   * The hostnames to accept besides `localhost` and IP addresses: `mesh.example`, or `.example` to
   * include all subdomains. Other names are refused to prevent DNS rebinding. Default none.
   */
  readonly allowedHosts?: readonly string[];
  /** A directory with a custom UI, containing an `index.html`. Defaults to the built-in UI. */
  readonly pageDir?: string;
  /** Also shows the apps that call `connectInspector`, such as your front end. Default false. */
  readonly listen?:
    | boolean
    | {
        /** The port on 127.0.0.1 to which apps connect. Default 7357. */
        readonly port?: number;
        /** The origins of web pages to accept besides those on `localhost`, such as `https://shop.test`. Default none. */
        readonly origins?: readonly string[];
      };
}

export interface Inspector {
  readonly port: number;
  /** Returns a URL with a one-time token, and invalidates the previous unused token. */
  invite(): string;
  /**
   * Returns a one-time WebSocket URL for an `@statelyai/inspect` receiver. The endpoint is disabled
   * until the first call.
   */
  inviteStately(): string;
  /** Adds an audit row to the event log, to record an external action. */
  audit(path: string, text: string): void;
  /** Resolves when the inspector is closed or its thread exits. The tree keeps running. */
  readonly ended: Promise<void>;
  /** Takes the tree off the page, and stops the server if no other tree is on it. Idempotent. */
  close(): Promise<void>;
}
