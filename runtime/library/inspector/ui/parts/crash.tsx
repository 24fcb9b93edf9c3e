import { signal } from '@preact/signals';
import { ago, counted, eventName } from '../names.ts';
import { frameOf, type Frame } from '../stack-frames.ts';
import { editorUrl, endedActors, linkTo, shownAtMs } from '../store.ts';
import type { ActorDetails, Crash } from '../wire.types.ts';
import { Icon } from './icon.tsx';
import { Dialog, Hint } from './panel.tsx';

/** The dialog is not part of a log row, which may scroll out of the document while it is open. */
const opened = signal<Crash | undefined>(undefined);

const framesOf = ({ frames }: Crash): Frame[] =>
  frames.map((text) => frameOf(text, editorUrl.value));

/** The supervisor's message starts with the actor's path, which the page already shows. */
export const errorOf = ({ message }: Pick<Crash, 'message'>): string =>
  message.replace(/^\S+ crashed with /, '');

const Where = ({ crash: { atMs, event, state } }: { readonly crash: Crash }) => (
  <>
    {ago(atMs, shownAtMs.value)}
    {event !== undefined && (
      <>
        {' '}
        on <code>{eventName(event)}</code>
      </>
    )}
    {state && (
      <>
        {' '}
        in state <code>{state}</code>
      </>
    )}
  </>
);

const FrameLine = ({ frame: { name, location, href } }: { readonly frame: Frame }) => (
  <li>
    {name && <b>{name} </b>}
    {href ? <a href={href}>{location}</a> : location}
  </li>
);

/** The whole stack. Each run of frames outside the user's own files is folded. */
export function CrashDialog() {
  const crash = opened.value;
  if (crash === undefined) return null;
  const runs: Frame[][] = [];
  for (const frame of framesOf(crash))
    if (!frame.isOwn && runs.at(-1)?.every(({ isOwn }) => !isOwn)) runs.at(-1)?.push(frame);
    else runs.push([frame]);
  return (
    <Dialog name="Stack trace" onClose={() => (opened.value = undefined)}>
      <p class="crash-error">
        <Hint text={errorOf(crash)} />
      </p>
      <p>
        Crashed <Where crash={crash} />
        {crash.detail !== undefined && (
          <>
            , with <code>{crash.detail}</code>
          </>
        )}
      </p>
      <div class="frames">
        {runs.map((run, index) => {
          const lines = (
            <ul>
              {run.map((frame, at) => (
                <FrameLine key={at} frame={frame} />
              ))}
            </ul>
          );
          return run[0]?.isOwn ? (
            lines
          ) : (
            <details key={index} open={runs.length === 1}>
              <summary>{counted(run.length, 'frame')} in Node or dependencies</summary>
              {lines}
            </details>
          );
        })}
      </div>
      <form method="dialog" class="choices">
        <button type="submit">Close</button>
      </form>
    </Dialog>
  );
}

/** A link to the line that threw, and a button for the whole stack. */
export function CrashLinks({ crash }: { readonly crash: Crash }) {
  const own = framesOf(crash).find(({ isOwn }) => isOwn);
  if (crash.frames.length === 0) return null;
  return (
    <span class="crash-links">
      {own?.href && (
        <a href={own.href} title={`Open ${own.location} in your editor`}>
          {own.location.replace(/.*\/|:\d+$/g, '')}
        </a>
      )}
      {own && !own.href && (
        <span title={own.location}>{own.location.replace(/.*\/|[?:].*/g, '')}</span>
      )}
      <button type="button" class="link" onClick={() => (opened.value = crash)}>
        Stack
      </button>
    </span>
  );
}

/** Shown above the statechart of an actor that has crashed, or whose earlier incarnation has. */
export function CrashBanner({
  shown: { crash, status, previous },
}: {
  readonly shown: ActorDetails;
}) {
  if (crash === undefined) return null;
  const isOwn = status === 'crashed';
  const isKept = endedActors.value.some((row) => row.path === previous);
  return (
    <div class={isOwn ? 'crash-banner own' : 'crash-banner'} data-fact="last-error">
      <Icon name="warning" />
      <p>
        <b title={errorOf(crash)}>
          <Hint text={errorOf(crash)} />
        </b>
        {isOwn ? 'Crashed' : status === 'failed' ? 'Failed with a handled error' : 'Last crashed'}{' '}
        <Where crash={crash} />
      </p>
      <CrashLinks crash={crash} />
      {!isOwn && isKept && <a href={linkTo('actors', previous)}>Previous incarnation</a>}
    </div>
  );
}
