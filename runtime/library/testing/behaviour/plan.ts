/** Chooses the steps of a new file: first from the search, and then by forcing what it did not reach. */
import type { Findings } from '../search/search-machine.ts';
import { firstOfEach, hasDoubtfulData, secretsOf, type Visit } from '../search/steps.ts';
import { EndlessStep } from '../search/watchdog.ts';
import type { Step } from './file.ts';
import { ForcedSearch } from './forced-search.ts';
import { dataField, triggerFor } from './names.ts';
import type { Player } from './player.ts';
import { Selection } from './selection.ts';

/** How many similar steps of the search are examined. */
const ALIKE_MAX = 30;

export function plan(createPlayer: () => Player, searches: readonly Findings[]): Selection {
  const player = createPlayer();
  const selection = new Selection(player);
  const toStep = converter(selection);

  player.followsSearch = true;
  for (const { visits, telling, failures } of searches) {
    const working = visits.filter(({ fault }) => !fault);
    // Data that real programs may never send comes last, so that a file has it only where it shows something new.
    const groups = Map.groupBy(working, hasDoubtfulData);
    for (const group of [groups.get(false), groups.get(true)])
      for (const step of firstOfEach(group ?? [], ALIKE_MAX, similarity).map(toStep))
        if (step) selection.keepIfNew(step);

    const ending = failures.filter(({ fault }) => !(fault?.error instanceof EndlessStep));
    for (const step of [...telling(), ...ending].map(toStep)) if (step) selection.keep(step);
  }

  player.followsSearch = false;
  new ForcedSearch(selection).run();
  return selection;
}

function similarity({ event, taken, state, before }: Visit): string {
  const changed = Object.keys(state?.context ?? {}).filter(
    (key) => state?.context[key] !== before?.state?.context?.[key],
  );
  return [event.type, taken.join() || JSON.stringify(before?.state?.value), changed].join();
}

/** Returns undefined for a step that a file cannot express. */
type Converter = (visit: Visit) => Step | undefined;

function converter({ player, table }: Selection): Converter {
  const sampleNames = new Map(
    [...player.samples].map(([name, value]) => [value, `Sample(${JSON.stringify(name)})`]),
  );
  const steps = new Map<Visit, Step | undefined>();
  const toStep: Converter = (visit) =>
    (steps.has(visit) ? steps : steps.set(visit, convert(visit))).get(visit);

  const convert: Converter = (visit) => {
    const { event, stimulus } = visit;
    const { type, ...fields } = event;
    const { values } = player;
    const before = visit.before && toStep(visit.before);
    const from = before && player.play(before).state;
    const name = visit.before ? from?.status === 'active' && triggerFor(from, type) : 'start';
    if (!name || secretsOf(visit, values.omitted).length > 0) return undefined;

    const field = dataField(type);
    const value: unknown = field ? event[field] : fields;
    const text = values.exact(value) ?? sampleNames.get(field ? value : event);
    // An id from the context may differ between runs.
    if (text === undefined || (stimulus.guess && text !== values.mask(text))) return undefined;

    const data = text === (field ? 'undefined' : '{}') ? undefined : text;
    const trigger = stimulus.chance ? `${name}, chance ${stimulus.chance}` : name;
    return table.get({ before, trigger, data, forced: [] });
  };
  return toStep;
}
