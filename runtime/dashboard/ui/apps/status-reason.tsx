import { linkTo, now } from '../../../library/inspector/ui/store.ts';
import { counted, duration } from '../../../library/inspector/ui/names.ts';
import type { WorkloadLine } from '../views.types.ts';
import { Icon } from '../../../library/inspector/ui/parts/icon.tsx';
import { sentence, servedBefore, versionOf } from './app-labels.ts';
import { RollBack } from './changes.tsx';

/** The number of log lines shown under a failing app. */
const LINES_MAX = 5;
/**
 * Matches `TypeError: …` (even after a timestamp) and error log levels, but not source code that
 * throws an error.
 */
const ERROR =
  /^(?:\S+ ){0,2}[\w.$]*(?:Error|Exception)\b|\b(?:FATAL|CRITICAL|ERROR|panic:|Traceback)|"level":(?:50|60|"error"|"fatal")/;

export const isErrorLine = (text: string): boolean => ERROR.test(text);

/** Returns the first error line and the stack trace after it, or else the last lines. */
function relevantLines(lines: readonly string[]): readonly string[] {
  const found = lines.findIndex(isErrorLine);
  return found < 0 ? lines.slice(-LINES_MAX) : lines.slice(found, found + LINES_MAX);
}

/** Describes the failure and how often it has occurred. */
export function failureText({ failure, why }: WorkloadLine) {
  if (failure === null) return <b>{why}</b>;
  const { what, count, firstMs } = failure;
  const since = Math.max(60_000, now.value - firstMs);
  return (
    <>
      <b>{sentence(what)}</b>
      {count > 1 ? `, ${count} times in ${duration(since)}.` : '.'}
    </>
  );
}

/** A failing app's error, its last log lines, and buttons for the logs and a rollback. */
export function StatusReason({ app }: { readonly app: WorkloadLine }) {
  const { failure, deployments } = app;
  const last = failure?.logTail ?? deployments[0]?.reason?.logTail ?? [];
  const lines = relevantLines(last.filter((line) => line.trim() !== ''));
  return (
    <div class="why">
      <p>{failureText(app)}</p>
      <div class="does">
        <a class="button" href={linkTo('apps', app.app)}>
          <Icon name="lines" />
          Logs
        </a>
        <RollBack app={app} />
      </div>
      {lines.length > 0 && (
        <pre class="lines" tabIndex={0} role="region" aria-label={`Last log lines of ${app.app}`}>
          {lines.map((line, index) => (
            // oxlint-disable-next-line react/no-array-index-key -- lines may repeat
            <span key={index} class={isErrorLine(line) ? 'error' : ''}>
              {`${line}\n`}
            </span>
          ))}
        </pre>
      )}
    </div>
  );
}

interface Step {
  readonly name: string;
  readonly note: string;
  /** Progress, from 0 to 1. */
  readonly done: number;
}

/** Returns the steps of a deployment with their progress. */
function stepsOf(app: WorkloadLine): readonly Step[] {
  const { wanted, started, ready, serving } = app.progress ?? NONE;
  const next = versionOf(app);
  const before = servedBefore(app);
  const share = (count: number): number => (wanted === 0 ? 0 : Math.min(1, count / wanted));
  const old = app.instances.filter(({ digest }) => digest !== app.digest).length;
  const steps = [
    {
      name: `Start ${next}`,
      note: `${started} of ${counted(wanted, 'instance')}`,
      done: share(started),
    },
    { name: 'Check health', note: `${ready} of ${wanted} are healthy`, done: share(ready) },
    {
      name: before ? 'Switch traffic' : 'Send traffic',
      note:
        before && serving === 0
          ? `${versionOf(before)} is still serving`
          : `${serving} of ${wanted} are serving`,
      done: share(serving),
    },
  ];
  if (before === undefined || before.digest === app.digest) return steps;
  const isFinished = share(serving) === 1 && old === 0;
  const note = isFinished ? `monitoring ${next}` : 'after its last request';
  const stop = { name: `Stop ${versionOf(before)}`, note };
  return [...steps, { ...stop, done: isFinished ? 1 : 0 }];
}

const NONE = { wanted: 0, started: 0, ready: 0, serving: 0 };

/** The progress of a running deployment. */
export function Steps({ app }: { readonly app: WorkloadLine }) {
  const steps = stepsOf(app);
  const current = steps.findIndex(({ done }) => done < 1);
  return (
    <ol class="steps" aria-label={`Deployment of ${app.app} ${versionOf(app)}`}>
      {steps.map(({ name, note, done }, index) => (
        <li
          key={name}
          class={done === 1 ? 'done' : index === current ? 'now' : ''}
          style={{ '--part': `${Math.round(done * 100)}%` }}
          aria-current={index === current ? 'step' : undefined}
        >
          <span>
            <b>{name}</b> {note}
          </span>
        </li>
      ))}
    </ol>
  );
}
