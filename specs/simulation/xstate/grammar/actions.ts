/** The actions of a program, by feature. The names that they use come from XState and `../library.ts`. */
import { CHILD_IDS, ENTITY_IDS, SYSTEM_IDS, spawn, spawnChild } from './children.ts';
import {
  TIMER_IDS,
  TO_CHILD,
  TO_PARENT,
  TO_SELF,
  delayMs,
  delayOptions,
  event,
  message,
  optionalDelay,
  routeEvent,
  sentEvent,
} from './events.ts';
import type { Scope } from './scope.ts';
import { array, code, object, type Optional, type Source } from './source.ts';
import { value } from './values.ts';

/** A maker returns false if its action does not fit the scope. */
type Makers = Readonly<Record<string, (scope: Scope) => Optional>>;

const anyOf =
  (...texts: Source[]) =>
  ({ dice }: Scope) =>
    dice.pick(texts);

const enqueue = (body: Source): Source =>
  code`enqueueActions(({ enqueue, context, event, self, system, check }) => { ${body} })`;

const sendIfPresent = (ref: string, what: Source): Source =>
  enqueue(code`if (${ref}) enqueue.sendTo(${ref}, ${what});`);

/** Assigns to `field` an expression that spawns a child. */
const spawnInto = (field: string, expression: (call: Source) => Source) => (scope: Scope) => {
  const call = spawn(scope);
  return call && code`assign({ ${field}: ({ context, self, spawn }) => ${expression(call)} })`;
};

const spawnAnd = (statement: string) =>
  spawnInto('ref', (call) => code`{ const ref = ${call}; ${statement}; return ref; }`);

const hasParentRef = ({ dice, isChild }: Scope) => isChild && dice.has('parentInInput');

const CONTEXT: Makers = {
  count: anyOf('assign({ n: ({ context }) => context.n + 1 })'),
  namedAction: anyOf(
    "'increment'",
    "{ type: 'report', params: ({ context }) => ({ n: context.n }) }",
  ),
  store: ({ dice }) => code`assign({ data: () => (${value(dice)}) })`,
  keepData: anyOf('assign({ data: ({ event }) => event.data ?? event.output ?? event.error })'),
  keepEvent: anyOf('assign({ last: ({ event }) => event })'),
  patchUndefined: anyOf(
    "assign({ form: ({ context, event }) => ({ note: 'old', ...context.form, ...event.patch }) })",
  ),
  errorClass: anyOf(
    'assign({ isDeclined: ({ context, event }) => (event.error ?? context.data) instanceof Declined })',
  ),
  getter: anyOf(
    'assign({ cart: ({ context }) => ({ items: [...context.cart.items], get size() { return this.items.length; } }) })',
    'assign({ size: ({ context }) => (context.cart.items.push(0), context.cart.size) })',
  ),
  alias: anyOf(
    'assign({ chosen: ({ context }) => context.cart })',
    'assign({ isChosen: ({ context }) => context.chosen === context.cart })',
  ),
  largeList: anyOf(
    'assign({ rows: ({ context }) => [...(context.rows ?? rows(80)), { id: context.n }] })',
    'assign({ rows: ({ context }) => (context.rows ?? rows(80)).slice(1).reverse() })',
    'assign({ rows: ({ context }) => (context.rows ?? rows(80)).map((row, at) => (at === 3 ? { ...row, n: context.n } : row)) })',
  ),
  sessionId: anyOf(
    'assign(({ context, self }) => ({ isSameSession: (context.session ?? self.sessionId) === self.sessionId, session: context.session ?? self.sessionId }))',
  ),
};

const CHANGES_IN_PLACE: Makers = {
  mutateInAction: anyOf(
    '({ context, self }) => { mayBeRefused(self); context.cart.items.push(context.n); }',
  ),
  mutateField: anyOf('({ context, self }) => { mayBeRefused(self); context.n++; }'),
  mutateInAssign: anyOf(
    'assign({ cart: ({ context }) => { context.cart.items.push(context.n); return context.cart; } })',
  ),
  mutateRow: ({ dice }) =>
    dice.has('largeList') &&
    'assign({ rows: ({ context, self }) => { mayBeRefused(self); if (context.rows) context.rows[0].n = context.n; return context.rows; } })',
  readCart: anyOf("({ context }) => record(context.me, 'cart ' + context.cart.items.length)"),
};

const OWN_EVENTS: Makers = {
  raise: ({ dice }) => code`raise(${sentEvent(dice, TO_SELF)})`,
  delayedRaise: ({ dice }) => code`raise(${sentEvent(dice, TO_SELF)}, ${delayOptions(dice)})`,
  cancel: ({ dice }) => `cancel('${dice.pick(TIMER_IDS)}')`,
  debounce: ({ dice }) =>
    `cancel('t3'), raise({ type: '${dice.pick(TO_SELF)}' }, { id: 't3', delay: ${delayMs(dice)} })`,
  sendToSelf: ({ dice }) => code`sendTo(({ self }) => self, ${message(dice, TO_SELF)})`,
  emit: ({ dice }) => code`emit(${event(dice, ['notified'])})`,
  route: ({ dice, targets }) =>
    code`raise(${routeEvent(dice.pick(targets))}, ${delayOptions(dice)})`,
  postpone: ({ dice, canForward }) =>
    canForward && dice.chance(0.6)
      ? 'assign({ postponed: ({ context, event }) => [...(context.postponed ?? []), event].slice(-2) })'
      : enqueue(
          code`enqueue.assign({ postponed: [] }); if (context.log.length < 14) for (const one of context.postponed ?? []) enqueue.raise(one${optionalDelay(dice)});`,
        ),
};

const MESSAGES: Makers = {
  sendTo: ({ dice, invoked }) =>
    invoked.length > 0 && code`sendTo('${dice.pick(invoked)}', ${message(dice, TO_CHILD)})`,
  sendToMissing: anyOf("sendTo('k1', { type: 'a' })"),
  forwardTo: ({ dice, invoked, canForward }) =>
    invoked.length > 0 && canForward && `forwardTo('${dice.pick(invoked)}')`,
  sendParent: ({ dice, isChild }) => isChild && code`sendParent(${message(dice, TO_PARENT)})`,
  parentInInput: ({ dice, isChild }) =>
    isChild && sendIfPresent('context.parent', message(dice, TO_PARENT)),
  privateParent: ({ dice, isChild }) =>
    isChild && sendIfPresent('self._parent', message(dice, TO_PARENT)),
  selfInEvent: ({ dice }) =>
    dice.chance(0.5)
      ? sendIfPresent('event.from', message(dice, ['answer']))
      : 'assign({ ref: ({ context, event }) => event.from ?? context.ref })',
  systemId: ({ dice }) =>
    sendIfPresent(`system.get('${dice.pick(SYSTEM_IDS)}')`, message(dice, TO_CHILD)),
  sendToRef: ({ dice }) =>
    dice.has('spawn') && sendIfPresent('context.ref', message(dice, TO_CHILD)),
  broadcast: ({ dice }) =>
    enqueue(
      code`for (const to of [...(context.refs ?? []), ...(context.byKey?.values() ?? [])]) enqueue.sendTo(to, ${event(dice, TO_CHILD)});`,
    ),
};

/** Custom actions that call `send` on a ref. */
const REF_SENDS: Makers = {
  refSend: ({ dice }) =>
    dice.has('spawn') && `({ context }) => context.ref?.send({ type: '${dice.pick(TO_CHILD)}' })`,
  childSend: ({ dice, invoked }) =>
    invoked.length > 0 &&
    `({ self }) => self.getSnapshot().children.${dice.pick(invoked)}?.send({ type: '${dice.pick(TO_CHILD)}' })`,
  parentSend: (scope) =>
    hasParentRef(scope) &&
    `({ context }) => context.parent?.send({ type: '${scope.dice.pick(TO_PARENT)}' })`,
  selfSend: ({ dice }) => `({ self }) => self.send({ type: '${dice.pick(TO_SELF)}' })`,
  selfSendAfterAwait: ({ dice }) =>
    `async ({ self }) => { await null; self.send({ type: '${dice.pick(TO_SELF)}' }); }`,
};

const CHILDREN: Makers = {
  spawn: spawnInto('ref', (call) => call),
  spawnIntoList: spawnInto('refs', (call) => code`[...(context.refs ?? []), ${call}]`),
  spawnIntoMap: spawnInto('byKey', (call) => code`new Map(context.byKey).set(context.n, ${call})`),
  spawnAndSend: spawnAnd("ref.send({ type: 'a' })"),
  refSubscribe: spawnAnd(
    "ref.subscribe({ next: () => self.send({ type: 'changed' }), error() {} })",
  ),
  refOn: spawnAnd("ref.on('notified', () => self.send({ type: 'changed' }))"),
  spawnChild: (scope) => {
    const id = scope.dice.maybe('fixedId', 0.7, () => `id: '${scope.dice.pick(CHILD_IDS)}'`);
    return spawnChild(scope, id);
  },
  respawn: (scope) => {
    const call = spawnChild(scope, "id: 'k2'");
    return call && code`stopChild('k2'), ${call}`;
  },
  stopChild: anyOf(
    ...CHILD_IDS.map((id) => `stopChild('${id}')`),
    enqueue('if (context.ref) enqueue.stopChild(context.ref);'),
    enqueue('if (context.ref) enqueue.stopChild(context.ref); enqueue.assign({ ref: undefined });'),
  ),
};

/** A parent keeps its children under IDs from its data, and a child reports its own ID. */
function entity(scope: Scope): Optional {
  const { dice, isChild } = scope;
  const id = dice.pick(ENTITY_IDS);
  const key = `(event.data?.id ?? '${id}')`;
  const ref = `context.entities?.[${key}]?.ref`;

  if (dice.chance(0.5)) {
    const call = spawn(scope, `id: '${id}'`);
    return (
      call &&
      code`assign({ entities: ({ context, self, spawn }) => ({ ...context.entities, '${id}': context.entities?.['${id}'] ?? { ref: ${call} } }) })`
    );
  }
  if (isChild && dice.chance(0.5))
    return `sendParent(({ self }) => ({ type: '${dice.pick(TO_PARENT)}', data: { id: self.id } }))`;
  if (dice.chance(0.6))
    return enqueue(
      code`for (const one of Object.values(context.entities ?? {})) if (one) enqueue.sendTo(one.ref, ${message(dice, TO_CHILD)});`,
    );
  return enqueue(
    `if (${ref}) enqueue.stopChild(${key}); enqueue.assign({ entities: { ...context.entities, [${key}]: undefined } });`,
  );
}

/** The name of a machine grows with its depth, which ends the recursion. */
const recursion = ({ dice, isChild }: Scope): Optional =>
  isChild &&
  enqueue(
    `if (context.me.split('/').length < 4 && context.log.length < 3 && !context.copy) enqueue.assign({ copy: ({ spawn }) => spawn('itself', { id: 'copy', input: { me: context.me + '/copy', parent: self } }) }); else if (context.copy) enqueue.sendTo(context.copy, { type: '${dice.pick(TO_CHILD)}' });`,
  );

/** Actions that read the snapshot or the identity of an actor. */
const OBSERVATIONS: Makers = {
  selfSnapshot: anyOf(
    "({ context, self }) => record(context.me, 'is in ' + show(self.getSnapshot()?.value))",
  ),
  peek: ({ dice }) => dice.has('spawn') && 'assign({ peeked: ({ context }) => peek(context.ref) })',
  peekInAction: ({ dice }) =>
    dice.has('spawn') && "({ context }) => record(context.me, 'sees ' + peek(context.ref))",
  peekParent: (scope) =>
    hasParentRef(scope) && 'assign({ peeked: ({ context }) => peek(context.parent) })',
  keepSnapshot: anyOf(
    'assign({ kept: ({ context, event }) => event.snapshot ?? context.ref?.getSnapshot() })',
    'assign({ keptState: ({ context }) => context.kept?.value && context.kept.matches(context.kept.value) })',
  ),
  countChildren: anyOf(
    'assign({ childCount: ({ self }) => Object.values(snapshotOf(self)?.children ?? {}).filter(Boolean).length })',
  ),
  snapshotQueries: anyOf(
    'assign({ answers: ({ self }) => query(snapshotOf(self)) })',
    'assign({ answers: ({ event }) => query(event.snapshot) })',
  ),
  persistInAction: anyOf(
    "({ context, self }) => record(context.me, 'saves ' + self.getPersistedSnapshot({ __unsafeAllowInlineActors: true }).context.me)",
  ),
  systemGetAll: ({ dice }) =>
    dice.has('systemId') &&
    enqueue(
      code`for (const [, to] of Object.entries(system.getAll()).sort(([a], [b]) => a.localeCompare(b))) if (to !== self) enqueue.sendTo(to, ${event(dice, TO_CHILD)});`,
    ),
  refEquality: ({ dice }) =>
    dice.has('selfInEvent') &&
    'assign({ isKnown: ({ context, event }) => Boolean(event.from) && [context.ref, context.parent, ...(context.refs ?? [])].includes(event.from) })',
};

const FAILURES: Makers = {
  throwInAssign: anyOf(
    "assign(({ context }) => { if (context.log.length > 1) throw new Error('assign failed'); return {}; })",
  ),
  throwInAction: anyOf(
    "({ context }) => { if (context.log.length > 1) throw new Error('action failed'); }",
  ),
};

const ACTIONS: Makers = {
  ...CONTEXT,
  ...CHANGES_IN_PLACE,
  ...OWN_EVENTS,
  ...MESSAGES,
  ...REF_SENDS,
  ...CHILDREN,
  ...OBSERVATIONS,
  ...FAILURES,
  entityId: entity,
  recursion,
  log: anyOf("log('a line')"),
  enqueueActions: (scope) =>
    enqueue(
      code`if (check('isEven')) enqueue.assign({ n: context.n + 1 }); for (const one of ${array(actions(scope, 2))}) enqueue(one);`,
    ),
};

function requestToPeer({ dice, isChild }: Scope): Source {
  // A response to a child would change the order of its snapshots, so only the top machine gets them.
  const fields = object(
    [!isChild && dice.chance(0.5) && 'from: self', dice.chance(0.3) && code`data: ${value(dice)}`],
    [`type: 'request', sender: context.me, site: ${dice.unique()}`],
  );
  return code`sendTo(peer, ({ context, self }) => (${fields})${optionalDelay(dice)})`;
}

const REPLY =
  "reply(({ context, event }) => ({ type: 'replied', by: context.me, n: context.n, data: event.data }))";

/** One in five only leaves a note in the trace. */
function action(scope: Scope): Source {
  const { dice, canForward } = scope;
  return (
    (canForward && dice.maybe('ask', 0.25, () => REPLY)) ||
    dice.maybe('peer', 0.15, () => requestToPeer(scope)) ||
    (dice.chance(0.8) && dice.oneOf(ACTIONS, scope)) ||
    `note('${dice.unique()}')`
  );
}

export const REF_SEND_FEATURES = Object.keys(REF_SENDS);

export const actions = (scope: Scope, max: number): Source[] =>
  scope.dice.some(0, max, () => action(scope));
