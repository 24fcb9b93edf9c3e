/** The Cluster page's dialogs: one stored actor, and the confirmation of a command. */
import { signal } from '@preact/signals';
import { useEffect, useState } from 'preact/hooks';
import { typedJson } from '../../../../../../machines/kernel/json.ts';
import type { CommandReport } from '../../../../../../supervisor/keyed/keyed.types.ts';
import { requestCluster, loadCluster } from '../../api.ts';
import { clusterApp, clusterCommand, mayCommand, subjectOf } from '../../cluster-scope.ts';
import { ago, counted, duration } from '../../names.ts';
import { cluster, go, linkTo, now } from '../../store.ts';
import type { CommandPreview, KeyedCommand, StoredActorView } from '../../views.types.ts';
import { Dialog, Table } from '../panel.tsx';
import { LogReplay, PendingWork } from './cluster-log.tsx';

/** The command that is waiting for confirmation. */
export const proposed = signal<KeyedCommand | undefined>(undefined);

const COMMANDS = {
  pause: ['Pause', 'Running promises are aborted, and messages are queued until you resume.'],
  resume: ['Resume', 'Queued messages are delivered, promises restart and overdue timers fire.'],
  retry: ['Retry', 'Actors restart from their last commit now. Paused actors are skipped.'],
  replay: ['Replay', 'Dead letters are queued again, unless they were resent with the same id.'],
  repair: ['Repair', 'The old snapshot is quarantined. A suspended actor stays suspended.'],
  delete: [
    'Delete',
    'The state, queued messages, dead letters and event log are deleted permanently.',
  ],
} as const;

const CommandButton = (order: KeyedCommand) => (
  <button
    type="button"
    disabled={!mayCommand.value}
    title={mayCommand.value ? COMMANDS[order.command][1] : 'The inspector is read-only'}
    onClick={() => (proposed.value = order)}
  >
    {COMMANDS[order.command][0]}…
  </button>
);

export const Commands = ({
  target,
}: {
  readonly target: Exclude<KeyedCommand['target'], number>;
}) => (
  <div class="commands" role="group" aria-label="Commands">
    {(['pause', 'resume', 'retry', 'replay'] as const).map((command) => (
      <CommandButton key={command} command={command} target={target} />
    ))}
    {typeof target === 'string' && <CommandButton command="repair" target={target} />}
    <CommandButton command="delete" target={target} />
  </div>
);

function promptOf({ command, target }: KeyedCommand, { count, hasMore }: CommandPreview): string {
  const [verb] = COMMANDS[command];
  if (typeof target === 'number') return `${verb} dead letter ${target}?`;
  const first = hasMore ? 'the first ' : '';
  const deadLettersText = `${first}${counted(count, 'dead letter')} for`;
  const start = command === 'replay' ? `${verb} ${deadLettersText}` : verb;
  if (typeof target === 'string') return `${start} ${target}?`;
  const noun = target.suspended ? 'suspended actor' : 'actor';
  const actors = command === 'replay' ? `the ${noun}s` : first + counted(count, noun);
  const state = target.state === undefined ? '' : ` in the state ${target.state}`;
  return `${start} ${actors} of ${target.supervisor}${state}?`;
}

export function CommandDialog({ order }: { readonly order: KeyedCommand }) {
  const [preview, setPreview] = useState<CommandPreview>();
  const [report, setReport] = useState<CommandReport>();
  const [text, setText] = useState<string>();
  const [fault, setFault] = useState('');
  const [isBusy, setBusy] = useState(false);

  const [verb, effect] = COMMANDS[order.command];
  const close = (): void => void (proposed.value = undefined);

  useEffect(() => {
    void requestCluster<CommandPreview>('preview', order).then((reply) => {
      if (typeof reply === 'string') return setFault(reply);
      setText(reply.snapshot);
      return setPreview(reply);
    });
  }, []);

  async function run(): Promise<void> {
    let confirmed: object = { counted: preview?.counted };
    try {
      if (text !== undefined)
        confirmed = { rev: preview?.rev, snapshot: typedJson(text) as object };
    } catch (error) {
      setFault(`Cannot read the snapshot as JSON: ${String(error)}`);
      return;
    }

    setBusy(true);
    const reply = await requestCluster<CommandReport>('command', { ...order, ...confirmed });
    setBusy(false);
    setFault(typeof reply === 'string' ? reply : '');
    if (typeof reply !== 'string') setReport(reply);
    await loadCluster();
  }

  return (
    <Dialog name={verb} onClose={close}>
      {preview && <b class="breaks">{promptOf(order, preview)}</b>}
      <p class="soft">{effect}</p>
      {preview?.hasMore && (
        <p class="soft">
          To cover all of them, use <code>{clusterCommand(order.command)}</code> with this
          supervisor and filter.
        </p>
      )}
      {text !== undefined && !report && (
        <>
          <textarea
            aria-label="Snapshot"
            rows={16}
            spellcheck={false}
            value={text}
            onInput={({ currentTarget }) => setText(currentTarget.value)}
          />
          <p class="soft">A placeholder such as "(hidden 1)" keeps the stored value.</p>
        </>
      )}

      <p role="status" class={fault ? 'fault breaks' : ''}>
        {fault}
        {report && `Applied: ${report.applied}. Skipped: ${report.skipped}.`}
        {!!report?.queued && ` Queued until a process runs the actors: ${report.queued}.`}
      </p>

      <div class="choices">
        <button type="button" onClick={close}>
          {report || isBusy ? 'Close' : 'Cancel'}
        </button>
        {!report && (
          <button
            type="button"
            class="primary"
            disabled={isBusy || !preview?.count}
            onClick={() => void run()}
          >
            {verb}
          </button>
        )}
      </div>
    </Dialog>
  );
}

export function ActorDialog({ path }: { readonly path: string }) {
  const [actor, setActor] = useState<StoredActorView | string>('Loading…');
  const [before, setBefore] = useState<number>();
  const close = (): void => go({ subject: subjectOf() });
  // Reload whenever the page has been refreshed.
  useEffect(() => {
    void requestCluster<StoredActorView>(
      `actor?path=${encodeURIComponent(path)}&before=${before ?? ''}`,
    ).then(setActor);
  }, [cluster.value, before]);
  return (
    <Dialog name={path} onClose={close}>
      {typeof actor === 'string' ? <p>{actor}</p> : <Stored actor={actor} onPage={setBefore} />}
      <div class="choices">
        <button type="button" onClick={close}>
          Close
        </button>
      </div>
    </Dialog>
  );
}

interface StoredProps {
  readonly actor: StoredActorView;
  readonly onPage: (before?: number) => void;
}

const Stored = ({
  actor,
  actor: { path, state, suspended, history, deadLetters, context, log },
  onPage,
}: StoredProps) => (
  <>
    <p>
      State: <code>{state}</code>
      {!clusterApp.value && (
        <>
          {' '}
          · <a href={linkTo('actors', path)}>Statechart and context</a>
        </>
      )}
    </p>
    {suspended && (
      <p class="hot breaks">
        Suspended: {suspended.reason} ({suspended.code})
      </p>
    )}

    <Commands target={path} />
    <PendingWork {...actor} />
    {deadLetters.length > 0 && (
      <>
        <h3>Oldest dead letters</h3>
        <Table columns={['event', 'age', 'command']}>
          {deadLetters.map(({ seq, event, detail, reason, ageMs }) => (
            <tr key={seq}>
              <td class="mono breaks">
                <b>{event}</b> {detail}
                <div class="hot">{reason}</div>
              </td>
              <td>{duration(ageMs)}</td>
              <td>
                <CommandButton command="replay" target={seq} />
              </td>
            </tr>
          ))}
        </Table>
      </>
    )}

    {log && <LogReplay {...actor} log={log} onPage={onPage} />}
    {context !== undefined && (
      <pre
        class="scrolled"
        tabIndex={0}
        role="region"
        aria-label="Context"
        style={{ whiteSpace: 'pre' }}
      >
        {JSON.stringify(context, null, 2)}
      </pre>
    )}

    {(!log || history.length > 0) && <h3>History</h3>}
    {history.length === 0 ? (
      !log && (
        <p class="soft">
          No steps are recorded. To record them, set{' '}
          <code>{"resume: { from: 'snapshot', history: 20 }"}</code> in the actor's spec.
        </p>
      )
    ) : (
      <Table columns={['time', 'event', 'state']}>
        {history.toReversed().map((step, index) => (
          <tr key={index}>
            <td title={new Date(step.atMs).toLocaleString()}>{ago(step.atMs, now.value)}</td>
            <td class="mono breaks">{step.event}</td>
            <td class="mono breaks">{step.state}</td>
          </tr>
        ))}
      </Table>
    )}
  </>
);
