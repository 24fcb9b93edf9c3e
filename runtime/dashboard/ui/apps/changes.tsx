import type { ComponentChildren } from 'preact';
import { useState } from 'preact/hooks';
import { changeApp, type Change } from '../api.ts';
import { counted } from '../../../library/inspector/ui/names.ts';
import { lastChange, type LastChange } from '../store.ts';
import { mayChangeApps, seesAll } from '../../../library/inspector/ui/store.ts';
import type { DeploymentLine, WorkloadLine } from '../views.types.ts';
import { Icon, type IconName } from '../../../library/inspector/ui/parts/icon.tsx';
import { rollbackTarget, versionOf, versionsBefore } from './app-labels.ts';

/** Must match the server's limit. */
const INSTANCES_MAX = 100;

interface ChoiceProps {
  readonly app: WorkloadLine;
  readonly change: Change;
  readonly icon: IconName;
  readonly name: string;
  /** One sentence that describes the effect. */
  readonly then: string;
  readonly isIdle?: boolean;
  /** Input controls shown beside the button. */
  readonly children?: ComponentChildren;
}

const Choice = ({ app, change, icon, name, then, isIdle = false, children }: ChoiceProps) => (
  <div>
    <div class="choice">
      {children}
      <button
        type="button"
        disabled={isIdle}
        aria-describedby={`then-${change.what}`}
        onClick={() => void changeApp(app.app, change)}
      >
        <Icon name={icon} />
        {name}
      </button>
    </div>
    <p class="soft" id={`then-${change.what}`}>
      {then}
    </p>
  </div>
);

const servesHttp = ({ kind }: WorkloadLine): boolean => kind === 'web' || kind === 'files';

/**
 * The restart, rollback, scale and stop controls, and the status of the last action. Hidden from
 * viewers.
 */
export function Changes({ app }: { readonly app: WorkloadLine }) {
  if (!mayChangeApps.value) return null;
  const isStopped = app.state === 'stopped';
  const isJob = app.kind === 'job';
  const known = lastChange.value?.app === app.app ? lastChange.value : undefined;
  return (
    <section class="panel changes" aria-label="Actions">
      <div class="choices-of-app">
        {(isStopped || !isJob) && <Restart app={app} isStopped={isStopped} />}
        <RollBackTo app={app} />
        {!isStopped && !isJob && <Scale key={`${app.min} ${app.max}`} app={app} />}
        {!isStopped && (
          <Choice
            app={app}
            change={{ what: 'stop' }}
            icon="stop"
            name="Stop"
            then={stopText(app)}
          />
        )}
      </div>
      <output class="outcome" role="status">
        {known && <Outcome change={known} app={app} />}
      </output>
    </section>
  );
}

function Restart({ app, isStopped }: { readonly app: WorkloadLine; readonly isStopped: boolean }) {
  const version = versionOf(app);
  const then = isStopped
    ? `Starts ${version} again.`
    : app.strategy === 'blue_green'
      ? `New instances of ${version} take over once they are healthy.${servesHttp(app) ? ' There is no downtime.' : ''}`
      : `${version} stops, then starts again.${servesHttp(app) ? ' Requests fail in the meantime.' : ''}`;
  return (
    <Choice
      app={app}
      change={{ what: 'restart' }}
      icon={isStopped ? 'play' : 'again'}
      name={isStopped ? 'Start' : 'Restart'}
      then={then}
    />
  );
}

function RollBackTo({ app }: { readonly app: WorkloadLine }) {
  const [chosen, choose] = useState<number | null>(null);
  const all = versionsBefore(app);
  const target = all.find(({ generation }) => generation === chosen) ?? all[0];
  if (target === undefined) return null;
  return (
    <Choice
      app={app}
      change={{ what: 'rollback', generation: target.generation }}
      icon="undo"
      name="Roll back"
      then={rollBackText(app, target)}
    >
      <select
        aria-label="Version to roll back to"
        value={String(target.generation)}
        onChange={({ currentTarget }) => choose(Number(currentTarget.value))}
      >
        {all.map((one) => (
          <option key={one.generation} value={String(one.generation)}>
            {versionOf(one)}
          </option>
        ))}
      </select>
    </Choice>
  );
}

function rollBackText(app: WorkloadLine, target: DeploymentLine): string {
  const [next, now] = [versionOf(target), versionOf(app)];
  if (app.state === 'stopped') return `Starts ${next}.`;
  return app.strategy === 'blue_green'
    ? `${next} starts alongside ${now} and takes over once it is healthy.`
    : `${now} stops, then ${next} starts.`;
}

function Scale({ app }: { readonly app: WorkloadLine }) {
  const { min, max } = app;
  const [wanted, setWanted] = useState(Math.max(1, min));
  const isSame = wanted === min && wanted === max;
  return (
    <Choice
      app={app}
      change={{ what: 'scale', instances: wanted }}
      icon="plus"
      name="Scale"
      then={scaleText(app, wanted)}
      isIdle={isSame}
    >
      <input
        type="number"
        aria-label="Number of instances"
        min={1}
        max={INSTANCES_MAX}
        value={wanted}
        onInput={({ currentTarget }) => {
          const value = currentTarget.valueAsNumber;
          if (value >= 1 && value <= INSTANCES_MAX) setWanted(Math.floor(value));
        }}
      />
    </Choice>
  );
}

function scaleText({ min, max }: WorkloadLine, wanted: number): string {
  if (wanted === min && wanted === max) return `Currently ${counted(min, 'instance')}.`;
  if (min !== max)
    return `Replaces the range of ${min} to ${max} instances with exactly ${wanted}.`;
  const more = wanted - min;
  if (more > 0) return more === 1 ? 'One more instance starts.' : `${more} more instances start.`;
  return more === -1
    ? 'One instance finishes its requests and stops.'
    : `${-more} instances finish their requests and stop.`;
}

function stopText(app: WorkloadLine): string {
  if (app.kind === 'job') return 'Turns off the schedule until the job is started again.';
  if (!servesHttp(app)) return 'Stops all instances until the app is started again.';
  const host = app.address === null ? '' : ` to ${new URL(app.address).host}`;
  return `Requests${host} get a 503 error until the app is started again.`;
}

const NAMES: Readonly<Record<Change['what'], readonly [noun: string, done: string]>> = {
  restart: ['restart', 'Restarted'],
  rollback: ['rollback', 'Rolled back'],
  scale: ['change', 'Scaled'],
  stop: ['stop', 'Stopped'],
};

interface OutcomeProps {
  readonly change: LastChange;
  readonly app: WorkloadLine;
}

/** The progress or result of the last action. */
function Outcome({ change, app }: OutcomeProps) {
  const { kind, text } = outcomeOf(change, app);
  return (
    <span class={`verdict ${kind}`}>
      <Icon name={kind === 'bad' ? 'warning' : kind === 'good' ? 'check' : 'clock'} />
      {text}
    </span>
  );
}

function outcomeOf(
  { what, generation, fault }: LastChange,
  app: WorkloadLine,
): { readonly kind: 'good' | 'bad' | 'busy'; readonly text: string } {
  const [name, done] = NAMES[what];
  if (fault !== null) return { kind: 'bad', text: `The ${name} was refused: ${fault}` };
  if (generation === null) return { kind: 'busy', text: `The ${name} is starting.` };
  if (what === 'stop') {
    const left = app.instances.length;
    if (app.state === 'stopped' && left === 0) return { kind: 'good', text: 'Stopped.' };
    return { kind: 'busy', text: `Waiting for ${counted(left, 'instance')} to stop.` };
  }
  const deployment = app.deployments.find((one) => one.generation === generation);
  switch (deployment?.outcome) {
    case 'succeeded': {
      const kept = deployment.keptSettings;
      const settings =
        kept.length === 0
          ? ''
          : ` These environment variables keep their current values: ${kept.join(', ')}.`;
      const isStart = what === 'restart' && deployment.changes?.startsWith('start') === true;
      const text = `${isStart ? 'Started' : done}: ${versionOf(deployment)} is running.${settings}`;
      return { kind: 'good', text };
    }
    case 'reverted':
    case 'failed': {
      const { message = 'no reason was reported.' } = deployment.reason ?? {};
      const before = rollbackTarget({ ...app, digest: deployment.digest });
      const kept =
        deployment.outcome === 'reverted' && before
          ? ` ${versionOf(before)} is still serving.`
          : '';
      return { kind: 'bad', text: `The ${name} failed: ${message}${kept}` };
    }
    case 'superseded':
    case 'stopped':
      return {
        kind: 'busy',
        text: `The ${name} was superseded by another change before it completed.`,
      };
    default: {
      const { ready, wanted } = app.progress ?? { ready: 0, wanted: app.min };
      return {
        kind: 'busy',
        text: `The ${name} is in progress: ${ready} of ${wanted} instances are healthy.`,
      };
    }
  }
}

interface RollBackProps {
  readonly app: WorkloadLine;
  /** Defaults to the newest successful deployment of another package. */
  readonly to?: DeploymentLine;
}

/**
 * A rollback button, or the equivalent command if the dashboard is read-only. Renders nothing if
 * there is no earlier version.
 */
export function RollBack({ app, to }: RollBackProps) {
  const target = to ?? rollbackTarget(app);
  if (target === undefined) return null;
  const generation = to ? ` ${to.generation}` : '';
  if (!mayChangeApps.value && !seesAll.value) return null;
  if (!mayChangeApps.value)
    return <code class="command-line">{`mesh rollback ${app.app}${generation}`}</code>;
  return (
    <button
      type="button"
      class={to ? '' : 'primary'}
      title={rollBackText(app, target)}
      onClick={() => void changeApp(app.app, { what: 'rollback', generation: target.generation })}
    >
      <Icon name="undo" />
      Roll back to {versionOf(target)}
    </button>
  );
}
