/** Adds everything that decides behaviour to a chart, as far as the machine's definition shows it. It is only for display. */
import type { AnyStateMachine, AnyStateNode } from 'xstate';
import {
  SOURCE_LENGTH_MAX,
  chartOf,
  effectName,
  idOf,
  milliseconds,
  quoted,
  triggerOf,
} from './chart.ts';
import type { Chart, ChartState, ChartTransition } from './chart.ts';
import { UNKNOWN, fieldsOf, returnedBy, short, sourceOf } from './value-text.ts';

/** A chart with details such as `assign(total)`, `[stateIn(open)]` and `reenter`. Its ids and `guard`s are those of `chartOf`. */
export const detailedChartOf = (machine: AnyStateMachine): Chart => ({
  name: machine.id,
  root: detailed(chartOf(machine).root, machine.root),
});

function detailed(state: ChartState, node: AnyStateNode): ChartState {
  const { config, machine, parent = node } = node;
  const actionsOf = (actions: unknown): string[] =>
    [actions ?? []].flat().map((action) => actionText(action, machine));
  const definitions = [node.always ?? [], ...node.transitions.values()].flat();
  const transitions = state.transitions.map((one, at): ChartTransition => {
    const { guard, actions, reenter, target = [] } = definitions[at] ?? {};
    const text = guard && guardText(guard, machine);
    return {
      ...one,
      ...(text && text !== one.guard && { guardSource: text }),
      ...(reenter && target.length > 0 && { reenter }),
      actions: actionsOf(actions),
      label: triggerText(one, node, target[0]) + one.label.slice(triggerOf(one).length),
    };
  });
  const targets = [config.target ?? []].flat().map((path) => pathOf(path, parent));
  // In any other state, a leftover `initial` is harmless until it is read.
  const initialActions = node.type === 'compound' ? actionsOf(node.initial.actions) : [];

  return {
    ...state,
    ...(initialActions.length > 0 && { initialActions }),
    ...(node.type === 'history' && { history: node.history || 'shallow' }),
    ...(node.type === 'history' && targets.length > 0 && { historyTargets: targets }),
    ...(node.output !== undefined && {
      output: fieldsOf(node.output, node.key).join(', ') || '{}',
    }),
    entry: actionsOf(config.entry),
    exit: actionsOf(config.exit),
    invokes: [config.invoke ?? []].flat().map(actorText),
    transitions,
    states: state.states.map((child) => detailed(child, node.states[child.key] ?? node)),
  };
}

/** The chart's id of `#id`, or of a path from `parent`. XState reports a missing state only when it is needed. */
function pathOf(path: string, parent: AnyStateNode): string {
  try {
    return idOf(
      parent.machine.getStateNodeById(path.startsWith('#') ? path : `#${parent.id}.${path}`),
    );
  } catch {
    return path;
  }
}

function triggerText(one: ChartTransition, node: AnyStateNode, target?: AnyStateNode): string {
  const { event } = one;
  if (event === 'xstate.route') return `route(#${target?.id})`;
  if (event !== '' && !event.startsWith('xstate.')) return quoted(event);
  const [, done = node.id] = /^xstate\.done\.state\.(.*)/.exec(event) ?? [];
  if (done !== node.id) return `done(#${done})`;

  // Invocations of the same actor are numbered by position.
  const invoked = node.invoke.find(
    ({ id }) => event.replace(/^xstate\.\w+\.(actor\.)?/, '') === id,
  );
  const alike = node.invoke.filter((other) => invoked && effectName(other) === effectName(invoked));
  if (!invoked || alike.length < 2) return triggerOf(one);
  return `${triggerOf(one).slice(0, -1)} ${alike.indexOf(invoked) + 1})`;
}

const call = (name: string, items: readonly string[]): string =>
  items.length > 0 ? `${name}(${items.join(', ')})` : name;

/** JavaScript names an inline function after the field that holds it. */
const ownName = ({ name }: { name: string }): string | undefined =>
  /^(?:|guard|inline|entry|exit|actions)$/.test(name) ? undefined : name;

function codeText(code: unknown): string {
  if (typeof code !== 'function') return 'inline';
  const body = short(sourceOf(code).replace(/^\{ ?(.*?);? ?\}$/, '$1'));
  return ownName(code) ?? (body === UNKNOWN ? 'inline' : `{${body}}`);
}

/** Bundlers rename XState's guards, so they are recognized by their fields. */
function guardText(guard: unknown, machine: AnyStateMachine): string {
  const { type = guard, params, guards, check, stateValue } = Object(guard);
  const name = /\.every\(/.test(check) ? 'and' : /\.some\(/.test(check) ? 'or' : 'not';
  if (Array.isArray(guards))
    return call(
      name,
      guards.map((one) => guardText(one, machine)),
    );
  if (stateValue !== undefined) return call('stateIn', pathsIn(stateValue, machine));

  const source = (code: unknown, owner?: string): string =>
    sourceOf(code, owner).replace(new RegExp(`(?<=^.{${SOURCE_LENGTH_MAX}}).+`), UNKNOWN);
  if (typeof type === 'function') return ownName(type) ?? source(type);
  if (typeof params !== 'function') return call(quoted(String(type)), fieldsOf(params, type));
  return `${quoted(type)}({${source(params, type).replace(/^\(\{ ?(.*?),? ?\}\)$/, '$1')}})`;
}

const pathsIn = (value: unknown, machine: AnyStateMachine): string[] =>
  typeof value === 'string'
    ? [value.startsWith('#') ? pathOf(value, machine.root) : value]
    : Object.entries(Object(value)).flatMap(([key, inner]) =>
        pathsIn(inner, machine).map((path) => `${key}.${path}`),
      );

function actionText(action: unknown, machine: AnyStateMachine): string {
  if (typeof action === 'function') return builtInText(action) ?? codeText(action);
  const { type = action, params } = Object(action);
  const name = call(quoted(String(type)), fieldsOf(params, type));
  const definition =
    params === undefined && builtInText(machine.implementations.actions[type], type);
  return definition && definition.includes('(') ? `${name} = ${definition}` : name;
}

/** The id of an actor or a timer, or the code that computes it. */
const nameText = (name: unknown): string =>
  typeof name === 'function' ? short(sourceOf(name)) : String(Object(name).id ?? name);

const option = (name: string, value: unknown, format = nameText): string[] =>
  value === undefined || value === false ? [] : [`${name} ${format(value)}`];

/** An invoked or spawned actor with its options. */
function actorText(options: unknown): string {
  const { src, id, systemId, input, syncSnapshot } = Object(options);
  const name = typeof src === 'string' ? quoted(src) : String(src?.id ?? codeText(src?.config));
  const inputText = (value: unknown) => fieldsOf(value, name).join(', ') || '{}';
  return call(name, [
    ...option('id:', id),
    ...option('systemId:', systemId),
    ...option('syncSnapshot:', syncSnapshot),
    ...option('input', input, inputText),
  ]);
}

function builtInText(action: unknown, owner = ''): string | undefined {
  const { type, assignment, event, to, delay, id, sendId, actorRef, collect } = Object(action);
  if (typeof type !== 'string') return undefined;
  const name = type.replace('xstate.', '');
  if (name === 'spawnChild') return call(name, [actorText(action)]);
  if (sendId ?? actorRef) return call(name, [nameText(sendId ?? actorRef)]);
  if (collect)
    return call(
      name,
      [codeText(collect)].filter((text) => text !== 'inline'),
    );
  if (!event)
    return call(
      name,
      fieldsOf(assignment, owner).filter((_, __, all) => all.join() !== UNKNOWN),
    );

  const options = [
    ...option('after', typeof delay === 'number' ? milliseconds(delay) : delay),
    ...option('id:', id),
  ];
  const sent = [...eventText(event), ...options];
  if (name !== 'sendTo') return call(name, sent);
  if (to === '#_parent') return call('sendParent', sent);
  const recipient = nameText(to).replace(/^#_/, '');
  const isForwarded = typeof event === 'function' && sourceOf(event) === 'event';
  return isForwarded
    ? call('forwardTo', [recipient, ...options])
    : call(name, [recipient, ...sent]);
}

/** The event's type, and those of its fields that are constant. */
function eventText(event: unknown): string[] {
  const source = typeof event === 'function' ? returnedBy(event).get('type') : undefined;
  const type = source?.replace(/^(['"`])(.*)\1$/, '$2') ?? Object(event).type;
  if (type === undefined) return fieldsOf(event, '');
  const fields = fieldsOf(event, String(type)).filter((field) => /^(?!type:).*: /.test(field));
  return [source ? short(type) : quoted(String(type)), ...fields];
}
