/** The settings that a project file gives to single Procfile processes of an app. */
import { isDeepStrictEqual } from 'node:util';
import type { Origin, Plan } from '../../machines/workload/plan.ts';
import { processApp } from '../../machines/workload/related-apps.ts';
import type { AppSettings, MeshControl } from '../mesh/control/mesh-control.ts';
import type { ProjectApp } from './apps-file.ts';

type Range = Pick<Plan, 'min' | 'max'>;

/** What is left to do for one process after its app has been deployed. */
export interface ProcessStep {
  readonly app: string;
  readonly name: string;
  /** A new process is deployed without instances, so that it never runs without its settings. */
  readonly isNew: boolean;
  /** Undefined if unchanged. */
  readonly env: AppSettings['env'] | undefined;
  /** Undefined if unchanged. */
  readonly range: Range | undefined;
  readonly missingSecrets: readonly string[];
}

/** Returns a step for each process that is written as a table. */
export function processStepsOf(
  parent: string,
  { processes = {}, secrets: inherited }: ProjectApp,
  {
    plans,
    settings,
  }: { plans: ReadonlyMap<string, Plan>; settings: ReadonlyMap<string, AppSettings> },
): readonly ProcessStep[] {
  return Object.entries(processes).flatMap(([name, entry]) => {
    if (typeof entry === 'number') return [];
    const app = processApp(parent, name);
    const plan = plans.get(app);
    // A new process starts with the secrets of its app.
    const { env = {}, secrets = plan ? [] : inherited } = settings.get(app) ?? {};
    const range = entry.instances ?? (plan && plan.max > 0 ? undefined : { min: 1, max: 1 });
    return {
      app,
      name,
      isNew: plan === undefined,
      env: isDeepStrictEqual({ ...entry.env }, { ...env }) ? undefined : entry.env,
      range: range?.min === plan?.min && range?.max === plan?.max ? undefined : range,
      missingSecrets: entry.secrets.filter((secret) => !secrets.includes(secret)),
    };
  });
}

/** Replaces all variables of an app. Resolves to the plan of the restart, if there is one. */
export async function replaceVariables(
  control: MeshControl,
  app: string,
  env: AppSettings['env'],
  origin?: Origin,
): Promise<Plan | undefined> {
  const set = Object.keys((await control.settings(app)).env);
  const remove = set.filter((name) => !Object.hasOwn(env, name));
  return control.configure({ app, env, remove, ...(origin && { origin }) });
}
