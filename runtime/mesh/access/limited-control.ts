/**
 * Restricts the control API to one user: authorizes each call, and removes other apps from results
 * and errors.
 */
import { shellWord } from '../../../machines/kernel/shell-word.ts';
import { CodedError, codeOf } from '../../../machines/kernel/coded-error.ts';
import type { Plan } from '../../../machines/workload/plan.ts';
import type { LogRequest, LogStep, MeshControl, RunRequest } from '../control/mesh-control.ts';
import { MESH_API } from '../control/operations.ts';
import { authorize, RULES } from './authorize.ts';
import { accessError } from './errors.ts';
import type { UserOrigin } from './revocation.ts';
import { mayView, assertAllowed, type User } from './permissions.ts';

type Method = (...given: readonly unknown[]) => unknown;
type Name = keyof MeshControl;
type Filtered = { [One in Name]: (typeof RULES)[One] extends 'filtered' ? One : never }[Name];

/**
 * The index of the `origin` argument. Other operations take `origin` as a field of the first
 * argument.
 */
const ORIGIN_AT: { readonly [Name in keyof MeshControl]?: number } = {
  restart: 1,
  stopApp: 1,
  rollback: 3,
};

/** `assertCurrent` rejects if the user's permissions have changed since `person` was read. */
export function limitedControl(
  control: MeshControl,
  user: User,
  assertCurrent: () => Promise<void> = async () => undefined,
): MeshControl {
  const filtered: Partial<Record<Name, unknown>> = filteredControl(control, user, assertCurrent);
  const start = async (name: Name, given: readonly unknown[]): Promise<unknown> => {
    await assertCurrent();
    const app = appIn(given[0]);
    // Check the app first, so that nothing is looked up for a user who may not change it.
    authorize(user, name, { app });
    const isChange = RULES[name] === 'change';
    const plan = isChange && user.apps !== null ? await planOf(control, app) : undefined;
    authorize(user, name, { app, ties: [plan?.ties] });
    const allowed = name === 'run' ? [limitedRun(user, given[0] as RunRequest, plan)] : given;
    const method = (filtered[name] ?? control[name]) as Method;
    return method.call(control, ...withAuthor(allowed, ORIGIN_AT[name], user));
  };
  const methods = Object.entries(MESH_API.operations).map(([name, { timeoutMs }]) => {
    const call = (...given: readonly unknown[]) =>
      start(name as Name, given).catch((error: unknown) => {
        throw withoutOtherApps(error, user);
      });
    async function* stream(...given: readonly unknown[]) {
      yield* (await call(...given)) as AsyncIterable<unknown>;
    }
    return [name, timeoutMs === null ? stream : call];
  });
  return Object.fromEntries(methods) as MeshControl;
}

function filteredControl(
  control: MeshControl,
  user: User,
  assertCurrent: () => Promise<void>,
): Pick<MeshControl, Filtered> {
  const isVisible = ({ app }: { readonly app: string }): boolean => mayView(user, app);
  return {
    info: () => control.info(),
    silentMachines: () => control.silentMachines(),
    ps: async () => (await control.ps()).filter(isVisible),
    apps: async () => (await control.apps()).filter(isVisible),
    actorProblems: async (request) => (await control.actorProblems(request)).filter(isVisible),
    machines: async () =>
      (await control.machines()).map((one) => ({ ...one, data: one.data.filter(isVisible) })),
    async instanceUsage() {
      const [rows, usage] = await Promise.all([control.ps(), control.instanceUsage()]);
      const names = new Set(rows.filter(isVisible).map(({ instance }) => instance));
      const answers = usage.answers.map(({ machine: server, answer }) => {
        const instances = Object.entries(answer.instances).filter(([name]) => names.has(name));
        return { machine: server, answer: { ...answer, instances: Object.fromEntries(instances) } };
      });
      return { ...usage, answers };
    },
    async diskUsage() {
      const usage = await control.diskUsage();
      return { ...usage, apps: usage.apps.filter(isVisible) };
    },
    // Alert channels are hidden from restricted users.
    notices: async () => ({
      receivers: [],
      troubles: (await control.notices()).troubles.filter(
        ({ app }) => app !== null && mayView(user, app),
      ),
    }),
    // Always act on the calling user, whatever the request specifies.
    async pageLink() {
      const link = await control.pageLink({ person: user.name });
      // If the key was replaced during the call, the link belongs to the holder of the new key.
      await assertCurrent();
      return link;
    },
    pageLogOut: () => control.pageLogOut({ person: user.name }),
    logs: (request, signal) => logsOf(control, user, request, signal),
  };
}

/** Attributes the call's origin, if it has one, to the user, overriding any name it claims. */
function withAuthor(
  given: readonly unknown[],
  at: number | undefined,
  { name, since }: User,
): readonly unknown[] {
  const author: UserOrigin = { by: name, ...(since !== undefined && { userSince: since }) };
  const by = (origin: unknown): unknown => {
    if (typeof origin !== 'object' || origin === null) return origin;
    // A project would give the app a short name, which others may use for a different app.
    const { project: _project, ...claimed } = origin as UserOrigin;
    return { ...claimed, ...author };
  };
  if (at !== undefined) return given.map((one, index) => (index === at ? by(one) : one));
  const [first, ...rest] = given;
  const hasOrigin = typeof first === 'object' && first !== null && 'origin' in first;
  return hasOrigin ? [{ ...first, origin: by(first.origin) }, ...rest] : given;
}

const appIn = (given: unknown): string =>
  typeof given === 'string' ? given : ((given as { readonly app?: string } | undefined)?.app ?? '');

function refuse(user: User, what: string): never {
  throw accessError('MESH_ERR_ACCESS_REFUSED', `${user.name} may not ${what}.`);
}

/**
 * Rejects a deployment that would take another app's host or name, or change the app's resource
 * budget.
 */
function limitedRun(user: User, request: RunRequest, plan: Plan | undefined): RunRequest {
  const { app, anyName, budget, takesHosts, hosts = [] } = request;
  if (anyName === true) refuse(user, `deploy a package with a different name as ${app}`);
  if (budget !== undefined) refuse(user, `change the budget of ${app}`);
  if (user.apps === null) return request;
  if (hosts.length > 0 && takesHosts === true) refuse(user, 'take a host from another app');
  const claimed = hosts.find(
    ({ host, path }) =>
      user.hosts?.includes(host) !== true &&
      plan?.hosts?.some((one) => one.host === host && one.path === path) !== true,
  );
  if (claimed === undefined) return { ...request, onlyData: user.apps };
  const { host, path } = claimed;
  throw accessError(
    'MESH_ERR_ACCESS_REFUSED',
    `${user.name} may not assign the host ${host}${path === '/' ? '' : path} to ${app}.`,
    {
      hint: `Deploy without --host, or ask the administrator to run: mesh access set ${user.name} --host ${shellWord(host)}`,
    },
  );
}

async function planOf(control: MeshControl, app: string): Promise<Plan | undefined> {
  try {
    return (await control.status(app)).plan;
  } catch (error) {
    if (codeOf(error) === 'MESH_ERR_FABRIC_UNKNOWN_APP') return undefined;
    throw error;
  }
}

/**
 * Rewrites an error that names an app which the user may not view. Such errors carry that name in
 * `details.other`, or in `details.name` for the name of a package.
 */
function withoutOtherApps(error: unknown, user: User): unknown {
  if (!(error instanceof CodedError)) return error;
  const { other, name, ...details } = error.details ?? {};
  const isPackage = error.code === 'MESH_ERR_FABRIC_NAME_MISMATCH';
  const named = isPackage ? name : other;
  if (typeof named !== 'string' || mayView(user, named)) return error;
  const { app, host } = details as { readonly app: string; readonly host?: string };
  const what = isPackage ? 'the package' : host === undefined ? 'its name' : `the host ${host}`;
  const message = `Cannot deploy ${app}: ${what} belongs to another app.`;
  return CodedError.fromJSON({ ...error.toJSON(), message, details });
}

/**
 * Streams the logs that the user may view. In access logs, the `instance` field holds the app name.
 */
async function* logsOf(
  control: MeshControl,
  user: User,
  request: LogRequest,
  signal?: AbortSignal,
): AsyncGenerator<LogStep> {
  if (request.app !== undefined) assertAllowed(user, request.app, 'look');
  for await (const step of control.logs(request, signal)) {
    const isVisible = ({ instance }: { readonly instance: string }): boolean =>
      request.app !== undefined || mayView(user, instance);
    yield { ...step, lines: step.lines.filter(isVisible) };
  }
}
