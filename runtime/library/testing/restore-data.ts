/** Adapts a machine and its invented data to a run in a real tree. */
import type { AnyActorRef, AnyStateMachine } from 'xstate';
import { escaped } from '../../../supervisor/durable/placeholders.ts';
import { plainJsonOf, toMessageJson } from '../../../supervisor/durable/plain-json.ts';
import { nodesOf } from '../../../supervisor/durable/releases/chart.ts';
import type { ResumeOptions } from '../../../supervisor/index.ts';
import { REPLY_BUILDERS } from '../../../supervisor/reply.ts';
import { hasActiveNodes, snapshotOf } from '../../../supervisor/xstate/internals.ts';
import { isContainer } from '../../../supervisor/xstate/own-context.ts';
import { withStubs } from './explore/stubs.ts';
import { failureOf } from './failure-text.ts';
import { mapLeaves } from './in-place.ts';
import { pathTo, type Visit } from './search/steps.ts';

/** An invented actor ref has a `send` function, and nothing that a real one lacks. */
const isRef = (value: object): boolean =>
  typeof Reflect.get(value, 'send') === 'function' &&
  Object.keys(value).every((key) => ['send', 'id', 'sessionId'].includes(key));

export const withRealRefs = <Data>(invented: Data, createRef: () => unknown): Data =>
  escaped(invented, 'other', { replace: (value) => (isRef(value) ? createRef() : undefined) });

type Classes = ResumeOptions['errors'];

/** The invented values of a step that storage would refuse or change. Real data may not have them, so they prove nothing. */
export function unstorableIn({ stimulus, event }: Visit, classes: Classes = []): unknown[] {
  const values = new Set<unknown>(stimulus.guess ? [event] : []);
  // An invented function lists its result.
  for (const value of values)
    if (Object(value) === value && !isRef(value as object))
      for (const part of Object.values(
        typeof value === 'function' ? Object(Object(value).toJSON?.()) : value,
      ))
        values.add(part);
  // A real ref has another id.
  return [...values].filter((value) =>
    isRef(Object(value))
      ? 'id' in Object(value)
      : !isContainer(value) && plainJsonOf(value, { classes }) === undefined,
  );
}

/** What a record holds of a step's data. */
export function dataOf({ state }: Visit): object {
  const inputs = Object.entries<AnyActorRef | undefined>(state?.children ?? {}).map(
    ([id, child]) => [id, { input: child && Object(snapshotOf(child)).input }],
  );
  return { context: state?.context, output: state?.output, children: Object.fromEntries(inputs) };
}

/** Whether the path has such values. If so, it throws for a step whose data cannot be stored without them either. */
export function blamesInvented(last: Visit, classes: Classes): boolean {
  const path = pathTo(last);
  const invented = new Set(path.flatMap((visit) => unstorableIn(visit, classes)));
  const ownPart = (leaf: unknown): unknown =>
    invented.has(leaf) || 'sessionId' in Object(leaf) || hasActiveNodes(Object(leaf)) ? null : leaf;

  for (const visit of invented.size > 0 ? path : []) {
    const own = mapLeaves(
      withRealRefs(dataOf(visit), () => null),
      ownPart,
    );
    try {
      toMessageJson(String(visit.state?.machine.id), own, { classes });
    } catch (error) {
      throw failureOf(visit, error);
    }
  }
  return invented.size > 0;
}

export const PEER_ID = 'test-peer';

export interface Isolated {
  readonly logic: AnyStateMachine;
  /** By address, the last promise that has started in place of an actor. */
  readonly calls: Map<string, Omit<PromiseWithResolvers<unknown>, 'promise'>>;
}

/**
 * Copies a machine, so that its actors are promises, its custom actions do not run, and a message for a missing actor
 * goes to a peer. XState would return that message to its sender, which may send it again forever.
 */
export function isolated(machine: AnyStateMachine): Isolated {
  const calls: Isolated['calls'] = new Map();
  const copy = withStubs(machine, {
    unmodelled: new Set(),
    replacesAll: true,
    action: () => {},
    call: (address) => new Promise((resolve, reject) => calls.set(address, { resolve, reject })),
  });
  const { actions } = copy.implementations;
  for (const [name, action] of Object.entries(actions)) actions[name] = isolate(action);

  for (const node of nodesOf(copy)) {
    node.entry = node.entry.map(isolate);
    node.exit = node.exit.map(isolate);
    for (const transition of [node.always ?? [], ...node.transitions.values()].flat())
      transition.actions = transition.actions.map(isolate);
  }
  return { logic: copy, calls };
}

function isolate<Action>(action: Action): Action {
  const { type, collect, to } = Object(action);
  const orPeer =
    (target: unknown) =>
    (args: Pick<AnyActorRef, 'system'>, params: unknown): unknown =>
      (typeof target === 'function' ? target(args, params) : target) ??
      args.system.get(`test/${PEER_ID}`);
  if (type === 'xstate.sendTo') return Object.assign(() => {}, action, { to: orPeer(to) });
  if (type !== 'xstate.enqueueActions') return action;

  const apply = (enqueue: (action: unknown) => void, _: unknown, [inner]: unknown[]): void => {
    if (typeof inner !== 'function' || 'resolve' in inner || REPLY_BUILDERS.has(inner))
      enqueue(isolate(inner));
  };
  const get = (enqueue: object, key: string | symbol): unknown => {
    const method = Reflect.get(enqueue, key);
    if (key !== 'sendTo') return method;
    return (target: unknown, ...rest: unknown[]) => method(orPeer(target), ...rest);
  };
  return Object.assign(() => {}, action, {
    collect: (args: { enqueue: () => void }, params: unknown) =>
      collect({ ...args, enqueue: new Proxy(args.enqueue, { apply, get }) }, params),
  });
}
