/** Writes a workflow as the source text of an XState machine. */
import { formatOf, initialText, objectText, schemaText, updateText, type Field } from './fields.ts';
import {
  TOP_ID,
  delayKey,
  historyOf,
  nameOf,
  stepsIn,
  type Call,
  type Step,
  type Timer,
  type Workflow,
} from './workflow.ts';

interface MachineOptions {
  readonly hasSchemas: boolean;
  readonly version: number | undefined;
  readonly renamed: object | undefined;
}

const THROWS = 'context.missing.value';
const THROWING_ASSIGN = `assign(({ context }) => ${THROWS})`;

/** No edit touches these fields of the top machine. */
const FIXED_FIELDS: readonly Field[] = [
  { uid: 0, name: 'wakes', kind: 'number' },
  { uid: 0, name: 'task', kind: 'text' },
  { uid: 0, name: 'note', kind: 'text' },
];

const listed = (items: readonly unknown[], separator = ', ') =>
  items.filter(Boolean).join(separator);
const braces = (...entries: unknown[]) => `{ ${listed(entries)} }`;
const objectEntry = (key: string, entries: unknown[]) =>
  entries.some(Boolean) && `${key}: ${braces(...entries)}`;
const listEntry = (key: string, items: unknown[]) =>
  items.some(Boolean) && `${key}: [${listed(items)}]`;
const effect = (text: string) => `effect('${text}')`;

const amountIn = ({ fields: [amount] }: Workflow) =>
  formatOf(amount).read(`context.${amount.name}`);

function update(field: Field): string {
  const value = updateText(field, `context.${field.name}`);
  return `assign({ ${field.name}: ({ context, event }) => (${value}) })`;
}

function timerText(timer: Timer, target: string): string {
  const action = timer.bug === 'transition' ? THROWING_ASSIGN : effect(`fired ${timer.uid}`);
  return `${delayKey(timer)}: ${braces(!timer.isReminder && target, `actions: ${action}`)}`;
}

function serviceText({ uid, hasOnError, bug }: Call): string {
  const flags = braces(hasOnError && 'mayFail: true', bug === 'promise' && 'isBroken: true');
  return `service(${uid}, ${flags})`;
}

function invokeText(call: Call, machine: Workflow, stepTarget: string): string {
  const { uid, bug } = call;
  const target = !call.isAside && stepTarget;
  const input = braces(
    `amount: ${bug === 'input' ? THROWS : amountIn(machine)}`,
    `revision: ${call.revision}`,
    call.field && `${call.field}: 'EUR'`,
    call.readsEvent && 'cause: event.n ?? 0',
    bug === 'wrongInput' && 'isWrong: true',
  );
  const result = { onDone: THROWS, unstorable: 'new (class Reply {})()' }[bug] ?? 'event.output';
  const store = `assign({ ${machine.fields[1].name}: ({ context, event }) => ${result} })`;

  return braces(
    call.id && `id: '${call.id}'`,
    `src: ${call.isInline ? serviceText(call) : `'${call.src}'`}`,
    `input: ({ context, event }) => (${input})`,
    `onDone: ${braces(target, `actions: [${store}, ${effect(`succeeded ${uid}`)}]`)}`,
    call.hasOnError && `onError: ${braces(target, `actions: ${effect(`failed ${uid}`)}`)}`,
  );
}

/** A transition that is enabled from an amount, or whose guard throws. */
function guardedText(machine: Workflow, from: number | 'throws', target: string, name: string) {
  const condition = from === 'throws' ? THROWS : `${amountIn(machine)} >= ${from}`;
  return braces(`guard: ({ context }) => ${condition}`, target, `actions: ${effect(name)}`);
}

function handlersOf(step: Step, machine: Workflow, target: string): unknown[] {
  const { uid, bug, child, deadline } = step;
  const guardFrom = bug === 'guard' ? 'throws' : step.guardFrom;
  const updated = machine.fields.find((field) => field.uid === step.updates);
  const assignment = bug === 'assign' ? THROWING_ASSIGN : updated && update(updated);
  const forward = (type: string) =>
    child && `${type}: { actions: forwardTo('${nameOf(child, 'child')}') }`;

  return [
    step.kind === 'wait' &&
      listEntry(step.event, [
        guardFrom && guardedText(machine, guardFrom, target, `passed ${uid}`),
        braces(target, listEntry('actions', [assignment, effect(`took ${step.event}`)])),
      ]),
    forward('approve'),
    forward('confirm'),
    deadline && `${deadline.event}: ${braces(target, `actions: ${effect(`fired ${uid}`)}`)}`,
    step.canCancel && `cancel: ${braces(target)}`,
    ...step.pauses.map(({ name }) => `pause: '${name}'`),
  ];
}

function entryOf({ uid, bug, hasEntry, deadline }: Step, machine: Workflow): unknown[] {
  return [
    hasEntry && effect(`entered ${uid}`),
    deadline && `raise({ type: '${deadline.event}' }, { delay: ${deadline.ms}, id: 'due${uid}' })`,
    ...machine.fields
      .filter(({ setBy }) => setBy === uid)
      .map(({ name }) => `assign({ ${name}: ({ context }) => ${amountIn(machine)} + 1 })`),
    // As with any new `entry` action, an actor that has entered the state without it has another past.
    machine.fields.some(({ setBy }) => setBy === uid) && effect(`computed in ${uid}`),
    bug === 'entryAssign' && THROWING_ASSIGN,
    bug === 'entryAction' && `({ context }) => ${THROWS}`,
  ];
}

function stateText(step: Step, machine: Workflow, next: string, indent: string): string {
  const { uid, kind, child } = step;
  const target = `target: '${next}'`;
  const exit = effect(`left ${uid}`);
  const alwaysFrom = step.bug === 'always' ? 'throws' : step.alwaysFrom;

  const config = braces(
    step.id && `id: '${step.id}'`,
    listEntry('entry', entryOf(step, machine)),
    `exit: ${step.deadline ? `[${exit}, cancel('due${uid}')]` : exit}`,
    objectEntry(
      'after',
      step.timers.map((timer) => timerText(timer, target)),
    ),
    listEntry('invoke', [
      ...step.calls.map((call) => invokeText(call, machine, target)),
      child &&
        `{ id: '${nameOf(child, 'child')}', src: '${nameOf(child, 'src')}', input: INPUT, onDone: '${next}' }`,
    ]),
    objectEntry('on', handlersOf(step, machine, target)),
    alwaysFrom && `always: ${guardedText(machine, alwaysFrom, target, `skipped ${uid}`)}`,
    (kind === 'group' || kind === 'parallel') && `onDone: '${next}'`,
    step.steps.length > 0 && substatesText(step, machine, `${indent}  `),
  );
  return `${step.name}: ${config}`;
}

/** The top machine starts in `idle`, because a non-keyed actor exists before its first event. */
function substatesText(owner: Workflow | Step, machine: Workflow, indent: string): string {
  const { steps, kind, pauses = [], hasDeepHistory } = owner as Partial<Step>;
  const isTop = owner === machine && machine.id === TOP_ID;
  const isParallel = kind === 'parallel';

  const states = [
    isTop && `idle: { on: { begin: '${steps[0].name}' } }`,
    ...steps.flatMap((step, at) => [
      stateText(step, machine, steps[at + 1]?.name ?? 'finished', indent),
      ...step.pauses.map(
        ({ name }) => `${name}: { on: { unpause: '${step.name}.${historyOf(step)}' } }`,
      ),
    ]),
    pauses.length > 0 &&
      `${historyOf(owner)}: { type: 'history', history: '${hasDeepHistory ? 'deep' : 'shallow'}' }`,
    !isParallel && `finished: { type: 'final' }`,
  ];
  const start = isParallel ? `type: 'parallel'` : `initial: '${isTop ? 'idle' : steps[0].name}'`;
  return `${start}, states: {\n${indent}${listed(states, `,\n${indent}`)} }`;
}

function topHandlers({ fields, spawned }: Workflow): string[] {
  const id = spawned[0]?.spawnId ?? 'task';
  const taskIs = (status: string) => `guard: ({ context }) => context.task === '${status}'`;
  return [
    'wake: { actions: assign({ wakes: ({ context }) => context.wakes + 1 }) }',
    ...fields
      .filter(({ isAdded }) => !isAdded)
      .map((field) => `set${field.uid}: { actions: ${update(field)} }`),
    ...spawned.flatMap((child) => [
      `spawn: { ${taskIs('none')}, actions: [assign({ task: 'open' }), spawnChild('${nameOf(child, 'src')}', { id: '${id}', input: INPUT })] }`,
      `nudge: { ${taskIs('open')}, actions: sendTo('${id}', ({ event: { n } }) => ({ type: n % 2 ? 'approve' : 'confirm', n })) }`,
      `'xstate.done.actor.${id}': { actions: assign({ task: 'closed' }) }`,
    ]),
  ];
}

function setupText(machine: Workflow, schema: string | false): string {
  const steps = stepsIn(machine).map(({ step }) => step);
  const children = [...machine.spawned, ...steps.flatMap(({ child }) => child ?? [])];
  const services = steps
    .flatMap(({ calls }) => calls)
    .filter(({ isInline }) => !isInline)
    .map((call) => `${call.src}: ${serviceText(call)}`);
  const delays = steps
    .flatMap(({ timers }) => timers.filter(({ isNamed }) => isNamed))
    .map((timer) => {
      const value = timer.bug === 'delay' ? `({ context }) => ${THROWS}` : timer.ms;
      return `${delayKey(timer)}: ${value}`;
    });

  return braces(
    schema && `schemas: { context: ${schema} }`,
    objectEntry('actors', [
      ...services,
      ...children.map((one) => `${nameOf(one, 'src')}: ${one.id}`),
    ]),
    objectEntry('delays', delays),
  );
}

/** Returns statements that declare the machine under its id. */
export function machineText(machine: Workflow, options: MachineOptions): string {
  const { id, bug, contextStyle } = machine;
  const isTop = id === TOP_ID;
  const fields = [...machine.fields, ...(isTop ? FIXED_FIELDS : [])];
  const schema = options.hasSchemas && `z.object(${objectText(fields, schemaText)})`;

  const initial = objectText(
    fields.filter(({ kind }) => kind !== 'optional'),
    initialText,
  );
  const context = {
    literal: initial,
    function: `({ input }) => (${initial})`,
    spread: `({ input }) => ({ ...${id}Defaults(input) })`,
  }[contextStyle];

  const config = [
    `id: '${nameOf(machine, 'machine')}'`,
    options.version && `version: '${options.version}'`,
    options.renamed && `meta: { renamed: ${JSON.stringify(options.renamed)} }`,
    `context: ${bug === 'context' ? '({ input }) => input.missing.value' : context}`,
    bug === 'output' && `output: ({ context }) => ${THROWS}`,
    isTop && objectEntry('on', topHandlers(machine)),
    substatesText(machine, machine, '    '),
  ];
  const statements = [
    contextStyle === 'spread' && `const ${id}Defaults = (input) => (${initial});`,
    `const ${id} = setup(${setupText(machine, schema)}).createMachine({`,
    `  ${listed(config, ',\n  ')},`,
    '});',
  ];
  return listed(statements, '\n');
}
