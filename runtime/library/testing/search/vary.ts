/** Tries other values in one place that a function has read, and keeps those that make the machine read or decide something new. */
import { OTHER, candidatesFor, isBasic } from './candidates.ts';
import type { Finds } from './finds.ts';
import type { GraphParts } from './graph.ts';
import { PRIVATE, isDoubtful, kindOf, type Choice, type Shape } from './invented.ts';
import type { Call, Probes, Source } from './probes.ts';
import { isFieldName } from './spies.ts';
import { faultKey, faultText, pathTo, type Visit } from './steps.ts';
import { differencesOf, isNewIn, outlineOf } from './values.ts';
import {
  courseOf,
  decisionsOf,
  extrasFor,
  follow,
  lacksData,
  replay,
  settled,
  stimuliOf,
} from './variants.ts';

export function vary(
  parts: GraphParts,
  finds: Finds,
  visit: Visit,
  call: Call,
  source: Source,
): void {
  const { probes } = parts;
  const { shape, step } = source;
  for (const extra of extrasFor(source, call, probes, visit))
    addExtra(parts, finds, visit, call, { depth: step.depth, shape: extra });
  if (shape === shape.root) return;

  // The other guards of the step may compare the same value, and an earlier action has stored it.
  const writers = probes
    .callsOf(step)
    .filter(({ guard }) => (step === visit ? guard && call.guard : !guard));
  const choices = candidatesFor(source, [call, ...writers], probes, faultText(visit)).filter(
    (choice) => mayMatter(parts, finds, visit, call, source, choice),
  );
  // Whatever changes although the value stays the same comes from outside the machine.
  const noise = new Set(
    trialOf(parts, visit, source, source.choice).changes.map(([place]) => place),
  );
  const all = [source.choice, ...choices].map((choice) =>
    trialOf(parts, visit, source, choice, noise),
  );
  noteLiterals(parts, source, call, all);
  const trials = all
    .slice(1)
    .map((trial) => ({ ...trial, isOdd: trial.values.some(isDoubtful) }))
    .sort((a, b) => Number(a.isOdd) - Number(b.isOdd));
  const usual = decisionsOf(visit, probes, source.value);
  const bySize = new Map(all.map(({ size, outcome }) => [size, outcome]));
  if (typeof source.value === 'number') bySize.set(source.value, usual);
  const outcomes = new Set<string>();

  for (const { choice, other, changes, guess, outcome, isOdd, size } of trials) {
    // A guard that throws is news if the usual value does not get as far as that guard.
    const thrower = other.fault && probes.callsOf(other).at(-1)?.guard;
    const isNeeded =
      finds.isNeeded(other) ||
      (!!thrower && !probes.callsOf(visit).some(({ guard }) => guard === thrower));
    const kind = choice.kind ?? kindOf(choice.value);
    const isOtherKind = (choice.kind ?? choice.value) && (kind !== shape.kind || choice.isOdd);
    // A value that is missing or has another type mostly makes the machine do less, or fail.
    const isHandled =
      verdictsOf(other, probes) !== verdictsOf(visit, probes) ||
      changes.some(([, value]) => value !== 'undefined') ||
      choice.kind === 'text';
    const isUseless =
      other.depth < visit.depth ||
      (isOdd && !visit.fault && (other.fault !== undefined || (!isOtherKind && !isHandled))) ||
      (isOdd && isOtherKind && !getsFurther(parts, other, visit, call));
    // A step that fails anyway is needed only if it gets further.
    if (isUseless && (!isNeeded || (visit.fault && other.fault))) continue;

    const isAtLimit =
      size !== undefined && [1, -1].some((by) => (bySize.get(size + by) ?? outcome) !== outcome);
    const isNew = outcome !== usual && isNewIn(outcomes, `${outcome} ${choice.origin === PRIVATE}`);
    // Text that starts as the context's own value has to change at least once.
    const isPlain = (!isOdd || choice.kind === 'text') && isBasic(shape, choice);
    if (!isNew && !isPlain && (isOdd || !isAtLimit)) continue;

    finds.keep(other);
    if (isNew && !isOdd) shape.telling.push(choice);
    if (other.fault) continue;
    if (guess && (!isOdd || isNeeded)) finds.graph.offer(guess, isNeeded);
    if ((isNew || isAtLimit) && finds.isFirst(call.code, shape, isAtLimit ? size : outcome))
      finds.telling.push(stimuliOf(visit), stimuliOf(other));
  }
}

/** Many states may use the same guard, long after the step that has its data, and most values do not change its result. */
function mayMatter(
  { probes }: GraphParts,
  finds: Finds,
  visit: Visit,
  call: Call,
  { shape, value: old }: Source,
  choice: Choice,
): boolean {
  const { value } = choice;
  const isRead = typeof old === 'string' && call.reads.some((read) => read.value === old);
  if (
    !call.guard ||
    visit.fault ||
    !isRead ||
    choice.kind ||
    value === OTHER.value ||
    sizeOf(choice) !== undefined
  )
    return true;
  const course = courseOf(call, old);
  return finds.recall(
    [call.code, course, String(call.reads.map((read) => outlineOf(read.value, 0))), shape, value],
    () => {
      const other = probes.callWith(visit, call, old, value);
      return !other || courseOf(other, value) !== course;
    },
  );
}

const verdictsOf = (visit: Visit, probes: Probes): string =>
  `${visit.taken.join()} ${visit.effects} ${probes
    .callsOf(visit)
    .map(({ result }) => result)
    .join()}`;

const sizeOf = ({ value, items }: Choice): number | undefined =>
  typeof value === 'number'
    ? value
    : typeof value === 'string' && /^1+$/.test(value)
      ? value.length
      : items;

type Trial = ReturnType<typeof trialOf>;

function trialOf(
  parts: GraphParts,
  visit: Visit,
  { shape, step }: Source,
  choice: Choice,
  noise?: ReadonlySet<string>,
) {
  const other = replay(parts, visit, [{ depth: step.depth, shape, choice }]);
  const varied = pathTo(other)[step.depth];
  const partsIn = (one?: Visit) => one?.parts?.filter((part) => part.shape === shape) ?? [];
  const copies = new Set([...partsIn(step), ...partsIn(varied)].map(({ value }) => value));
  const changes = differencesOf(visit.state?.context, other.state?.context, copies).filter(
    ([place]) => !other.fault && !noise?.has(place),
  );
  const isWhole = other.depth === visit.depth;
  return {
    choice,
    other,
    changes,
    guess: varied?.stimulus.guess,
    outcome: isWhole
      ? decisionsOf(other, parts.probes, choice.value) + changes.join()
      : other.taken.join(),
    values: partsIn(varied),
    size: sizeOf(choice),
  };
}

/** Whether it ends a failure, or reads another field. Converting a value reads its methods and items, which means nothing. */
function getsFurther({ probes }: GraphParts, other: Visit, visit: Visit, { code }: Call): boolean {
  const [reads = [], old = []] = [other, visit].map((one) =>
    probes.callsOf(one).flatMap((call) => call.reads),
  );
  const known = new Set(old.map(({ path }) => path.join()));
  const checksList = probes.constantsOf(code).words.has('isArray');
  const isField = (key: string) => checksList || (isFieldName(key) && !(key in [0, 0]));
  return (
    (visit.fault !== undefined && !other.fault) ||
    reads.some(({ path, key }) => !known.has(path.join()) && isField(key))
  );
}

/** Notes the constants that have a branch of their own. */
function noteLiterals(
  { probes }: GraphParts,
  { shape }: Source,
  { code }: Call,
  trials: readonly Trial[],
): void {
  const otherwise = trials.find(({ choice }) => choice === OTHER);
  const { values, words } = probes.constantsOf(code);
  for (const {
    choice: { value },
    outcome,
    other,
  } of trials) {
    const isConstant = value !== '' && (values.has(value as string) || words.has(value as string));
    const isChosen =
      otherwise && outcome !== otherwise.outcome && !(other.fault && otherwise.other.fault);
    if (isConstant && isChosen) shape.literals.add(value);
  }
}

/** A field without which the machine fails becomes a usual one. Any other stays a variant. */
function addExtra(
  parts: GraphParts,
  finds: Finds,
  visit: Visit,
  call: Call,
  place: { depth: number; shape: Shape },
): void {
  const { probes } = parts;
  const { shape } = place;
  const add = () => replay(parts, visit, [{ ...place, choice: { kind: shape.kind ?? 'text' } }]);
  let other = add();
  if (visit.fault && probes.learn(other)) other = settled(parts, add());
  if (other.depth < visit.depth) return finds.keepIfNeeded(other);

  const isRead = probes
    .callsOf(other)
    .some(({ reads }) =>
      reads.some(({ path, value }) => path[0] === 'context' && probes.isOf(shape, value)),
    );
  // What has been learned meanwhile may have repaired the step without this field.
  const without = follow(parts, undefined, stimuliOf(visit));
  const isRepaired = lacksData(without) && faultKey(other) !== faultKey(without);
  const isMissing = call.reads.every(({ owner, key }) => key !== shape.key || !(key in owner));
  if (isRepaired && isMissing) shape.require();
  if (isRead || isRepaired || finds.isNeeded(other)) finds.keep(other);
}
