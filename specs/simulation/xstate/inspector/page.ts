/** Keeps what a page keeps of the server's messages. */
import type {
  ActorDetails,
  ActorRow,
  LogRow,
  ServerMessage,
} from '../../../../runtime/library/inspector/ui/wire.types.ts';
import type { Facts } from '../facts.ts';
import { factsOf, type ActorView, type Viewer } from './view.ts';

/** Removes the supervisors, or the app, from the path of a program's actor, and the number that tells namesakes apart. */
const ownPath = (path: string | undefined) =>
  path
    ?.replace(/^.*?\/(?=[ab](?:$|\/|~))/, '')
    .replaceAll(/~\d+/g, '')
    .replaceAll('∕', '/');
const isOfMain = (path: string): boolean => /^a(?:$|\/)/.test(ownPath(path));

/** Set if a stored actor has survived an error, or if a crash loop has evicted the first crash. */
export const LACKS_CRASH = 'lacks crash';
/** The page keeps this many ended actors. */
const ENDED_MAX = 100;

export class Page {
  readonly rows = new Map<string, ActorRow>();
  ended: readonly ActorRow[] = [];
  readonly log: LogRow[] = [];
  readonly details = new Map<string, ActorDetails>();

  receive(message: ServerMessage): void {
    if (message.type === 'details') this.details.set(message.details.path, message.details);
    if (message.type !== 'all' && message.type !== 'delta') return;

    if (message.type === 'all') this.rows.clear();
    else for (const path of message.gone) this.rows.delete(path);
    for (const row of message.actors) this.rows.set(row.path, row);
    this.log.push(...message.log.filter(({ seq }) => seq > (this.log.at(-1)?.seq ?? 0)));
    this.ended = message.ended ?? this.ended;
  }

  /** The rows of the top machine and its descendants, oldest first. */
  get actors(): ActorRow[] {
    return [...this.ended, ...this.rows.values()].filter((row) =>
      isOfMain(row.endedFrom ?? row.path),
    );
  }

  facts(viewer: Viewer): Facts {
    const events = this.log
      .filter(({ kind }) => kind === 'event')
      .map(({ path, text, source, state }) => ({
        path: ownPath(path),
        type: text,
        source: ownPath(source),
        state,
      }));
    const facts = factsOf(
      this.actors.map((row) => this.#viewOf(row)),
      events,
      viewer,
    );
    const hasSurvived = this.log.some(({ text }) => text === 'rejection' || text === 'stray_error');
    return hasSurvived || this.ended.length === ENDED_MAX
      ? { ...facts, [LACKS_CRASH]: 'true' }
      : facts;
  }

  #viewOf({ path, endedFrom, status, machine, state }: ActorRow): ActorView {
    const { active = [], context, steps = [], crash } = this.details.get(path) ?? {};
    // A restarted actor still shows the crash and the steps of its predecessor.
    const start = steps.findLastIndex(({ event }) => event === 'xstate.init');
    return {
      path: ownPath(endedFrom ?? path),
      status,
      isMachine: machine !== null,
      state,
      active,
      context,
      steps: steps.slice(Math.max(0, start)),
      crash:
        /crashed|failed/.test(status) && crash
          ? { ...crash, event: this.#typeOf(crash.event) }
          : undefined,
    };
  }

  /** A crash names its event as the log does, such as `after 20 ms`. */
  #typeOf(name: string | undefined): string | undefined {
    return (
      this.log.findLast((row) => row.kind === 'event' && row.name === name && name)?.text ?? name
    );
  }
}
