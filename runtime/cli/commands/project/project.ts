/** `mesh apply`, `mesh export` and `mesh convert`. */
import { existsSync } from 'node:fs';
import { dirname } from 'node:path';
import { codeOf } from '../../../../machines/kernel/coded-error.ts';
import type { Digest } from '../../../../machines/kernel/ids.ts';
import type { SporeManifest } from '../../../../machines/workload/manifest.schema.ts';
import type { Plan } from '../../../../machines/workload/plan.ts';
import { isTrustedBy } from '../../../../machines/workload/spore-rules.ts';
import { connectControl } from '../../../mesh/control/client.ts';
import type { AppSettings } from '../../../mesh/control/mesh-control.ts';
import { homePaths } from '../../../system/home.ts';
import type { AppStatus } from '../../../workload/mesh-status.ts';
import { createRepo } from '../../../workload/spore/repo.fs.ts';
import { createTrustStore } from '../../../workload/spore/trust.fs.ts';
import type { Run } from '../../command.ts';
import { cliError } from '../../errors.ts';
import { text } from '../../option-values.ts';
import { originHere, originOf } from '../../../deploy/origin.ts';
import { timeoutOf } from '../../output/follow-deployment.ts';
import { counted } from '../../output/format.ts';
import type { Output } from '../../output/output.ts';
import { publishFile, publishSource } from '../../../deploy/publish.ts';
import { onSignals } from '../../signals.ts';
import { withPool } from '../../worker-pool.ts';
import {
  APPS_FILE,
  parseProject,
  projectError,
  projectText,
  readText,
  type Project,
  type WrittenApp,
} from '../../../deploy/apps-file.ts';
import { rollOut } from '../../../deploy/apply.ts';
import { publishProject } from '../../../deploy/sources.ts';
import { countsIn, hostsIn, settingsIn, stepsOf, type MeshState } from '../../../deploy/steps.ts';

export const apply: Run = async (invocation) => {
  const { args, options, home, out } = invocation;
  const file = args['file'] ?? APPS_FILE;
  const timeoutS = timeoutOf(invocation);
  const written = parseProject(await readText(file), file);
  const control = connectControl(home);
  const mesh = await control.info();
  const project = await publishProject(written, file, ({ app, path, start }) =>
    start ? publishSource(invocation, { app, path, start, mesh }) : publishFile(home, path, app),
  );
  const statuses = await control.apps();
  const before = await readState(home, statuses, project);
  const steps = stepsOf(project, before);
  const apps = steps.map(({ app, changes }) => ({ app, changes }));
  const others = [...before.plans.values()]
    .filter(({ app, ties }) => !project.has(app) && ties?.partOf === undefined)
    .map(({ app }) => app);
  if (!out.json)
    for (const { app, changes } of apps) out.text(`${app}: ${changes.join(', ') || 'unchanged'}`);
  if (others.length > 0) out.note(`Not in the file, and left alone: ${others.join(', ')}.`);
  const changed = steps.filter(({ changes }) => changes.length > 0);
  const isPlan = options['plan'] === true;
  for (const { app, state, why } of statuses.filter((one) =>
    project.has(one.plan.ties?.partOf ?? one.app),
  )) {
    // It is not known yet what such an app would be taken back to.
    if (state === 'deploying' && !isPlan)
      throw cliError(
        'MESH_ERR_CLI_PROJECT_FAILED',
        `${app} is being deployed. Nothing was changed.`,
        {
          hint: `Apply it again when that has ended: mesh status ${app}`,
        },
      );
    if (state === 'degraded' || state === 'crash_looping')
      out.note(`${app} is not healthy: ${why}`);
  }
  if (!isPlan) {
    const origin = originHere(text(options['origin']) ?? (await originOf(dirname(file))));
    const signals = onSignals();
    void signals.second.then(() => process.exit(signals.exitCode()));
    const rollout = { control, out, origin, before, timeoutS };
    await rollOut(rollout, changed, signals.signal).finally(signals.release);
  }
  const summary = `${counted(changed.length, 'app')} ${isPlan ? 'would change' : 'changed'}.`;
  out.data({ apps, others, applied: !isPlan }, () =>
    changed.length > 0 ? summary : 'Nothing to change.',
  );
};

/** With settings and manifests of the apps of `project`, by default of all. */
async function readState(
  home: string,
  statuses: readonly AppStatus[],
  project?: Project,
): Promise<MeshState> {
  const control = connectControl(home);
  const paths = homePaths(home);
  const plans = new Map(statuses.map(({ app, plan }) => [app, plan]));
  const settings = new Map<string, AppSettings>();
  const manifests = new Map<string, SporeManifest>();
  const trusted = await createTrustStore(paths.trust).list();
  const distrusted = new Set<string>();
  await withPool(async (pool) => {
    const repo = await createRepo(paths.repo, pool);
    for (const app of (project ?? plans).keys()) {
      settings.set(app, await control.settings(app));
      const wanted = project?.get(app)?.source;
      for (const digest of [wanted, plans.get(app)?.digest].filter((one) => one !== undefined))
        try {
          const manifest = await repo.manifest(digest as Digest);
          manifests.set(digest, manifest);
          const key = Buffer.from(manifest.integrity.public_key, 'base64').toString('hex');
          if (!isTrustedBy(trusted, key, manifest.name)) distrusted.add(digest);
        } catch (error) {
          if (codeOf(error) !== 'MESH_ERR_REPO_UNKNOWN') throw error;
          // Of several machines, another one may have it.
          if (digest === wanted && !existsSync(paths.machine))
            throw projectError(`Looking for the source of ${app}`, [
              `this mesh has no package ${digest}`,
            ]);
        }
    }
  });
  return { plans, settings, manifests, distrusted };
}

export const exportApps: Run = async ({ home, out }) => {
  const mesh = await readState(home, await connectControl(home).apps());
  const { run = [], stop = [] } = Object.groupBy(mesh.plans.values(), ({ intent, ties }) =>
    ties?.partOf === undefined ? intent : 'process',
  );
  if (stop.length > 0) out.note(`Stopped, and left out: ${stop.map(({ app }) => app).join(', ')}.`);
  // The mesh does not know what needs what, but apps look for databases when they start.
  const rank = ({ digest }: Plan): number => (mesh.manifests.get(digest)?.type === 'tcp' ? 0 : 1);
  print(
    out,
    run.toSorted((one, other) => rank(one) - rank(other)).map((plan) => exported(plan, mesh)),
  );
};

function exported(plan: Plan, mesh: MeshState): WrittenApp {
  const { app, digest, version, min, max, strategy } = plan;
  const { type, data, dataName, schedule } = mesh.manifests.get(digest) ?? {};
  const packed = Object.entries({ version, type, data, dataName, schedule })
    .filter(([, value]) => value !== undefined)
    .map(([key, value]) => `${key} = ${JSON.stringify(value)}`);
  const fields = {
    source: digest,
    hosts: hostsIn(plan),
    ...(schedule === undefined && { instances: min === max ? min : { min, max }, strategy }),
    processes: countsIn(mesh, plan),
    ...settingsIn(mesh, app),
  };
  return { app, fields, comments: [`The package has ${packed.join(', ')}.`] };
}

export const convert: Run = async ({ args: { file = '' }, out }) => {
  const { draftOf } = await import('../../../deploy/compose-file.ts');
  print(out, draftOf(await readText(file), file));
  out.note('This is a draft. Do what its comments say, then: mesh apply --plan');
};

function print(out: Output, apps: readonly WrittenApp[]): void {
  // TOML escapes controls itself, and values have to stay as they are.
  out.data({ apps }, () => projectText(apps));
}
