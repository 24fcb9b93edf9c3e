/** Describes a failure with the path that leads to it, and with the options that replace guesses. */
import { inspect } from 'node:util';
import { errorMessage } from '../../../machines/kernel/coded-error.ts';
import { temporalTypeOf } from '../../../machines/kernel/temporal.ts';
import { entriesOf } from './in-place.ts';
import { mapLeaves } from './in-place.ts';
import { eventName, stateName } from './model-paths.ts';
import { pathTo, secretsOf, type Visit } from './search/steps.ts';
import { actorNameOf } from './search/stimuli.ts';

const HIDDEN = '(hidden)';

/** Formats a value on one line, with actor refs and errors in short. */
export function shown(value: unknown): string {
  const short = (one: unknown, depth: number): unknown => {
    const as = (text: string) => ({ [inspect.custom]: () => text });
    if (typeof one !== 'object' || one === null || depth === 0) return one;
    if ('sessionId' in one && 'id' in one) return as(`[actor ${String(one.id)}]`);
    if (temporalTypeOf(one)) return as(`${temporalTypeOf(one)}.from(${JSON.stringify(one)})`);
    if (Array.isArray(one)) return one.map((item) => short(item, depth - 1));
    if (one instanceof Set) return new Set(short([...one], depth) as []);
    if (one instanceof Map) return new Map(short([...one], depth + 1) as []);
    const fields = Object.fromEntries(
      entriesOf(one).map(([key, item]) => [key, short(item, depth - 1)]),
    );
    if (!(one instanceof Error)) return one.constructor === Object ? fields : one;
    const made = `new ${one.constructor.name}(${inspect(one.message)})`;
    return as(Object.keys(one).length > 0 ? `Object.assign(${made}, ${shown(fields)})` : made);
  };
  return inspect(short(value, 6), {
    depth: 6,
    breakLength: Infinity,
    compact: true,
    maxArrayLength: 10,
  });
}

/** Returns an error that shows the path to `failed`, as the real runtime took it if it was replayed. */
export function failureOf(failed: Visit, cause: unknown): Error {
  const visit = failed.real ?? failed;
  // The machine may have derived other values from a secret, so such a path shows neither the context nor its copies.
  const isSecret = secretsOf(failed).length > 0;
  const parts = isSecret ? pathTo(failed).flatMap((step) => step.parts ?? []) : [];
  const hidden = new Set(parts.flatMap(({ choice, value }) => (choice.origin ? [value] : [])));
  const show = (data: unknown): string =>
    messageOf(
      failed,
      shown(isSecret ? mapLeaves(data, (leaf) => (hidden.has(leaf) ? HIDDEN : leaf)) : data),
    );
  const guessed = new Map<string, Set<string>>();
  const lines = pathTo(visit).map(({ before, stimulus, event, state, depth }) => {
    const { type: _, actorId: __, ...fields } = event;
    const field = ['input', 'output', 'error'].find(
      (name) => event.type.startsWith('xstate.') && name in event,
    );
    const data: unknown = field
      ? event[field]
      : Object.keys(fields).length > 0
        ? fields
        : undefined;

    const isGuessed = stimulus.guess !== undefined && data !== undefined;
    if (isGuessed) {
      const option = !before?.state
        ? 'input'
        : field
          ? `${field}s ${actorNameOf(before.state, event)}`
          : 'events';
      guessed.set(
        option,
        (guessed.get(option) ?? new Set<string>()).add(show(field ? data : event)),
      );
    }

    return [
      `  ${depth}.`,
      before?.state ? eventName(before.state, event) : 'start',
      data !== undefined && show(data),
      isGuessed && '(guessed)',
      stimulus.chance && '(later, and with other random numbers)',
      state && stateName(state) && `→ ${stateName(state)}`,
      depth === visit.depth && '✗',
    ];
  });

  const options = [...guessed].map(([option, values]) => {
    const [, kind, name] = /^(\w+) ?(.*)$/s.exec(option) ?? [];
    const list = [...values].join(', ');
    const key = /^\w+$/.test(name ?? '') ? name : inspect(name);
    return `\n  ${kind}: ${kind === 'input' ? list : name ? `{ ${key}: [${list}] }` : `[${list}]`}`;
  });

  // A short timer may fire thousands of times before a long one.
  const isRepeat = (at: number) => String(lines[at]?.slice(1)) === String(lines[at - 1]?.slice(1));
  const shownLines = lines.flatMap((line, at) => {
    if (![at - 1, at, at + 1].every(isRepeat)) return line.filter(Boolean).join(' ');
    return isRepeat(at - 2) ? [] : '  …';
  });

  const last = visit.state ?? visit.before?.state;
  const context = last && !isSecret && shown(last.context);
  const omitted = [...new Set(pathTo(visit).flatMap((step) => step.omitted ?? []))];
  const paragraphs = [
    `${visit.before || visit.state ? '' : 'The machine cannot start: '}${messageOf(failed, cause)}`,
    `Path to the failure:\n${shownLines.join('\n')}`,
    context &&
      context !== '{}' &&
      `Context ${visit.state ? 'after' : 'before'} the last step: ${context}`,
    omitted.length > 0 &&
      `Check whether something that tests do not run prevents this: ${omitted.join(', ')}.`,
    Object(cause).name === 'ReferenceError' &&
      "If this is a browser global, run the tests with a DOM, such as Vitest's `environment: 'jsdom'`.",
    visit.depth === 1 &&
      /Cannot read properties of/.test(errorMessage(cause)) &&
      'If your program always sends another event first, name it in `startWith`.',
    isSecret &&
      `${HIDDEN} stands for a value that the code does not spell out. It may be a secret, so the context is not shown.`,
    options.length > 0 &&
      `If a guessed value cannot occur, replace it in these options:${options.join('')}`,
  ];
  return new Error(paragraphs.filter(Boolean).join('\n\n'), isSecret ? {} : { cause });
}

/** The message of an error in a step, without the constants on its path that may be secrets. */
export const messageOf = (visit: Visit, error: unknown): string =>
  secretsOf(visit).reduce<string>(
    (text, secret) => text.replace(new RegExp(RegExp.escape(String(secret)), 'gi'), HIDDEN),
    errorMessage(error),
  );
