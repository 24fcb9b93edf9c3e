/** Generates the commands and outages of one group. At the start, ann, bob and cy are its members. */
import { seededRandom } from '../../support/supervised.ts';

export const NAMES = ['ann', 'bob', 'cy', 'di', 'ed'];
export const FOUNDERS = NAMES.slice(0, 3);

export type Step = readonly [verb: string, peer?: string, other?: string];
export type Release = 'previous' | 'current';

const ADDITIONS = {
  invite: 5,
  join: 3,
  rotate: 2,
  say: 3,
  off: 3,
  on: 2,
  moment: 2,
  settle: 3,
  meet: 1,
};
const REMOVALS = { ...ADDITIONS, exclude: 4, leave: 1 };

/** The weights of the verbs. In `online`, each command arrives everywhere before the next one. */
const KINDS = {
  online: { invite: 5, rotate: 2, say: 2, exclude: 3, leave: 1, rekey: 1 },
  additions: ADDITIONS,
  removals: REMOVALS,
  everything: { ...REMOVALS, rekey: 2, backup: 1, restore: 2, lose: 1, crash: 1 },
};
const STEPS = 24;

/** Rarer steps, which `README.md` explains. */
const INCIDENTS = {
  commands: [
    'reinvite',
    'ban',
    'bounce',
    'dismiss',
    'reply',
    'unfriend',
    'mute',
    'rejoin',
    'whisper',
    'rename',
    'decline',
    'burst',
    'exodus',
    'side',
  ],
  mail: ['block', 'week', 'wipe', 'replay', 'refuse', 'misdeliver'],
};
const INCIDENTS_PER_HISTORY = 4;

/** Only seeds from `SITUATIONS_FROM` get these steps, so that lower seeds keep their histories. */
const SITUATIONS = [
  'skew',
  'tunnel',
  'flaky',
  'double',
  'torn',
  'holiday',
  'strangers',
  'device',
  'namesake',
  'recreate',
];
const SITUATIONS_FROM = 1_000_000;
const SITUATIONS_PER_HISTORY = 2;

const kindOf = (seed: number) => Object.keys(KINDS)[seed % 4];

export function historyOf(seed: number, isMixed: boolean) {
  const random = seededRandom(seed * 7919 + 13);
  const pick = <Item>(items: readonly Item[]) =>
    items[Math.floor(random.fraction() * items.length)];
  const isOnline = kindOf(seed) === 'online';
  const weights = { ...KINDS[kindOf(seed)], ...(isMixed && { upgrade: 2 }) };
  const verbs = Object.entries(weights).flatMap(([verb, count]) => Array(count).fill(verb));

  const invited = [...FOUNDERS];
  const steps = Array.from({ length: isOnline ? STEPS / 3 : STEPS }, (): Step[] => {
    const verb = pick(verbs);
    if (['moment', 'settle', 'meet'].includes(verb)) return [[verb]];
    const name = pick(verb === 'join' ? NAMES : invited);
    const other = pick((verb === 'invite' ? NAMES : invited).filter((one) => one !== name));
    if (verb === 'invite' && !invited.includes(other)) invited.push(other);

    const step: Step = ['invite', 'exclude'].includes(verb) ? [verb, name, other] : [verb, name];
    return isOnline ? [step, ['gather']] : [step];
  }).flat();

  const incidents = [
    ...INCIDENTS.commands,
    ...(kindOf(seed) === 'everything' ? INCIDENTS.mail : []),
  ];
  const situations = seed >= SITUATIONS_FROM ? SITUATIONS_PER_HISTORY : 0;
  const tables = [
    ...Array.from({ length: INCIDENTS_PER_HISTORY }, () => incidents),
    ...Array.from({ length: situations }, () => SITUATIONS),
  ];
  for (const table of tables) {
    const [verb, name] = [pick(table), pick(invited)];
    const step: Step = [verb, name, pick(NAMES.filter((one) => one !== name))];
    if (isOnline)
      steps.splice(2 * pick([...steps.keys()].slice(0, steps.length / 2)), 0, step, ['gather']);
    else steps.splice(pick([...steps.keys()]), 0, step);
  }

  const choices: Release[] = isMixed ? ['previous', 'previous', 'current'] : ['current'];
  return { steps, releases: Object.fromEntries(NAMES.map((name) => [name, pick(choices)])) };
}

export const printed = (steps: readonly Step[]) => steps.map((step) => step.join(' ')).join('; ');
