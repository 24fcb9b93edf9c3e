/**
 * The dashboard's requests from the server thread to the main thread. The main thread may belong to
 * the previous release after a package upgrade, so types and keys must stay compatible with it.
 */
import type { ViewName } from '../ui/views.types.ts';
import type { ClusterRequest } from '../../library/inspector/server/link.types.ts';

export type DashboardRequest =
  | { readonly what: 'members' }
  | { readonly what: 'view'; readonly view: ViewName }
  | { readonly what: 'inspector'; readonly machine: string }
  | { readonly what: 'traffic'; readonly app: string; readonly startsMs: readonly number[] }
  | {
      readonly what: 'appActors';
      readonly app: string;
      readonly question: ClusterRequest;
      readonly by?: string | undefined;
    }
  | AppChange
  | { readonly what: 'run'; readonly app: string; readonly by?: string };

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
