/**
 * Restricts the control API to one user's permissions. Operations not listed here are denied,
 * including ones added later.
 */
import { codeOf } from '../../../machines/kernel/coded-error.ts';
import type { HostClaim } from '../../../machines/workload/plan.ts';
import type { LogRequest, LogStep, MeshControl, RunRequest } from '../control/mesh-control.ts';
import { MESH_API } from '../control/operations.ts';
import { accessError } from './errors.ts';
import { mayLook, refuseOther, type Need, type Person } from './rights.ts';

type Method = (...given: readonly unknown[]) => unknown;

/** The permission that each operation requires on the app named in its first argument. */
const NEEDS: { readonly [Name in keyof MeshControl]?: Need } = {
  status: 'look',
  history: 'look',
  follow: 'look',
  job: 'look',
  traffic: 'look',
  // Environment variables often contain passwords.
  settings: 'change',
  run: 'change',
  configure: 'change',
  scale: 'change',
  rollback: 'change',
  restart: 'change',
  stopApp: 'change',
  runJob: 'change',
  // A user who can deploy an app can already make it run any code.
  exec: 'change',
};

/**
 * The index of the `origin` argument. Other operations take `origin` as a field of the first
 * argument.
 */
const ORIGIN_AT: { readonly [Name in keyof MeshControl]?: number } = {
  restart: 1,
  stopApp: 1,
  rollback: 3,
};

export function limitedControl(control: MeshControl, person: Person): MeshControl {
  const isVisible = ({ app }: { readonly app: string }): boolean => mayLook(person, app);
  const lists: Partial<MeshControl> = {
    info: () => control.info(),
    silentMachines: () => control.silentMachines(),
    ps: async () => (await control.ps()).filter(isVisible),
    apps: async () => (await control.apps()).filter(isVisible),
    machines: async () =>
      (await control.machines()).map((one) => ({ ...one, data: one.data.filter(isVisible) })),
    async instanceUsage() {
      const [rows, usage] = await Promise.all([control.ps(), control.instanceUsage()]);
      const names = new Set(rows.filter(isVisible).map(({ instance }) => instance));
      const answers = usage.answers.map(({ machine, answer }) => {
        const instances = Object.entries(answer.instances).filter(([name]) => names.has(name));
        return { machine, answer: { ...answer, instances: Object.fromEntries(instances) } };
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
        ({ app }) => app !== null && mayLook(person, app),
      ),
    }),
    // Always act on the calling user, whatever the request specifies.
    pageLink: () => control.pageLink({ person: person.name }),
    pageLogOut: () => control.pageLogOut({ person: person.name }),
    logs: (request, signal) => logsOf(control, person, request, signal),
  };
  const all = control as unknown as Readonly<Record<string, Method>>;
  const methods = Object.keys(MESH_API.operations).map((key): [string, Method] => {
    const name = key as keyof MeshControl;
    const need = NEEDS[name];
    const call: Method = (...given) =>
      all[name]?.call(control, ...withAuthor(given, ORIGIN_AT[name], person));
    if (name in lists) return [name, lists[name] as Method];
    if (need === undefined) return [name, () => refuse(person, `use ${name}`)];
    if (name === 'run')
      return [
        name,
        async (...given) => {
          await assertWithinApp(control, person, given[0] as RunRequest);
          return call({
            ...(given[0] as RunRequest),
            ...(person.apps && { onlyData: person.apps }),
          });
        },
      ];
    return [
      name,
      (...given) => {
        refuseOther(person, appIn(given[0]), need);
        return call(...given);
      },
    ];
  });
  return Object.fromEntries(methods) as unknown as MeshControl;
}

/**
 * Attributes the call to the user, overriding any name it claims. A missing origin stays missing,
 * because older releases do not accept one.
 */
function withAuthor(
  given: readonly unknown[],
  at: number | undefined,
  { name }: Person,
): readonly unknown[] {
  const by = (origin: unknown): unknown =>
    typeof origin === 'object' && origin !== null ? { ...origin, by: name } : origin;
  if (at !== undefined) return given.map((one, index) => (index === at ? by(one) : one));
  const [first, ...rest] = given;
  const hasOrigin = typeof first === 'object' && first !== null && 'origin' in first;
  return hasOrigin ? [{ ...first, origin: by(first.origin) }, ...rest] : given;
}

const appIn = (given: unknown): string =>
  typeof given === 'string' ? given : (given as { readonly app: string }).app;

function refuse(person: Person, what: string): never {
  throw accessError('MESH_ERR_ACCESS_REFUSED', `${person.name} may not ${what}.`);
}

/**
 * Rejects a deployment that would take another app's host or name, or change the app's resource
 * budget.
 */
async function assertWithinApp(
  control: MeshControl,
  person: Person,
  { app, anyName, budget, takesHosts, hosts = [] }: RunRequest,
): Promise<void> {
  refuseOther(person, app, 'change');
  if (anyName === true) refuse(person, `deploy a package with a different name as ${app}`);
  if (budget !== undefined) refuse(person, `change the budget of ${app}`);
  if (hosts.length === 0 || person.apps === null) return;
  if (takesHosts === true) refuse(person, 'take a host from another app');
  const own = await hostsOf(control, app);
  const isFree = ({ host, path }: HostClaim): boolean =>
    person.hosts?.includes(host) === true ||
    own.some((one) => one.host === host && one.path === path);
  const claimed = hosts.find((one) => !isFree(one));
  if (claimed === undefined) return;
  const { host, path } = claimed;
  throw accessError(
    'MESH_ERR_ACCESS_REFUSED',
    `${person.name} may not assign the host ${host}${path === '/' ? '' : path} to ${app}.`,
    {
      hint: `Deploy without --host, or ask the administrator to run: mesh access set ${person.name} --host ${host}`,
    },
  );
}

async function hostsOf(control: MeshControl, app: string): Promise<readonly HostClaim[]> {
  try {
    return (await control.status(app)).plan.hosts ?? [];
  } catch (error) {
    if (codeOf(error) === 'MESH_ERR_FABRIC_UNKNOWN_APP') return [];
    throw error;
  }
}

/**
 * Streams the logs that the user may view. In access logs, the `instance` field holds the app name.
 */
async function* logsOf(
  control: MeshControl,
  person: Person,
  request: LogRequest,
  signal?: AbortSignal,
): AsyncGenerator<LogStep> {
  if (request.app !== undefined) refuseOther(person, request.app, 'look');
  for await (const step of control.logs(request, signal)) {
    const isVisible = ({ instance }: { readonly instance: string }): boolean =>
      request.app !== undefined || mayLook(person, instance);
    yield { ...step, lines: step.lines.filter(isVisible) };
  }
}
