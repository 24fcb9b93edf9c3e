import { Fragment, type ComponentChild } from 'preact';
import {
  actors,
  canSend,
  endedActors,
  go,
  hasMesh,
  isPaused,
  pastSeq,
  sending,
  steps,
  linkTo,
  recording,
  route,
  sendsTo,
  shownAtMs,
  shownStep,
  step,
  ui,
} from '../store.ts';
import {
  afterEvent,
  ago,
  clock,
  counted,
  due,
  duration,
  eventName,
  leavesOf,
  shortState,
  timeOfDay,
} from '../names.ts';
import type { Accepted, ActorDetails, ActorRow, Json } from '../wire.types.ts';
import { collectionOf, type Collection } from '../collections.ts';
import { Calls } from './calls.tsx';
import { Icon } from './icon.tsx';
import { Hint } from './panel.tsx';

/** An actor's path, with a link to each ancestor. */
function Path({ path }: { readonly path: string }) {
  const parts = path.split('/');
  return (
    <span class="path">
      {parts.map((part, index) => {
        const above = parts.slice(0, index + 1).join('/');
        return (
          <span key={above}>
            {index > 0 && <i>/</i>}
            {above === path ? <b>{part}</b> : <a href={linkTo('actors', above)}>{part}</a>}
          </span>
        );
      })}
    </span>
  );
}

/** Each tree of a page has its own `allowSend`. */
const maySend = (): boolean =>
  canSend.value && (sendsTo.value?.includes(route.value.subject?.split('/')[0] ?? '') ?? true);

const isInApp = (): boolean =>
  actors.value.get(route.value.subject?.split('/')[0] ?? '')?.kind === 'app';

/** What a read-only page needs in order to send to the selected actor. */
function sendOption(): string {
  if (isInApp() && canSend.value) return 'connectInspector({ allowSend: true })';
  if (isInApp() && !actors.value.values().some(({ kind }) => kind === 'supervisor'))
    return 'inspect listen --allow-send';
  return (hasMesh.value && ui.value.allowSendCommand) || 'inspect: { allowSend: true }';
}

function Possible({ one }: { readonly one: Accepted }) {
  const { event, isEnabled, guard, isUnchecked } = one;
  const verdict = isEnabled ? 'depends on the event data' : 'is false';
  return (
    <li class={isEnabled ? '' : 'barred'}>
      <button
        type="button"
        class="event"
        disabled={!maySend() || recording.value !== null}
        title={maySend() ? 'Send this event…' : 'The inspector is read-only'}
        onClick={() => (sending.value = { path: route.value.subject ?? '', event, guard })}
      >
        <Icon name={isEnabled ? 'send' : 'cross'} />
        {event}
      </button>
      {guard !== undefined && (
        <span class="why">
          <code>{guard}</code> {isUnchecked ? 'was not evaluated' : verdict}
        </span>
      )}
    </li>
  );
}

const possibleFirst = (all: readonly Accepted[]): Accepted[] =>
  all.toSorted((a, b) => Number(b.isEnabled) - Number(a.isEnabled));

/** An actor's restarts, or those below a supervisor, and links to its other incarnations. */
function Restarts({ shown, own }: { readonly shown: ActorDetails; readonly own: number }) {
  const { path, supervisor, ended, previous } = shown;
  let below = 0;
  if (supervisor)
    for (const row of actors.value.values())
      if (row.path.startsWith(`${path}/`)) below += row.restarts;
  const links = [
    endedActors.value.some((row) => row.path === previous) && ([previous, 'previous'] as const),
    actors.value.has(ended?.endedFrom ?? '') && ([ended?.endedFrom, 'current'] as const),
  ].filter((link) => link !== false);
  return (
    <>
      {!isInApp() && (
        <>
          <dt>restarts</dt>
          <dd class={own + below > 0 ? 'hot' : ''} data-count="restarts">
            {below === 0 ? own : `${own > 0 ? `${own}, and ` : ''}${below} among its children`}
          </dd>
        </>
      )}
      {links.map(([to, name]) => (
        <>
          <dt>{name === 'current' ? 'now' : 'before'}</dt>
          <dd>
            <a href={linkTo('actors', to)}>{name} incarnation</a>
          </dd>
        </>
      ))}
    </>
  );
}

function Numbers({ shown, row }: { readonly shown: ActorDetails; readonly row?: ActorRow }) {
  const pastStep = step.value;
  const active = pastStep && leavesOf(pastStep.active);

  return (
    <dl>
      <dt>path</dt>
      <dd>
        <Path path={row?.endedFrom ?? shown.path} />
      </dd>
      <dt>state</dt>
      <dd class="mono">{active?.join(', ') ?? (row?.state || shown.saved?.state)}</dd>
      {pastStep && (
        <>
          <dt>time</dt>
          <dd class="mono">
            {clock(pastStep.atMs)} {afterEvent(pastStep.name ?? pastStep.event)}
          </dd>
        </>
      )}

      {shown.saved ? (
        <SavedFacts shown={shown} saved={shown.saved} />
      ) : (
        pastSeq.value === null && (
          <>
            <dt>{row?.status ?? shown.status}</dt>
            <dd>
              {row &&
                (row.endedFrom
                  ? ago(row.sinceMs, shownAtMs.value)
                  : `for ${duration(Math.max(0, shownAtMs.value - row.sinceMs))}`)}
            </dd>
            <Restarts shown={shown} own={row?.restarts ?? 0} />
            {shown.lastRunAtMs !== undefined && (
              <>
                <dt>last run</dt>
                <dd data-fact="last-run">{ago(shown.lastRunAtMs, shownAtMs.value)}</dd>
              </>
            )}
            <dt>events</dt>
            <dd>{row?.events ?? 0}</dd>
          </>
        )
      )}
    </dl>
  );
}

interface SavedFactsProps {
  readonly shown: ActorDetails;
  readonly saved: NonNullable<ActorDetails['saved']>;
}

/** The facts of a keyed actor that is not awake in this process. */
const SavedFacts = ({ shown, saved }: SavedFactsProps) => (
  <>
    <dt>process</dt>
    <dd>{saved.process ?? 'none'}</dd>
    <dt>{shown.status}</dt>
    <dd>{ago(saved.savedAtMs, shownAtMs.value)}</dd>
    <dt>mailbox</dt>
    <dd>{counted(saved.waiting, 'message')}</dd>
    {shown.children?.map(({ id, path, state }) => (
      <Fragment key={id}>
        <dt>child</dt>
        <dd>
          <a href={linkTo('actors', path)}>{id}</a> <span class="mono">{state}</span>
        </dd>
      </Fragment>
    ))}
    <dt>history</dt>
    <dd>
      <a href={linkTo('cluster', saved.path)}>Manage this actor</a>
    </dd>
    {saved.suspended && (
      <>
        <dt>suspended</dt>
        <dd class="hot">
          <Hint text={saved.suspended.reason} />
        </dd>
      </>
    )}
  </>
);

const Timers = ({ shown: { timers = [] } }: { readonly shown: ActorDetails }) =>
  timers.length > 0 && (
    <>
      <h3>Timers</h3>
      <ul class="moments" aria-label="Timers">
        {timers.map(({ event, dueAtMs }, index) => (
          <li key={index}>
            <b>{eventName(event)}</b> <small>{due(dueAtMs, shownAtMs.value)}</small>
          </li>
        ))}
      </ul>
    </>
  );

/** Earlier steps are available through the slider below the statechart. */
const LISTED_STEPS_MAX = 10;

const LastSteps = ({ shown: { steps } }: { readonly shown: ActorDetails }) =>
  steps.length > 0 &&
  !recording.value && (
    <>
      <h3>Recent steps</h3>
      <ul class="moments" aria-label="Recent steps">
        {steps
          .filter(({ seq }) => seq <= (pastSeq.value ?? seq))
          .slice(-LISTED_STEPS_MAX)
          .toReversed()
          .map(({ seq, atMs, event, name, detail, active }, index) => (
            <li key={index}>
              <button
                type="button"
                class="link"
                title="Show the state at this time"
                onClick={() => go({ at: seq })}
              >
                {timeOfDay(atMs)}
              </button>{' '}
              <b>{name ?? eventName(event)}</b>
              {active.length > 0 && ` → ${shortState(leavesOf(active).join(', '))}`}
              {detail !== undefined && <small>{detail}</small>}
            </li>
          ))}
      </ul>
    </>
  );

/** The selected actor's details, accepted events and context. */
export function Facts({ shown, row }: { readonly shown: ActorDetails; readonly row?: ActorRow }) {
  const at = step.value;
  const index = steps.value.findIndex((one) => one === shownStep.value);
  const before = steps.value[index - 1]?.context;
  return (
    <aside class="panel facts" aria-label="Details">
      <div class="bar">
        <h2>Details</h2>
        {at && <span class="chip plain busy">past state</span>}
      </div>
      <div class="scrolled" tabIndex={0} role="region" aria-label="Scrollable details">
        <Numbers shown={shown} {...(row ? { row } : {})} />
        {at && <p class="fine">Timers and accepted events are not kept for earlier steps.</p>}
        {!at && <Calls calls={shown.calls} />}
        {!at && <Timers shown={shown} />}
        {!at && shown.accepts.length > 0 && (
          <>
            <h3>{isPaused.value ? 'Accepted events (paused)' : 'Accepted events'}</h3>
            <ul class="accepts">
              {possibleFirst(shown.accepts).map((one) => (
                <Possible key={one.event} one={one} />
              ))}
            </ul>
            {!maySend() && recording.value === null && (
              <p class="fine">
                The inspector is read-only. Use <code>{sendOption()}</code> to send events.
              </p>
            )}
          </>
        )}
        {!at && shown.output !== undefined && (
          <>
            <h3>Output</h3>
            <JsonView value={shown.output} before={undefined} />
          </>
        )}
        {(shown.machine !== null || shown.context !== null) && (
          <>
            <h3>Context</h3>
            <JsonView value={at ? at.context : shown.context} before={before} />
          </>
        )}
        <LastSteps shown={shown} />
      </div>
    </aside>
  );
}

interface JsonViewProps {
  readonly value: Json;
  /** The value at the previous step. Changed fields are highlighted. */
  readonly before: Json | undefined;
}

const isObject = (value: Json | undefined): value is { readonly [key: string]: Json } =>
  typeof value === 'object' && value !== null && !Array.isArray(value);

/** Renders JSON with one field per line, and marks changed fields with a bar and a dot. */
export const JsonView = ({ value, before }: JsonViewProps) => (
  <div class="json">
    {isObject(value) ? fieldsOf(Object.entries(value), before) : <div>{leaf(value)}</div>}
  </div>
);

function fieldsOf(entries: Collection['rows'], before: Json | undefined) {
  const past = isObject(before) ? before : undefined;
  if (entries.length === 0) return <span class="soft">empty</span>;
  return entries.map(([key, item]) => (
    <Field
      key={key}
      name={key}
      value={item}
      before={past?.[key]}
      isChanged={past !== undefined && JSON.stringify(past[key]) !== JSON.stringify(item)}
    />
  ));
}

interface FieldProps extends JsonViewProps {
  readonly name: string;
  readonly isChanged: boolean;
}

function Field({ name, value, before, isChanged }: FieldProps) {
  const title = isChanged ? `was ${JSON.stringify(before) ?? 'not set'}` : undefined;
  const classes = isChanged ? 'field changed' : 'field';
  const isNested =
    value !== null &&
    typeof value === 'object' &&
    /^.{35}|"\((date |Temporal\.|bigint |actor |any |undefined|function)/.test(
      JSON.stringify(value),
    );
  if (!isNested)
    return (
      <div class={classes} title={title}>
        <b>{name}</b> {leaf(value)}
      </div>
    );

  const isList = Array.isArray(value);
  const { size, omitted, rows } = collectionOf(value);
  return (
    <details class={classes} title={title} open={omitted === 0}>
      <summary>
        <b>{name}</b>
        <span class="soft"> {isList || omitted > 0 ? counted(size, 'item') : ''}</span>
      </summary>
      {fieldsOf(rows, isList ? undefined : before)}
    </details>
  );
}

/** The recorder's notation for values that JSON cannot represent. */
const KIND = /^\((date|bigint|actor|Temporal\.\w+) (.*)\)$/;

function leaf(value: Json): ComponentChild {
  if (value === '(secret)') return <span class="secret">secret</span>;
  if (typeof value === 'string' && /^\((undefined|function|symbol|any .*|\d+ more)\)$/.test(value))
    return <i class="soft">{value.slice(1, -1)}</i>;
  const [, kind, text = ''] = (typeof value === 'string' && KIND.exec(value)) || [];
  if (kind === 'bigint') return <span class="number">{text}n</span>;
  if (kind === 'date' || kind?.startsWith('Temporal.'))
    return (
      <time class="number" title={kind === 'date' ? new Date(text).toString() : kind}>
        {text}
      </time>
    );
  if (kind === 'actor') {
    const path = [`${route.value.subject}/${text}`, text].find((one) => actors.value.has(one));
    return path === undefined ? `actor ${text}` : <a href={linkTo('actors', path)}>actor {text}</a>;
  }
  if (typeof value === 'string') return <span class="text">{JSON.stringify(value)}</span>;
  if (value === null || typeof value === 'object')
    return <span class="soft">{JSON.stringify(value)}</span>;
  return <span class="number">{String(value)}</span>;
}
