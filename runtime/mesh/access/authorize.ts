/** The authorization rule of every control operation, and the function that applies them. */
import type { Ties } from '../../../machines/workload/plan.ts';
import type { MeshControl } from '../control/mesh-control.ts';
import { accessError } from './errors.ts';
import { mayChange, assertAllowed, type Permission, type User } from './permissions.ts';

/**
 * A `Permission` applies to the app in the first argument. `filtered` is open to all users, who see only
 * what concerns them. `administrator` is denied to all users of `mesh access`.
 */
type Rule = Permission | 'filtered' | 'administrator';

export const RULES = {
  status: 'look',
  history: 'look',
  endpoints: 'look',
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
  info: 'filtered',
  silentMachines: 'filtered',
  ps: 'filtered',
  apps: 'filtered',
  machines: 'filtered',
  instanceUsage: 'filtered',
  diskUsage: 'filtered',
  actorProblems: 'filtered',
  notices: 'filtered',
  logs: 'filtered',
  pageLink: 'filtered',
  pageLogOut: 'filtered',
  actors: 'administrator',
  differingSecrets: 'administrator',
  remove: 'administrator',
  openRequest: 'administrator',
  copyData: 'administrator',
  describeData: 'administrator',
  importData: 'administrator',
  initData: 'administrator',
  moveData: 'administrator',
  backup: 'administrator',
  backupStatus: 'administrator',
  certificates: 'administrator',
  issuedCertificates: 'administrator',
  replaceRoot: 'administrator',
  coordinator: 'administrator',
  addReceiver: 'administrator',
  removeReceiver: 'administrator',
  testReceiver: 'administrator',
  openRelay: 'administrator',
  upgrade: 'administrator',
  selfTest: 'administrator',
  setBudget: 'administrator',
  invite: 'administrator',
  shareAccess: 'administrator',
  machineConfiguration: 'administrator',
  removeMachine: 'administrator',
  drainMachine: 'administrator',
  setVoter: 'administrator',
  renameMachine: 'administrator',
  leave: 'administrator',
  describe: 'administrator',
  trees: 'administrator',
  metrics: 'administrator',
  inspect: 'administrator',
  record: 'administrator',
  send: 'administrator',
} as const satisfies Record<keyof MeshControl, Rule>;

/** What an operation affects. */
export interface Scope {
  readonly app: string;
  /** The ties of the app's current version, and of the version that is about to be deployed. */
  readonly ties?: readonly (Ties | undefined)[];
  /** The names that a deployment would newly take, for Procfile processes and named ports. */
  readonly names?: readonly string[];
  /** All users. Required with `names`. */
  readonly users?: readonly User[];
}

/**
 * Throws MESH_ERR_ACCESS_REFUSED unless the user may run the operation. The message never names an
 * app that the user did not specify.
 */
export function authorize(
  user: User,
  operation: keyof MeshControl,
  { app, ties = [], names = [], users = [] }: Scope,
): void {
  const rule: Rule = RULES[operation];
  if (rule === 'filtered') return;
  if (rule !== 'look' && rule !== 'change')
    throw accessError('MESH_ERR_ACCESS_REFUSED', `${user.name} may not use ${operation}.`);
  assertAllowed(user, app, rule);
  if (rule === 'look') return;
  const refusal = (why: string, hint: string): Error =>
    accessError('MESH_ERR_ACCESS_REFUSED', `${user.name} may not change ${app}: ${why}.`, {
      hint,
    });
  for (const { partOf = app, dataName = app } of ties.filter((one) => one !== undefined)) {
    // A process runs the code of its parent app, with the parent's secrets.
    if (!mayChange(user, partOf))
      throw refusal(
        'it is a Procfile process of another app',
        'Ask the administrator for access to that app, or to remove the process.',
      );
    if (!mayChange(user, dataName))
      throw refusal(
        'it uses the volume of another app',
        'Ask the administrator to add its "dataName" to your apps.',
      );
  }
  // A user who may also change `app` is a teammate, to whom the name means the same process.
  const isReserved = (name: string): boolean =>
    !mayChange(user, name) &&
    users.some((other) => mayChange(other, name) && !mayChange(other, app));
  const reserved = names.find(isReserved);
  if (reserved !== undefined)
    throw refusal(
      `its process or port ${reserved.slice(app.length + 1)} would take a name that is reserved for another user`,
      'Rename it in the Procfile or in mesh.json.',
    );
}
