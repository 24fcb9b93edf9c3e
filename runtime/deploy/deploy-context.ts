/**
 * The context shared by all deployment steps: the mesh, its worker pool, progress events and
 * cancellation.
 */
import type { WorkerPool } from '../../actors/pool/ports.ts';
import type { Plan } from '../../machines/workload/plan.ts';
import type { DeploymentProgress, MeshControl } from '../mesh/control/mesh-control.ts';

/** A mesh on this server, as `connectMesh` or `startMesh` returns it. */
export interface DeployTarget extends MeshControl {
  /** The state directory. Packages are stored there directly, not sent over the control socket. */
  readonly home: string;
  /** Packs and verifies packages. Default: a pool that lasts for one call. */
  readonly pool?: WorkerPool;
}

export interface HomeOptions {
  /** The state directory, which holds the trust store, the repo and the peer. No mesh needs to run in it. */
  readonly home: string;
}

/** The differences between a project and the mesh. */
export interface ProjectChanges {
  /**
   * The apps in deployment order. Each change is a human-readable phrase, such as "change files".
   * An app without changes is not deployed.
   */
  readonly apps: readonly { readonly app: string; readonly changes: readonly string[] }[];
  /** Apps of the mesh that the project does not name. They are not changed. */
  readonly others: readonly string[];
}

/** An event passed to `onProgress`. Later releases may add types. */
export type DeployEvent =
  /** A human-readable message, such as which files were excluded. */
  | { readonly type: 'note' | 'warning'; readonly message: string }
  /** Not sent for small sources, which are handled in one step. */
  | {
      readonly type:
        | 'fetching.progressed'
        | 'packing.progressed'
        | 'verifying.progressed'
        | 'extracting.progressed';
      readonly path: string;
      readonly doneBytes: number;
      readonly totalBytes: number;
    }
  | { readonly type: 'packing.ended'; readonly path: string }
  /** The app's `release` command failed, and these are the last lines of its output. */
  | { readonly type: 'release.failed'; readonly logTail: readonly string[] }
  /** The app's `release` command succeeded, and these are the last 200 lines of its output. */
  | {
      readonly type: 'release.succeeded';
      readonly app: string;
      readonly logTail: readonly string[];
    }
  /** The mesh has accepted the plan, and carries it out even if the caller stops waiting. */
  | { readonly type: 'deployment.started'; readonly plan: Plan }
  /** `progress.deployment.outcome` of `deployment.ended` says whether it succeeded. */
  | {
      readonly type: 'deployment.progressed' | 'deployment.ended';
      readonly progress: DeploymentProgress;
    }
  /** Sent once, before `applyProject` changes any app. */
  | ({ readonly type: 'project.planned' } & ProjectChanges);

export type OnProgress = (event: DeployEvent) => void;

export interface ProgressOptions {
  /** Called synchronously for each event. It must not throw. */
  readonly onProgress?: OnProgress | undefined;
  readonly signal?: AbortSignal | undefined;
}

export interface DeployContext extends ProgressOptions {
  readonly home: string;
  readonly pool: WorkerPool;
  /** Lists the files of an app's current package. Absent if no mesh is involved. */
  readonly servingFiles?: (app: string) => Promise<readonly string[]>;
}

export const note = ({ onProgress }: ProgressOptions, message: string): void =>
  onProgress?.({ type: 'note', message });

export const warn = ({ onProgress }: ProgressOptions, message: string): void =>
  onProgress?.({ type: 'warning', message });
