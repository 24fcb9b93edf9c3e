/** A dashboard user and their permissions. */
import type { IncomingHttpHeaders } from 'node:http';
import type { WebSocket } from 'ws';

/** The headers used for authentication, from either Node or Hono. */
export type AuthHeaders = Pick<
  IncomingHttpHeaders,
  'authorization' | 'cookie' | 'host' | 'origin' | 'sec-websocket-protocol'
> & { readonly 'x-forwarded-proto'?: string | string[] | undefined };

/** An authenticated user. */
export interface AuthenticatedUser {
  /**
   * The name recorded in the deployment history. Undefined for local access, which is unrestricted.
   */
  readonly name?: string;
  /** Identifies a limited user together with `name`, so that the mesh can authorize their changes. */
  readonly since?: string | undefined;
  /**
   * Whether the user sees actors, servers, environment variables, recordings and all apps.
   * Otherwise, `mayView` decides.
   */
  readonly seesAll: boolean;
  /** Whether the UI shows buttons that change apps. */
  readonly canChange: boolean;
  /** Whether the user may send events to actors. */
  readonly canSend: boolean;
  mayView(app: string): boolean;
  mayChange(app: string): boolean;
  /** Registers one of the user's WebSockets, so that it is closed when their access is revoked. */
  trackSocket?(socket: WebSocket): void;
}
