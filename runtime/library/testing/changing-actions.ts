/** Finds the custom actions that change the context, which is an error in a stored actor. Generated tests run no custom action, so this reads their source text. */
import type { AnyStateMachine } from 'xstate';
import { familyOf, nodesOf } from '../../../supervisor/durable/releases/chart.ts';
import { changedInPlace } from '../../../supervisor/durable/own-data.ts';

/** The first parameter has `context` under that name. */
const TAKES_CONTEXT = /^[^({]*\(\s*\{[^}]*\bcontext\s*[,}]/;
const DECLARES_CONTEXT =
  /\b(?:const|let|var)\b[^=;]*\bcontext\b|[(,]\s*context\s*(?:,[^)]*)?\)\s*=>/;
const TEXTS = /\/\/.*|\/\*[^]*?\*\/|'(?:\\.|[^'\\])*'|"(?:\\.|[^"\\])*"|`(?:\\.|[^`\\])*`/g;
const FIELD = String.raw`(?<![\w$.])context(?:\??\.[\w$]+|\[[^\]]*\])+`;
const METHODS = 'push|pop|shift|unshift|splice|sort|reverse|fill|set|add|delete|clear';
const CHANGE = new RegExp(
  String.raw`${FIELD}\s*(?:(?:[-+*/%]|\?\?|\|\||&&)?=(?![=>])|\+\+|--|\??\.(?:${METHODS})\()|(?:\bdelete\s+|\+\+|--)${FIELD}`,
);

function changesContext(action: unknown): boolean {
  if (typeof action !== 'function' || 'resolve' in action) return false;
  const text = Function.prototype.toString.call(action).replaceAll(TEXTS, '');
  return TAKES_CONTEXT.test(text) && !DECLARES_CONTEXT.test(text) && CHANGE.test(text);
}

/** Returns the error for the first such action of the machine or its child machines. */
export function changeByAction(machine: AnyStateMachine): Error | undefined {
  for (const member of familyOf(machine)) {
    const inline = nodesOf(member).flatMap(({ entry, exit, transitions, always = [], initial }) => [
      ...entry,
      ...exit,
      ...[...transitions.values(), always, initial].flat().flatMap(({ actions }) => actions),
    ]);
    const named = Object.entries<unknown>(member.implementations.actions);
    const all = [...named, ...inline.map((action) => [nameOf(action), action] as const)];
    const [name] = all.find(([, action]) => changesContext(action)) ?? [];
    if (name !== undefined) return changedInPlace(member.id, name);
  }
  return undefined;
}

const nameOf = (action: unknown): string => (action as { name?: string }).name || '(anonymous)';
