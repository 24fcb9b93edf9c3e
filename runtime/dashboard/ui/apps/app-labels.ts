/** Labels for app states, and helpers that select from an app's deployments. */
import { shortDigest } from '../../../library/inspector/ui/names.ts';
import type { DeploymentLine, WorkloadLine } from '../views.types.ts';
import type { Severity } from '../../../library/inspector/ui/parts/severity.ts';

interface StateLabel {
  readonly severity: Severity;
  readonly text: string;
}

export const APP_STATES: Readonly<Record<WorkloadLine['state'], StateLabel>> = {
  deploying: { severity: 'next', text: 'deploying' },
  running: { severity: 'good', text: 'running' },
  degraded: { severity: 'bad', text: 'degraded' },
  crash_looping: { severity: 'bad', text: 'crash looping' },
  failed: { severity: 'bad', text: 'failed' },
  scheduled: { severity: 'time', text: 'scheduled' },
  stopped: { severity: 'idle', text: 'stopped' },
};

export const isFailing = ({ state }: Pick<WorkloadLine, 'state'>): boolean =>
  APP_STATES[state].severity === 'bad';

/** The placeholder for an app that declares no version. */
const NO_VERSION = '0.0.0';

/** Returns the version, or a short digest if the app declares no version. */
export const versionOf = ({
  version,
  digest,
}: Pick<DeploymentLine, 'version' | 'digest'>): string =>
  version === NO_VERSION ? shortDigest(digest).slice(0, 7) : version;

/** Returns the newest successful deployment of a package other than the current one. */
export const rollbackTarget = ({ deployments, digest }: WorkloadLine): DeploymentLine | undefined =>
  deployments.find((one) => one.outcome === 'succeeded' && one.digest !== digest);

/** Returns the deployment that keeps serving while the newest one is in progress. */
export const servedBefore = ({ deployments, generation }: WorkloadLine) =>
  deployments.find((one) => one.outcome === 'succeeded' && one.generation < generation);

/** Capitalizes the first letter. */
export const sentence = (text: string): string => text.charAt(0).toUpperCase() + text.slice(1);

/** Returns the rollback candidates: the newest successful deployment of each other package. */
export const versionsBefore = ({ deployments, digest }: WorkloadLine): readonly DeploymentLine[] =>
  deployments.filter(
    (one, index) =>
      one.outcome === 'succeeded' &&
      one.digest !== digest &&
      deployments.findIndex(
        (other) => other.outcome === 'succeeded' && other.digest === one.digest,
      ) === index,
  );
