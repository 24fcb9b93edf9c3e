/** Deploys a release, and collects what the developer is told about it. */
import { checkRelease, savedRelease } from '../../../runtime/library/testing/index.ts';
import type { Difference } from './comparison.ts';
import type { Deployment } from './deployment.ts';
import { INPUT } from './library.ts';
import type { Release } from './program.ts';

export interface Report {
  /** The error of a start with the default options. */
  readonly refusal: string | undefined;
  /** Whether the release starts a timer or an invocation in a stored actor's state. */
  readonly beginsWait: boolean;
  /** Whether `machine check` finds actors that do not fit, even if an earlier start has accepted that. */
  readonly isUnfit: boolean;
  readonly needsNewVersion: boolean;
}

/** Replaces the running release, and does so even if it is refused. */
export async function deploy(deployment: Deployment, old: Release, next: Release): Promise<Report> {
  await deployment.stop();
  const model = { input: INPUT, samples: [] };
  // A finding about a state that no stored actor is in must not excuse anything.
  const saved = { ...savedRelease(deployment.load(old).logic, { model }), saved: [] };
  const { logic, migrate } = deployment.load(next);
  const { findings, needsNewVersion } = await deployment.storage.withLocation((journal) =>
    checkRelease(saved, logic, { journal, migrate, input: INPUT }),
  );

  const refusal = await deployment.startDespiteRefusal(next);
  const has = (...types: string[]) => findings.some(({ type }) => types.includes(type));
  const isUnfit = has('held', 'misread', 'stranded');
  return { refusal, beginsWait: has('begins'), isUnfit, needsNewVersion };
}

export const stopsRelease = ({ refusal }: Report): boolean => refusal !== undefined;

/** A new wait cannot have begun before its release, so the actor may go on at another time or in another order. */
export const explains = ({ beginsWait }: Report, { kind }: Difference): boolean =>
  beginsWait && !['suspension', 'entry', 'context'].includes(kind);
