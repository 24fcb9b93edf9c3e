/** The rule: after every step of a program, the inspector's page shows what XState has done. */
import { ABSENT, firstDifference } from '../difference.ts';
import type { Facts } from '../facts.ts';
import type { FeatureOptions } from '../grammar/dice.ts';
import { featuresOf, textOf } from '../grammar/program.ts';
import { MODES, type Mode } from '../modes.ts';
import { shrink } from '../shrink.ts';
import { playOptionsOf, traceInTree, traceInXState, type Observation } from '../trace.ts';
import { World, type Watcher } from '../world.ts';
import { AppPage } from './app-page.ts';
import { PAGE_MODES, pageProgramFor, type PageMode } from './modes.ts';
import { LACKS_CRASH } from './page.ts';
import { RecordedPage } from './recorded-page.ts';
import type { Viewer } from './view.ts';
import { NAMESAKES, Witness } from './witness.ts';

interface Lie {
  readonly step: number;
  readonly fact: string;
  readonly expected: string;
  readonly actual: string;
}

export interface Verdict {
  /** The facts of the last step that was compared. */
  readonly facts: Facts;
  readonly steps: number;
  readonly lie?: Lie;
}

function lieIn(expected: Facts, actual: Facts, step: number): Lie | undefined {
  const fact = Object.keys({ ...expected, ...actual }).find(
    (name) => expected[name] !== actual[name],
  );
  return fact && { step, fact, expected: expected[fact] ?? ABSENT, actual: actual[fact] ?? ABSENT };
}

/** After an error has reached the top, only the tree goes on, so only the crash itself is compared. */
function lieInCrash(expected: Facts, actual: Facts, step: number): Lie | undefined {
  const fact = Object.keys(expected).findLast((name) => name.startsWith('crash of a ('));
  return fact && lieIn({ [fact]: expected[fact] }, { [fact]: actual[fact] }, step);
}

/** Runs the program under `createActor`, where a witness and the inspector see the same actors. */
async function tracesOfApp(text: string, mode: Mode, viewer: Viewer) {
  const witness = new Witness(viewer);
  await using app = await AppPage.open(viewer);
  const actual: Pick<Observation, 'watched'>[] = [];
  const watcher = {
    inspect: (seen) => (witness.inspect(seen), app.inspect(seen)),
    facts: async () => (
      actual.push({ watched: await app.facts() }),
      { ...witness.facts(), [NAMESAKES]: undefined }
    ),
  };
  return { expected: await traceInXState(text, playOptionsOf(mode), new World(watcher)), actual };
}

/** The traces end where the program behaves differently in the tree, which the page must then show. */
async function tracesOfTree(text: string, mode: Mode, viewer: Viewer, page: Watcher) {
  const expected = await traceInXState(text, playOptionsOf(mode), new World(new Witness(viewer)));
  if (!expected) return {};
  const actual = await traceInTree(text, mode, new World(page));
  const same = expected.slice(0, firstDifference(expected, actual, mode)?.step);
  const end = same.findIndex(({ watched }) => watched?.[NAMESAKES]);
  return { expected: end < 0 ? same : same.slice(0, end), actual };
}

/**
 * Whether XState's own inspection events show the same steps in the tree as under `createActor`. If they do not,
 * the page is right to differ. Senders are left out, because only the page has those of stored events.
 */
async function behavesAlike(text: string, mode: Mode, { step, fact }: Lie): Promise<boolean> {
  const inWorld = () => new World(new Witness({ isSelected: true }));
  const plain = (await traceInXState(text, playOptionsOf(mode), inWorld()))[step];
  const tree = (await traceInTree(text, mode, inWorld()))[step];
  if (plain.failure !== undefined) return plain.watched[fact] === tree.watched[fact];

  // A stored actor's rejected step is not among XState's events.
  const stepsIn = ({ watched }: Observation): string =>
    Object.entries(watched)
      .filter(([name, value]) => !name.startsWith('log') && !value.startsWith('crash ['))
      .map(([name, value]) => `${name.replace(/^step \d+/, '')} ${value}`)
      .toSorted((a, b) => a.split(')')[0].localeCompare(b.split(')')[0]))
      .join('\n');
  return stepsIn(plain) === stepsIn(tree);
}

/** Compares the text of a program, which declares `main` and `script`. */
export async function comparePage(
  text: string,
  name: PageMode,
  viewer: Viewer = { isSelected: true },
  page: Watcher = new RecordedPage(viewer),
): Promise<Verdict> {
  const { like, isApp } = PAGE_MODES[name];
  const { expected = [], actual } = await (isApp ? tracesOfApp : tracesOfTree)(
    text,
    MODES[like],
    viewer,
    page,
  );

  let verdict: Verdict = { facts: {}, steps: 0 };
  for (const [step, { watched, failure, hasOrphans }] of expected.entries()) {
    if (!watched || hasOrphans) break;
    const { [LACKS_CRASH]: lacksCrash, ...shown } = actual[step].watched;
    const lie =
      failure === undefined ? lieIn(watched, shown, step) : lieInCrash(watched, shown, step);
    if (failure !== undefined && lacksCrash) break;
    if (lie && !isApp && !(await behavesAlike(text, MODES[like], lie))) break;
    verdict = { facts: watched, steps: step + 1, lie };
    if (verdict.lie) break;
  }
  return verdict;
}

/** Returns the verdict on a seed, and the shrunk program if the page is wrong. */
export async function checkPage(
  seed: number,
  mode: PageMode,
  features: FeatureOptions = {},
  shrinks = true,
) {
  const viewer = { isSelected: seed % 2 === 1 };
  const program = pageProgramFor(seed, mode, viewer, features);
  const compare = () => comparePage(textOf(program), mode, viewer);
  const verdict = await compare();
  let { lie } = verdict;
  if (!lie) return { ...verdict, report: undefined };

  if (shrinks)
    await shrink(program, async () => {
      const smaller = await compare();
      lie = smaller.lie ?? lie;
      return smaller.lie !== undefined;
    });
  const report = [
    `Seed ${seed}, mode ${mode}, at step ${lie.step}, in "${lie.fact}"`,
    `  XState: ${lie.expected}`,
    `  page:   ${lie.actual}`,
    ...(shrinks
      ? [`  features: ${[...featuresOf(program)].sort().join(', ')}`, textOf(program)]
      : []),
  ];
  return { ...verdict, report: report.join('\n') };
}
