/** Computes what the page should show, from XState's own inspection events. It uses no code of the product. */
import type { Watcher } from '../world.ts';
import {
  factsOf,
  isLifecycle,
  type ActorView,
  type EventView,
  type StepView,
  type Viewer,
} from './view.ts';

/** XState's `_processingStatus` between an actor's start and its stop. */
const RUNNING = 1;

/** In a tree, the top machine's parent is not an actor. */
const parentOf = ({ _parent }) => (_parent?.logic ? _parent : undefined);
const pathOf = (actor): string =>
  parentOf(actor) ? `${pathOf(parentOf(actor))}/${actor.id}` : actor.id.split('/').at(-1);
const isRunning = (actor): boolean =>
  actor._processingStatus === RUNNING && (!parentOf(actor) || isRunning(parentOf(actor)));

const activeIn = ({ _nodes = [] }): string[] =>
  _nodes.map(({ path }) => path.join('.')).filter(Boolean);

function leavesIn({ _nodes = [], status }): string {
  const leaves = _nodes.filter(
    (node) => node.parent && !_nodes.some(({ parent }) => parent === node),
  );
  return leaves.map(({ path }) => path.join('.')).join(', ') || status;
}

function idOf(transition): string {
  const { source, eventType } = transition;
  const candidates = eventType === '' ? source.always : source.transitions.get(eventType);
  return `${source.path.join('.')}|${eventType}|${candidates?.indexOf(transition) ?? -1}`;
}

function valueText(value): string {
  if (typeof value === 'string') return value;
  const parts = Object.entries(value).map(([key, inner]) => [key, valueText(inner)]);
  return parts.map((part) => part.filter(Boolean).join('.')).join(',');
}

/** Set while several children of a machine run under one id. A tree has one path, and so one row, for all of them. */
export const NAMESAKES = 'namesakes';

class Life {
  readonly steps: StepView[] = [];
  /** The events that were sent to the actor, and that it has not finished handling. */
  readonly waiting: { event: { type: string }; source: string | undefined }[] = [];
  taken: string[] = [];
  /** The snapshot after the last complete step. */
  snapshot;
  /** Set if XState has reported the step in which the actor failed. */
  crash: ActorView['crash'];
}

const crashOf = ({ crash, waiting, snapshot }: Life) =>
  crash ?? { event: waiting[0]?.event.type, state: leavesIn(snapshot ?? {}) };

export class Witness implements Watcher {
  readonly #lives = new Map<object, Life>();
  readonly #events: EventView[] = [];
  readonly #viewer: Viewer;

  constructor(viewer: Viewer) {
    this.#viewer = viewer;
  }

  readonly inspect = ({ type, actorRef, sourceRef, event, snapshot, _transitions }): void => {
    const life = this.#lives.getOrInsertComputed(actorRef, () => new Life());
    if (type === '@xstate.event' && !isLifecycle(event.type))
      life.waiting.push({ event, source: sourceRef?.logic && pathOf(sourceRef) });
    else if (type === '@xstate.microstep') life.taken.push(..._transitions.map(idOf));
    else if (type === '@xstate.snapshot') this.#addStep(actorRef, life, event, snapshot);
  };

  onRejected(type: string): void {
    const [actor, life] = [...this.#lives].find(([one]) => pathOf(one) === 'a');
    this.#addStep(actor, life, { type }, life.snapshot);
  }

  facts() {
    const started = [...this.#lives].filter(
      ([actor, life]) => life.snapshot && pathOf(actor) !== 'b',
    );
    const actors = started.map(([actor, life]) => this.#viewOf(actor, life));
    const facts = factsOf(actors, this.#events, this.#viewer);
    const running = actors.filter(({ status }) => status === 'running').map(({ path }) => path);
    return new Set(running).size < running.length ? { ...facts, [NAMESAKES]: 'true' } : facts;
  }

  #addStep(actor, life: Life, event, snapshot): void {
    if (actor.getSnapshot().status === 'error')
      life.crash ??= { event: event.type, state: leavesIn(life.snapshot ?? snapshot) };

    const at = life.waiting.findIndex((sent) => sent.event === event);
    const [{ source } = { source: undefined }] = at < 0 ? [] : life.waiting.splice(at, 1);
    const state = snapshot.value === undefined ? undefined : valueText(snapshot.value);
    this.#events.push({ path: pathOf(actor), type: event.type, source, state });

    const context = { ...snapshot.context };
    life.steps.push({ event: event.type, taken: life.taken, active: activeIn(snapshot), context });
    Object.assign(life, {
      taken: [],
      snapshot: life.crash ? (life.snapshot ?? snapshot) : snapshot,
    });
  }

  #viewOf(actor, life: Life): ActorView {
    const { steps, snapshot } = life;
    const hasFailed = actor.getSnapshot().status === 'error';
    const ended = snapshot.status === 'done' ? 'done' : 'stopped';
    return {
      path: pathOf(actor),
      status: hasFailed ? this.#failureOf(actor) : isRunning(actor) ? 'running' : ended,
      isMachine: snapshot.machine !== undefined,
      state: leavesIn(snapshot),
      active: activeIn(snapshot),
      context: snapshot.context,
      steps,
      crash: hasFailed ? crashOf(life) : undefined,
    };
  }

  /** A child has crashed only if its error went all the way up. */
  #failureOf(actor): string {
    const parent = parentOf(actor);
    if (!parent) return 'crashed';
    const { event } = crashOf(this.#lives.get(parent));
    const isCause =
      parent.getSnapshot().status === 'error' && event === `xstate.error.actor.${actor.id}`;
    return isCause ? this.#failureOf(parent) : 'failed';
  }
}
