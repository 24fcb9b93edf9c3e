/** The random choices behind one program. Each seed enables only some features, so that a frequent difference does not hide the rare ones. */
import { seeded } from '../../../support/seeded.ts';
import { use, type Optional, type Source } from './source.ts';

export interface FeatureOptions {
  /** Features that every seed has. */
  readonly with?: readonly string[];
  /** Features that no seed has. */
  readonly without?: readonly string[];
}

/** Most other features need one of these. */
const COMMON = new Set([
  'exit',
  'invoke',
  'machine',
  'nested',
  'after',
  'spawn',
  'sendTo',
  'sendParent',
]);
const COMMON_SHARE = 0.85;

/** These end most runs early, so they get a fifth of the usual share. */
const RARE = new Set([
  'callbackThrows',
  'errorClass',
  'function',
  'getter',
  'instance',
  'invalidDate',
  'oddNumber',
  'sendToMissing',
  'sessionId',
  'spawnInline',
  'throwInAction',
  'throwInAssign',
  'throwInGuard',
  'undefinedInArray',
]);

/** Only the modes that ask for these get them. */
const ON_REQUEST = new Set(['crash', 'kill']);

export class Dice {
  /** Every feature that the grammar has asked about, and whether this program may use it. */
  readonly switches = new Map<string, boolean>();
  readonly #random: () => number;
  readonly #options: FeatureOptions;
  readonly #usualShare: number;
  #numbers = 0;

  constructor(seed: number, options: FeatureOptions) {
    this.#random = seeded(seed);
    this.#options = options;
    this.#usualShare = this.pick([0.15, 0.3, 0.5]);
  }

  chance(share: number): boolean {
    return this.#random() < share;
  }

  pick<Item>(items: readonly Item[]): Item {
    return items[Math.floor(this.#random() * items.length)];
  }

  some<Item>(min: number, max: number, make: (at: number) => Item): Item[] {
    const length = min + Math.floor(this.#random() * (max - min + 1));
    return Array.from({ length }, (_, at) => make(at));
  }

  /** Returns a number that is unique in the program. */
  unique(): number {
    return ++this.#numbers;
  }

  has(feature: string): boolean {
    if (!this.switches.has(feature)) {
      const isOn = this.chance(this.#shareOf(feature)) || this.#options.with?.includes(feature);
      this.switches.set(feature, Boolean(isOn) && !this.#options.without?.includes(feature));
    }
    return this.switches.get(feature) === true;
  }

  maybe(feature: string, share: number, make: () => Optional): Source | undefined {
    const node = this.has(feature) && this.chance(share) && make();
    return node ? use(feature, node) : undefined;
  }

  /** Picks one of the enabled features. A maker returns false if its feature does not fit here. */
  oneOf<Scope>(
    makers: Readonly<Record<string, (scope: Scope) => Optional>>,
    scope?: Scope,
  ): Source | undefined {
    const features = Object.keys(makers).filter((feature) => this.has(feature));
    while (features.length > 0) {
      const feature = this.pick(features);
      const node = makers[feature](scope as Scope);
      if (node) return use(feature, node);
      features.splice(features.indexOf(feature), 1);
    }
    return undefined;
  }

  #shareOf(feature: string): number {
    if (ON_REQUEST.has(feature)) return 0;
    if (COMMON.has(feature)) return COMMON_SHARE;
    return RARE.has(feature) ? this.#usualShare / 5 : this.#usualShare;
  }
}
