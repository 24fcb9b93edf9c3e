/**
 * The messages between the main thread and the web server's thread. After a package upgrade, a
 * running 0.6.0 starts the new thread, so types and keys must not change.
 */
import type { ErrorJson } from '../../../../machines/kernel/coded-error.ts';
import type { KeyedCommand, ClusterPage } from '../ui/views.types.ts';
import type { Json, ServerMessage, ViewMessage } from '../ui/wire.types.ts';
import type { Delta } from '../recorder/recorder.ts';

/** The server thread's `workerData`. */
export interface ServerOptions {
  readonly title: string;
  readonly hasMesh: boolean;
  readonly hasCluster?: boolean;
  /** The directory of the built UI. */
  readonly pageDir: string;
  /** The text of a recording to serve instead of a live tree. */
  readonly recording?: string;
}

/** The `workerData` of a local inspector on 127.0.0.1. */
export interface LocalServerOptions extends ServerOptions {
  readonly port: number;
  readonly allowedHosts: readonly string[];
  /** The secret with which an open page logs in to the script's next run. See `follow.ts`. */
  readonly followKey?: string | undefined;
}

/** What changes when a tree joins or leaves a local inspector. */
export interface Head extends Pick<ServerOptions, 'title' | 'hasMesh' | 'hasCluster'> {
  /** The names of the trees that accept events. */
  readonly sendsTo: readonly string[];
  readonly canChange: boolean;
  readonly appsUrl?: string | undefined;
}

export type ToServer =
  | { readonly type: 'all' | 'delta'; readonly delta: Delta }
  | { readonly type: 'details'; readonly path: string; readonly message: ServerMessage }
  | { readonly type: 'answer'; readonly id: number; readonly body: Json | undefined }
  | { readonly type: 'answer'; readonly id: number; readonly error: ErrorJson }
  | { readonly type: 'view'; readonly message: ViewMessage }
  | { readonly type: 'sent'; readonly viewer: number; readonly message: ServerMessage }
  | { readonly type: 'head'; readonly head: Head }
  /** Replaces the tree's unused token, or only revokes it if there is no `token`. */
  | { readonly type: 'invite'; readonly tree?: string; readonly token?: string }
  | { readonly type: 'inviteStately'; readonly token: string }
  | { readonly type: 'stately'; readonly receiver: number; readonly frames: readonly string[] };

export type FlowsRequest =
  | { readonly what: 'flows' | 'sample' }
  | { readonly what: 'flow'; readonly id: number }
  | { readonly what: 'flowChart'; readonly machine: string };

export type InspectorRequest =
  | FlowsRequest
  | { readonly what: 'tree' | 'log' | 'machines' }
  | { readonly what: 'machine' | 'coverage'; readonly key: string }
  | { readonly what: 'view'; readonly view: string }
  | ClusterRequest
  | { readonly what: 'actor'; readonly path: string };

export type ClusterRequest =
  | { readonly what: 'cluster'; readonly find: string; readonly page?: ClusterPage | undefined }
  | { readonly what: 'stored'; readonly path: string; readonly before?: number | undefined }
  | { readonly what: 'preview' | 'command'; readonly order: KeyedCommand };

export type ToMain =
  | { readonly type: 'listening'; readonly port: number }
  | { readonly type: 'failed'; readonly message: string; readonly error?: ErrorJson }
  /** The first viewer arrived, or the last one left. */
  | { readonly type: 'looking'; readonly isOn: boolean }
  | { readonly type: 'ping'; readonly viewer: number }
  | { readonly type: 'pause'; readonly viewer: number; readonly isOn: boolean }
  /** Asks for an actor's details at the viewer's pause. */
  | { readonly type: 'held'; readonly viewer: number; readonly path: string }
  | { readonly type: 'watching'; readonly paths: readonly string[] }
  /** A Stately receiver connected or disconnected. */
  | { readonly type: 'receiving'; readonly receiver: number; readonly isOn: boolean }
  | { readonly type: 'following'; readonly views: readonly string[] }
  | { readonly type: 'question'; readonly id: number; readonly question: InspectorRequest }
  | {
      readonly type: 'send';
      readonly viewer: number;
      readonly path: string;
      readonly event: { readonly type: string; readonly [key: string]: Json };
    };
