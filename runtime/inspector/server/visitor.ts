/** Somebody who looks at a page, and what he may see and do there. */
import type { IncomingHttpHeaders } from 'node:http';
import type { WebSocket } from 'ws';

/** The fields that say who asks; Node gives them, and Hono. */
export type DoorHeaders = Pick<
  IncomingHttpHeaders,
  'authorization' | 'cookie' | 'host' | 'origin' | 'sec-websocket-protocol'
> & { readonly 'x-forwarded-proto'?: string | string[] | undefined };

/** Somebody who was let in. */
export interface Visitor {
  /** Who changed something, as the history has it. Undefined: somebody who may do everything on this machine. */
  readonly name?: string;
  /** Identifies a limited user together with `name`, so that the mesh can authorize their changes. */
  readonly since?: string | undefined;
  /** Whether he is shown everything: actors, machines, settings, recordings and all apps. Else only what `mayLook` says. */
  readonly seesAll: boolean;
  /** Whether the page has buttons that change apps. */
  readonly canChange: boolean;
  /** Whether he may send events to actors. */
  readonly canSend: boolean;
  mayLook(app: string): boolean;
  mayChange(app: string): boolean;
  /** Is given each WebSocket of his, and closes it once he is not let in any more. */
  keep?(socket: WebSocket): void;
}
