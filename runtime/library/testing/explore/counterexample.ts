/** Describes moves as text, as a Mermaid sequence diagram and as a regression test. */
import { childPath, recipientOf } from '../../../../supervisor/child-path.ts';
import { leavesOf } from '../../../../supervisor/durable/releases/chart.ts';
import type { SavedMachine } from '../../../../supervisor/durable/releases/fit.ts';
import { escaped } from '../../charts/mermaid.ts';
import type { Move, Remark } from './moves.ts';
import { eventIn } from './reach.ts';

const timerName = (type: string): string =>
  type.replace(/^xstate\.after\.([^.]*)\..*/s, 'after $1');

const isError = (result = ''): boolean => result.startsWith('{"error"');

function receiving(path: string, json: string): string {
  const event = eventIn(json);
  const recipient = recipientOf(path, event);
  return `${recipient} receives ${recipient === path ? json : JSON.stringify(event)}`;
}

/** Describes the moves of one state. Equal ones, such as the calls of two siblings, get numbers. */
export function sentencesOf<World>(choices: readonly { readonly move: Move<World> }[]): string[] {
  const sentences = choices.map(({ move }) => sentenceOf(move));
  return sentences.map((sentence, at) => {
    const earlier = sentences.slice(0, at).filter((other) => other === sentence).length;
    return earlier === 0 ? sentence : `${sentence} #${earlier + 1}`;
  });
}

function sentenceOf<World>(move: Move<World>): string {
  const { path, actionsRun } = move;
  const crash = actionsRun === undefined ? '' : `, and crashes before action ${actionsRun + 1}`;
  switch (move.type) {
    case 'arrive': {
      const { json, id } = move.arrival;
      const note = move.isRepeated ? ', to be repeated' : id === undefined ? '' : ` with ID ${id}`;
      return `${receiving(path, json)} from outside${note}${crash}`;
    }
    case 'deliver':
      return `${receiving(path, move.message.json)} from ${move.message.from}${crash}`;
    case 'call': {
      const { name, id, input } = move.call;
      const value = input.slice('{"value":'.length, -1);
      return `${name}(${value}) of ${path}${id === undefined ? ', abandoned,' : ''} ${move.outcome}`;
    }
    case 'return':
      return `${path} receives the result of ${move.call.id}${crash}`;
    case 'timeout':
      return `${move.call.id} of ${path} times out`;
    case 'timer':
      return `${path} receives ${move.name}${crash}`;
    case 'crash':
      return `${path} crashes${crash}`;
    case 'restart':
      return `${path} restarts${crash}`;
  }
}

const OUTSIDE = 'outside';

function labelOf(json: string): string {
  const event = eventIn(json);
  const child = recipientOf('', event);
  return child ? `${event.type} to ${child}` : event.type;
}

/** Describes the state of a machine and of each machine below it. */
function statesIn({ value, children = {} }: SavedMachine, ids: string[] = []): string[] {
  const state = leavesOf(value).join(', ');
  const below = Object.entries(children).flatMap(([id, { snapshot }]) =>
    statesIn(snapshot, [...ids, id]),
  );
  return state ? [ids.length > 0 ? `${childPath('', ids)} ${state}` : state, ...below] : below;
}

/** Draws the moves, each followed by what the actors did. The start of the tree has no move. */
export function sequenceDiagramOf<World>(
  steps: readonly { readonly move?: Move<World>; readonly remarks: readonly Remark[] }[],
  violation: string,
  dependsOnTimerOrder: boolean,
): string {
  const participants = [OUTSIDE];
  const alias = (path: string): string => {
    if (!participants.includes(path)) participants.push(path);
    return `p${participants.indexOf(path)}`;
  };
  const clean = (text: string): string => escaped(text).replace(/\s+/g, ' ');
  const lines: string[] = [];
  const arrow = (from: string, shape: string, to: string, text: string): void =>
    void lines.push(`${alias(from)}${shape}${alias(to)}: ${clean(text)}`);
  const note = (path: string, text: string): void =>
    void lines.push(`Note over ${alias(path)}: ${clean(text)}`);
  const states = new Map<string, string[]>();

  for (const { move, remarks } of steps) {
    if (move?.type === 'arrive') arrow(OUTSIDE, '->>', move.path, labelOf(move.arrival.json));
    else if (move?.type === 'deliver')
      arrow(move.message.from, '->>', move.path, labelOf(move.message.json));
    else if (move?.type === 'timer') arrow(move.path, '->>', move.path, timerName(move.name));
    else if (move?.type === 'timeout') note(move.path, `${move.call.name} times out`);
    else if (move?.type === 'call') {
      const late = move.call.id === undefined ? ' (no longer awaited)' : '';
      arrow(move.path, '->>', OUTSIDE, `${move.call.name} ${move.outcome}${late}`);
    } else if (move?.type === 'return') {
      const { name, result } = move.call;
      arrow(OUTSIDE, '-->>', move.path, `${isError(result) ? 'error' : 'done'}(${name})`);
    }
    for (const remark of remarks) {
      const { path } = remark;
      if (remark.type === 'state') {
        const current = statesIn(remark.state.snapshot);
        for (const state of current) if (!states.get(path)?.includes(state)) note(path, state);
        states.set(path, current);
      } else if ('name' in remark)
        arrow(path, remark.type === 'action' ? '->>' : '-x', OUTSIDE, remark.name);
      else note(path, remark.type);
    }
  }
  return [
    'sequenceDiagram',
    ...participants.map((path) => `participant ${alias(path)} as ${clean(path)}`),
    ...lines,
    ...(dependsOnTimerOrder
      ? [
          `Note over p0,p${participants.length - 1}: Check that the timers of different actors can fire in this order`,
        ]
      : []),
    `Note over p0,p${participants.length - 1}: Violation: ${clean(violation)}`,
  ].join('\n  ');
}

/** Returns a test for any runner. `spec` and `options` are the arguments of the failed search. */
export const regressionTestOf = (steps: readonly string[]): string =>
  [
    'const replay = [',
    ...steps.map((step) => `  '${step.replace(/[\\']/g, '\\$&').replace(/\n/g, '\\n')}',`),
    '];',
    'const { violation, mermaid } = await exploreTree(spec, { ...options, replay });',
    'assert.equal(violation, undefined, mermaid);',
  ].join('\n');
