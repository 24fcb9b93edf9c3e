/** Refuses the options of the test tools that would have no effect, including the names of actors that do not exist. */
import type { AnyStateMachine } from 'xstate';
import { fields, type Fields } from '../../../machines/kernel/unknown-keys.ts';
import { namedActorsIn } from '../../../supervisor/calls/call-policy.ts';
import type { AnyChildSpec } from '../../../supervisor/child-spec.ts';
import { nodesOf } from '../../../supervisor/durable/releases/chart.ts';
import { isMachine } from '../../../supervisor/xstate/shape.ts';
import { checkOptions } from '../../system/check-options.ts';
import { effectName } from '../charts/chart.ts';
import { chartError } from '../charts/errors.ts';
import { checkStartWith } from './start-with.ts';

const SHARED = fields('always input id outputs errors snapshots serialize onThrow statesMax');
const GRAPH = { ...SHARED, ...fields('samples') };
const SEARCH = { ...SHARED, ...fields('events guess startWith') };
const MODELS = {
  exploreMachine: GRAPH,
  edgePaths: GRAPH,
  graphOptions: GRAPH,
  savedRelease: GRAPH,
  testMachine: { ...GRAPH, ...SEARCH },
  modelTests: {
    ...SEARCH,
    ...fields('durable errorClasses casePer journeys internal sendIgnored checkTimers sut'),
    coverage: fields('file'),
    snapshot: fields('file omit'),
  },
};
const EXPLORATION = fields(
  'always atRest world crashes duplicates earlyTimers statesMax replay onProgress',
  { events: fields('to event id isOptional when') },
);

const tableOf = (names: readonly string[]): Fields =>
  Object.fromEntries(names.map((name) => [name, true]));

/** Adds the child machines, at any depth. */
export function withChildMachines(logics: readonly unknown[]): AnyStateMachine[] {
  const found = new Set(logics.filter(isMachine));
  for (const machine of found) {
    const inline = nodesOf(machine).flatMap(({ config }) => config.invoke ?? []);
    const named = namedActorsIn(machine).map(([, logic]) => logic);
    for (const child of [...named, ...inline.map(({ src }) => src)].filter(isMachine))
      found.add(child);
  }
  return [...found];
}

/** The names by which a model's samples are looked up. */
const actorNamesIn = (machine: AnyStateMachine): string[] => [
  ...Object.keys(machine.implementations.actors),
  ...nodesOf(machine).flatMap(({ invoke, key }) => invoke.map((one) => effectName(one) ?? key)),
];

/** The ids of the invoked and spawned actors whose snapshots the machine handles. */
const observedIdsIn = ({ events }: AnyStateMachine): string[] =>
  events.flatMap((type) => /^xstate\.snapshot\.(.+)/.exec(String(type))?.[1] ?? []);

const invalidModel = (message: string): Error =>
  chartError('MESH_ERR_CHART_MODEL', message, { hint: 'Correct or remove the name.' });

/** Throws `MESH_ERR_CHART_MODEL`. Without `machines`, the names of actors are not checked. */
export function checkModel(
  call: keyof typeof MODELS,
  model: unknown,
  machines?: AnyStateMachine[],
): void {
  if (!machines?.every(isMachine)) return checkOptions(call, model, MODELS[call], invalidModel);
  for (const one of call === 'modelTests' || call === 'testMachine' ? [model].flat() : [])
    for (const machine of machines) checkStartWith(machine, Object(one).startWith);

  const actors = tableOf(machines.flatMap(actorNamesIn));
  const snapshots = { ...actors, ...tableOf(machines.flatMap(observedIdsIn)) };
  checkOptions(
    call,
    model,
    { ...MODELS[call], outputs: actors, errors: actors, snapshots },
    invalidModel,
  );
}

const logicsIn = (spec: AnyChildSpec): unknown[] =>
  spec.type === 'supervisor' ? (spec.children ?? []).flatMap(logicsIn) : [spec.logic];

export function checkExploration(root: AnyChildSpec, options: object): void {
  const machines = withChildMachines(logicsIn(root));
  const namesOf = (kind: 'actors' | 'actions'): Fields =>
    tableOf(machines.flatMap(({ implementations }) => Object.keys(implementations[kind])));
  const stubs = { effects: namesOf('actors'), actions: namesOf('actions') };
  checkOptions('exploreTree', options, { ...EXPLORATION, ...stubs });
}
