/**
 * The messages between the main thread and the web server's thread. After a package upgrade, a
 * running older release starts the new thread, so types and keys must not change.
 */
import type { ErrorJson } from '../../../../machines/kernel/coded-error.ts';
import type { ClusterPage, KeyedCommand, ViewName } from '../../../dashboard/ui/views.types.ts';
import type { Json, ServerMessage } from '../ui/wire.types.ts';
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
}

export type ToServer =
  | { readonly type: 'all' | 'delta'; readonly delta: Delta }
  | { readonly type: 'details'; readonly path: string; readonly message: ServerMessage }
  | { readonly type: 'answer'; readonly id: number; readonly body: Json | undefined }
  | { readonly type: 'answer'; readonly id: number; readonly error: ErrorJson }
  | { readonly type: 'view'; readonly message: Extract<ServerMessage, { type: 'view' }> }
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
  | { readonly what: 'tree' | 'log' | 'machines' | 'members' }
  | { readonly what: 'inspector'; readonly machine: string }
  | { readonly what: 'traffic'; readonly app: string; readonly startsMs: readonly number[] }
  | { readonly what: 'machine' | 'coverage'; readonly key: string }
  | { readonly what: 'view'; readonly view: ViewName }
  | ClusterRequest
  | {
      readonly what: 'appActors';
      readonly app: string;
      readonly question: ClusterRequest;
      readonly by?: string | undefined;
    }
  | AppChange
  | { readonly what: 'run'; readonly app: string; readonly by?: string }
  | { readonly what: 'actor'; readonly path: string };

export type ClusterRequest =
  | { readonly what: 'cluster'; readonly find: string; readonly page?: ClusterPage | undefined }
  | { readonly what: 'stored'; readonly path: string; readonly before?: number | undefined }
  | { readonly what: 'preview' | 'command'; readonly order: KeyedCommand };

/** An action on an app. `by` is the logged-in user, and is absent for local access. */
export type AppChange = {
  readonly app: string;
  readonly by?: string;
  readonly since?: string | undefined;
} & (
  | { readonly what: 'restart' | 'stop' }
  | { readonly what: 'rollback'; readonly generation?: number }
  | { readonly what: 'scale'; readonly instances: number }
);

export type ToMain =
  | { readonly type: 'listening'; readonly port: number }
  | { readonly type: 'failed'; readonly message: string; readonly error?: ErrorJson }
  /** The first viewer arrived, or the last one left. */
  | { readonly type: 'looking'; readonly isOn: boolean }
  | { readonly type: 'ping'; readonly viewer: number }
  | { readonly type: 'watching'; readonly paths: readonly string[] }
  /** A Stately receiver connected or disconnected. */
  | { readonly type: 'receiving'; readonly receiver: number; readonly isOn: boolean }
  | { readonly type: 'following'; readonly views: readonly ViewName[] }
  | { readonly type: 'question'; readonly id: number; readonly question: InspectorRequest }
  | {
      readonly type: 'send';
      readonly viewer: number;
      readonly path: string;
      readonly event: { readonly type: string; readonly [key: string]: Json };
    };
