/** Chooses the steps of a new file: first from the search, and then by forcing what it did not reach. */
import { EndlessStep } from '../search/watchdog.ts';
import { firstOfEach, type Findings } from '../search/search-machine.ts';
import type { Visit } from '../search/steps.ts';
import type { Step } from './file.ts';
import { ForcedSearch } from './forced-search.ts';
import { dataField, triggerFor } from './names.ts';
import type { Outcome, Player } from './player.ts';
import { Selection, splitResult } from './selection.ts';
import { isPlain } from './stand-in.ts';
import { read } from './values.ts';

/** How many similar steps of the search are examined. */
const ALIKE_MAX = 30;
/** How many steps of one transition are tried with an item of the context. */
const AIMED_MAX = 4;

export function plan(createPlayer: () => Player, searches: readonly Findings[]): Selection {
  const player = createPlayer();
  const selection = new Selection(player);
  const toPlainStep = converter(selection);
  const toNamedStep = converter(selection, toPlainStep);
  const guessed: Step[] = [];

  player.followsSearch = true;
  for (const { visits, further, failures } of searches) {
    for (const visit of firstOfEach(
      [...visits, ...further].filter(({ fault }) => !fault),
      ALIKE_MAX,
      similarity,
    )) {
      const step = toNamedStep(visit) ?? toPlainStep(visit);
      if (step) selection.keepIfNew(step);
      if (step && visit.stimulus.guess) guessed.push(step);
    }
    for (const visit of failures) {
      const step = visit.fault?.error instanceof EndlessStep ? undefined : toPlainStep(visit);
      if (step) selection.keep(step);
    }
  }

  player.followsSearch = false;
  aimAtItems(selection, guessed, createPlayer());
  new ForcedSearch(selection).run();
  return selection;
}

/** A guessed id matches no item of a list, so the steps are repeated with the ids in the context. */
function aimAtItems(selection: Selection, guessed: readonly Step[], second: Player): void {
  const { player, table } = selection;
  const kindOf = (step: Step) => `${step.trigger} ${player.play(step).taken[0]?.name}`;

  for (const steps of Map.groupBy(guessed, kindOf).values())
    for (const other of steps
      .values()
      .flatMap((step) => withItems(player, step))
      .take(AIMED_MAX)) {
      const step = table.get(other);
      // An id that differs between runs cannot be stored.
      if (
        selection.isNew(step) &&
        String(player.play(step).results) === String(second.play(step).results)
      )
        selection.keep(step);
    }
}

function* withItems(player: Player, step: Step): Generator<Step> {
  const fields = step.data?.startsWith('{') && read(step.data);
  if (!step.before || !isPlain(fields)) return;

  const { values } = player;
  const firstItems = (value: unknown, depth: number): Record<string, unknown>[] => {
    if (Array.isArray(value))
      return isPlain(value[0]) ? [value[0], ...firstItems(value[0], depth)] : [];
    if (depth === 0 || !isPlain(value)) return [];
    return Object.keys(value).flatMap((key) =>
      values.omitted.has(key) ? [] : firstItems(value[key], depth - 1),
    );
  };

  for (const item of firstItems(player.play(step.before).state?.context, 3)) {
    for (const key of Object.keys(fields)) {
      const name = key in item ? key : key.replace(/.*(Id|_id)$/, 'id');
      if (!/string|number/.test(typeof item[name]) || values.omitted.has(name)) continue;
      const data = values.exact({ ...fields, [key]: item[name] });
      if (data && data !== step.data && data === values.mask(data)) yield { ...step, data };
    }
  }
}

function similarity({ event, taken, state, before }: Visit): string {
  const changed = Object.keys(state?.context ?? {}).filter(
    (key) => state?.context[key] !== before?.state?.context?.[key],
  );
  return [event.type, taken.join() || JSON.stringify(before?.state?.value), changed].join();
}

/** Returns undefined for a step that a file cannot express. */
type Converter = (visit: Visit) => Step | undefined;

/** With `toPlainStep`, placeholders get names, provided that the step still does the same. */
function converter({ player, table }: Selection, toPlainStep?: Converter): Converter {
  const sampleNames = new Map(
    [...player.samples].map(([name, value]) => [value, `Sample(${JSON.stringify(name)})`]),
  );
  const steps = new Map<Visit, Step | undefined>();
  const toStep: Converter = (visit) =>
    (steps.has(visit) ? steps : steps.set(visit, convert(visit))).get(visit);

  const convert: Converter = (visit) => {
    const { event, stimulus } = visit;
    const { type, ...fields } = event;
    const before = visit.before && toStep(visit.before);
    const from = before && player.play(before).state;
    const name = visit.before ? from?.status === 'active' && triggerFor(from, type) : 'start';
    if (!name) return undefined;

    const field = dataField(type);
    const value: unknown = field ? event[field] : fields;
    const text =
      player.values.exact(toPlainStep && stimulus.guess ? named(value, field ?? '') : value) ??
      sampleNames.get(field ? value : event);
    if (text === undefined) return undefined;

    const data = text === (field ? 'undefined' : '{}') ? undefined : text;
    const trigger = stimulus.chance ? `${name}, chance ${stimulus.chance}` : name;
    const step = table.get({ before, trigger, data, forced: [] });
    const plain = toPlainStep ? toPlainStep(visit) : step;
    return plain && outline(player.play(step)) === outline(player.play(plain)) ? step : undefined;
  };
  return toStep;
}

const outline = ({ taken, results }: Outcome): string =>
  [
    taken.map(({ name }) => name),
    results.map((line) => [splitResult(line)[0], line.includes('NaN')]),
  ].join();

/** Gives each placeholder the name of its field, so that a reader can follow it and swapped fields show. */
function named(value: unknown, key: string): unknown {
  if (typeof value === 'string' && /^[12]\d?$/.test(value))
    return value === '1' ? key : `${key} ${value}`;
  if (Array.isArray(value)) return value.map((item) => named(item, key));
  if (!isPlain(value) && !(value instanceof Error)) return value;

  const fields = Object.fromEntries(
    Object.entries(value).map(([name, item]) => [name, named(item, name)]),
  );
  return value instanceof Error ? Object.assign(new Error(value.message), fields) : fields;
}
