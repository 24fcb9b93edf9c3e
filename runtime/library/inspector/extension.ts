/** Lets a larger product add its own pages, routes and actions to the inspector. */
import type { AnyStateMachine } from 'xstate';
import type { ViewMessage } from './ui/wire.types.ts';

/** What a session offers to its extension. */
export interface SessionHost {
  /** Sends a view to the browsers that follow it. */
  readonly publish: (message: ViewMessage) => void;
  /** Records a user's action. */
  readonly audit: (path: string, text: string) => void;
  /** Throws MESH_ERR_INSPECT_READ_ONLY unless the tree that provides the source accepts changes. */
  readonly assertMayChange: () => void;
}

/** An extension's part in the main thread. */
export interface SessionExtension {
  /** Called with `InspectorSources.mesh` whenever a tree joins or leaves the page. */
  use(source: object | undefined): void;
  /** Sets the views that browsers have open. */
  follow(views: readonly string[]): void;
  /** Answers a request from the extension's routes. Undefined means "not found". */
  reply(request: { readonly what: string }): unknown;
  /** The machines to list even if no actor runs them. */
  machines(): Promise<readonly AnyStateMachine[]>;
}

export interface InspectorExtension {
  /** The module of the server thread. It passes its routes to `serveOnLoopback`. */
  readonly worker: URL;
  /** Returns the directory of a built UI that includes the inspector's pages. */
  readonly pageDir: () => Promise<string>;
  readonly extendSession: (host: SessionHost) => SessionExtension;
}

export type LoadExtension = () => Promise<InspectorExtension>;

let registered: LoadExtension | undefined;

/**
 * Extends every inspector that this process starts from now on. It applies to the whole process,
 * because a tree that needs the extension may join a page that another tree has opened.
 */
export function registerExtension(load: LoadExtension): void {
  registered = load;
}

export const registeredExtension = (): LoadExtension | undefined => registered;
