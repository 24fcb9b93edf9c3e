import { setTimeout as pause } from 'node:timers/promises';
import { codeOf } from '../../../../machines/kernel/coded-error.ts';
import { connectControl } from '../../../mesh/control/client.ts';
import type { MeshControl } from '../../../mesh/control/mesh-control.ts';
import type { MachineView } from '../../../mesh/servers/servers.ts';
import { missingDataHint } from '../../../workload/data/errors.ts';
import type { Run } from '../../command.ts';
import { MACHINE_FILE } from '../../config.ts';
import { cliError } from '../../errors.ts';
import type { Output } from '../../output/output.ts';
import { createProgress } from '../../output/progress.ts';

const AS_SERVICE = `On a server, where the mesh is a service, type this in place of \`mesh up\`: sudo mesh service install --config ${MACHINE_FILE}`;

/** Prints the command that joins another machine. */
export const invite: Run = async ({ home, out }) => {
  const { invitation } = await connectControl(home).invite();
  const command = `mesh up --join ${invitation}`;
  out.data({ invitation, command }, () => command);
  out.note('Run this on the other machine. It works once, within an hour.');
  out.note(AS_SERVICE);
};

const POLL_MS = 250;
/** As long as an instance may take to start elsewhere, to drain here, and to end. */
const DRAIN_TIMEOUT_MS = 600_000;

/** Waits until nothing runs there but apps with data. */
export const drainMachine: Run = async ({ args, options, home, out }) => {
  const name = args['name'] ?? '';
  const control = connectControl(home);
  if (options['off'] === true) {
    await control.drainMachine(name, false);
    out.data({ name, isDrained: false }, () => name);
    out.note(`${name} gets instances again; those that run elsewhere stay there.`);
    return;
  }
  const left = await drain(control, name, out);
  out.data({ name, isDrained: true, left }, () => name);
  if (left.length > 0)
    out.note(
      `${left.join(', ')} stay: they keep data there. Move them: mesh data move APP MACHINE.`,
    );
  out.note(`${name} gets no instances until you call \`mesh node drain ${name} --off\`.`);
};

/** Resolves to the apps that stay with their data. */
async function drain(control: MeshControl, name: string, out: Output): Promise<readonly string[]> {
  await control.drainMachine(name, true);
  const deadlineMs = performance.now() + DRAIN_TIMEOUT_MS;
  const progress = createProgress(out);
  for (; ; await pause(POLL_MS)) {
    const machine = (await control.machines()).find((one) => one.name === name);
    const apps = await appsOn(control, machine);
    const staying = machine?.data.map(({ app }) => app) ?? [];
    const leaving = apps.filter((app) => !staying.includes(app));
    if (leaving.length === 0) {
      progress.end();
      return staying;
    }
    progress.update(`Leaving ${name}: ${leaving.join(', ')}.`);
    if (performance.now() > deadlineMs)
      throw cliError(
        'MESH_ERR_CLI_TIMED_OUT',
        `${leaving.join(', ')} did not leave ${name}: other machines have no room, or they do not start there.`,
      );
  }
}

async function appsOn(
  control: MeshControl,
  machine: MachineView | undefined,
): Promise<readonly string[]> {
  // A job run is not moved: it finishes where it started.
  const rows = (await control.ps()).filter(({ kind }) => kind !== 'job');
  return [
    ...new Set(rows.filter(({ node }) => machine?.nodes.includes(node)).map(({ app }) => app)),
  ];
}

const NO_BACKUPS =
  'Name their target on a machine that stays: mesh backup TARGET --schedule "0 3 * * *"';

const backupsOf = (control: MeshControl) =>
  control.backupStatus().catch((error: unknown) => {
    // A runtime of an earlier release makes none.
    if (codeOf(error) !== 'MESH_ERR_CONTROL_UNKNOWN_ROUTE') throw error;
    return undefined;
  });

/** What runs here runs elsewhere before this machine goes. */
export const leave: Run = async ({ home, out }) => {
  const control = connectControl(home);
  const here = (await control.machines()).find(({ isHere }) => isHere);
  // With data of apps it is refused, and nothing has to move before.
  if (here?.data.length === 0) await drain(control, here.name, out);
  const backups = await backupsOf(control);
  await control.leave();
  if (backups?.machine === null) out.note(`This machine has made the backups. ${NO_BACKUPS}`);
  out.data({ name: here?.name }, () => here?.name ?? '');
  out.note('This machine does not belong to the mesh any more, and `mesh up` ends.');
};

/** Resolves to the apps that had their data there. */
async function removeMachine(control: MeshControl, name: string, out: Output): Promise<string[]> {
  const machine = (await control.machines()).find((one) => one.name === name);
  await control.removeMachine(name);
  const apps = machine?.data.map(({ app }) => app) ?? [];
  for (const app of apps)
    out.note(`${app} had its data there, and does not run without it. ${missingDataHint(app)}`);
  // Only the machine that makes them knows of them, and this one may have been it.
  if ((await backupsOf(control)) === undefined)
    out.note(`No other machine that answers makes backups. ${NO_BACKUPS}`);
  return apps;
}

/** Forgets a machine that is gone, and prints the command by which another one takes its name. */
export const replace: Run = async ({ args, home, out }) => {
  const name = args['name'] ?? '';
  const control = connectControl(home);
  await removeMachine(control, name, out);
  const { invitation } = await control.invite();
  const command = `mesh up --join ${invitation} --name ${name}`;
  out.data({ invitation, command }, () => command);
  out.note('Run this on the machine that takes its place. It works once, within an hour.');
  out.note(AS_SERVICE);
};

/** Forgets a machine that is gone for good; its place can be taken by another one. */
export const rm: Run = async ({ args, home, out }) => {
  const name = args['name'] ?? '';
  const withoutData = await removeMachine(connectControl(home), name, out);
  out.data({ name, withoutData }, () => name);
  out.note(`${name} does not belong to the mesh any more.`);
};

/** As long as a new runtime may take to serve. */
const RENAME_TIMEOUT_MS = 90_000;

/** Waits until it is heard under that name. */
export const rename: Run = async ({ args, home, out }) => {
  const { name = '', to = '' } = args;
  const control = connectControl(home);
  await control.renameMachine(name, to);
  const deadlineMs = performance.now() + RENAME_TIMEOUT_MS;
  for (; performance.now() < deadlineMs; await pause(POLL_MS)) {
    const machines = await control.machines().catch((error: unknown) => {
      // Between two runtimes nobody answers.
      if (codeOf(error)?.startsWith('MESH_ERR_CONTROL_') === true) return [];
      throw error;
    });
    if (!machines.some((one) => one.name === to && one.hasMajority)) continue;
    out.data({ name: to }, () => to);
    out.note(
      `${name} is called ${to} now. Instances have that in MESH_NODE from their next start.`,
    );
    return;
  }
  throw cliError('MESH_ERR_CLI_TIMED_OUT', `No machine called ${to} has been heard.`, {
    hint: `The log of ${name} says why.`,
  });
};

const setVoter =
  (isVoter: boolean): Run =>
  async ({ args, home, out }) => {
    const name = args['name'] ?? '';
    await connectControl(home).setVoter(name, isVoter);
    out.data({ name, isVoter }, () => name);
    out.note(
      `${name} ${isVoter ? 'keeps' : 'does not keep'} the plans, as soon as all have been handed over: see \`mesh node ls\`.`,
    );
  };

export const promote = setVoter(true);
export const demote = setVoter(false);
