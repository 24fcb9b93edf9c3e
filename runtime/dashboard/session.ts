/** The main thread's side of the dashboard: it reads the mesh for the views, and runs users' actions. */
import type { Plan } from '../../machines/workload/plan.ts';
import { inspectError } from '../library/inspector/errors.ts';
import type { SessionExtension, SessionHost } from '../library/inspector/extension.ts';
import { shown } from '../library/inspector/recorder/redact.ts';
import type { AppChange, DashboardRequest } from './server/requests.types.ts';
import type { ViewName } from './ui/views.types.ts';
import type { MeshSource } from './views/mesh-source.types.ts';
import { FollowedViews, viewOf } from './views/views.ts';

export class DashboardSession implements SessionExtension {
  readonly #host: SessionHost;
  readonly #views: FollowedViews;
  /** Undefined while no tree on the page is a mesh. */
  #mesh: MeshSource | undefined;

  constructor(host: SessionHost) {
    this.#host = host;
    this.#views = new FollowedViews(undefined, (view, body) =>
      host.publish({ type: 'view', view, body }),
    );
  }

  use(mesh: MeshSource | undefined): void {
    this.#mesh = mesh;
    this.#views.use(mesh);
  }

  follow(views: readonly ViewName[]): void {
    this.#views.follow(views);
  }

  async machines() {
    return (await this.#mesh?.machines?.()) ?? [];
  }

  reply(request: DashboardRequest): unknown {
    switch (request.what) {
      case 'view':
        return viewOf(request.view, this.#mesh);
      case 'appActors':
        return askAppActors(this.#mesh, request, this.#host.audit);
      case 'members':
        return this.#mesh?.serverList?.() ?? null;
      case 'inspector':
        return this.#mesh?.inspectorOf?.(request.machine);
      case 'traffic':
        return this.#mesh?.traffic?.(request.app, request.startsMs);
      case 'run':
        return this.#runJob(request.app, request.by);
      case 'restart':
      case 'rollback':
      case 'scale':
      case 'stop':
        return this.#change(request);
    }
  }

  async #runJob(app: string, by: string | undefined) {
    this.#host.assertMayChange();
    const mesh = this.#mesh;
    if (mesh?.startJob === undefined)
      throw inspectError('MESH_ERR_INSPECT_UNKNOWN', `Cannot run ${app}: this tree is not a mesh.`);

    const where = by === undefined ? 'from the dashboard' : `from the dashboard by ${by}`;
    try {
      const instance = await mesh.startJob(app);
      this.#host.audit(app, `run started ${where}: ${instance}`);
      this.#views.refresh();
      return { app, instance };
    } catch (error) {
      this.#host.audit(app, `run ${where} was refused: ${String(error)}`);
      throw error;
    }
  }

  async #change(change: AppChange): Promise<{ readonly app: string; readonly generation: number }> {
    this.#host.assertMayChange();
    const { app, what, by } = change;
    const mesh = this.#mesh;
    if (mesh === undefined)
      throw inspectError(
        'MESH_ERR_INSPECT_UNKNOWN',
        `The ${what} of ${app} is not possible: this tree is not a mesh.`,
      );

    const where = by === undefined ? 'from the dashboard' : `from the dashboard by ${by}`;
    try {
      const { generation } = await applyChange(mesh, change);
      this.#host.audit(app, `${doneText(change)} ${where}: generation ${generation}`);
      this.#views.refresh();
      return { app, generation };
    } catch (error) {
      this.#host.audit(app, `${what} ${where} was refused: ${String(error)}`);
      throw error;
    }
  }
}

function applyChange(mesh: MeshSource, change: AppChange): Promise<Pick<Plan, 'generation'>> {
  const { app, by, since } = change;
  switch (change.what) {
    case 'restart':
      return mesh.restart(app, by, since);
    case 'stop':
      return mesh.stopApp(app, by, since);
    case 'rollback':
      return mesh.rollback(app, change.generation, by, since);
    case 'scale':
      return mesh.scale({ app, min: change.instances, max: change.instances }, by, since);
  }
}

/** Describes an action for the audit log. */
function doneText(change: AppChange): string {
  switch (change.what) {
    case 'restart':
      return 'restarted';
    case 'stop':
      return 'stopped';
    case 'scale':
      return `scaled to ${change.instances}`;
    case 'rollback':
      return change.generation === undefined
        ? 'rolled back'
        : `rolled back to generation ${change.generation}`;
  }
}

/** Passes a request of an app's Actors tab to the mesh, and the outcome of a command to `audit`. */
async function askAppActors(
  mesh: MeshSource | undefined,
  { app, question: request, by }: Extract<DashboardRequest, { what: 'appActors' }>,
  audit: (path: string, text: string) => void,
): Promise<unknown> {
  const reply = mesh?.actors?.(app, request);
  if (request.what !== 'command') return reply;
  const { command, target } = request.order;
  const what = `${command} ${JSON.stringify(target)} from the dashboard${by ? ` by ${by}` : ''}`;
  void reply?.then(
    (report) => audit(app, `${what}: ${shown(JSON.stringify(report)) as string}`),
    (error: unknown) => audit(app, `${what} failed: ${shown(error) as string}`),
  );
  return reply;
}
