/** The releases of one machine and what happens to its actors, in a form that can be pasted into a spec. */

/** Releases are deployed at the start of a round, timers are due after that, and events come at its end. */
export const ROUND_MS = 60_000;
export const DEPLOYED_BY_MS = 4500;
export const TIMERS_FROM_MS = 5100;
export const EVENTS_FROM_MS = ROUND_MS - 200;

export const ROUNDS = 7;
/** The rounds that the first release runs. */
export const ROUNDS_BEFORE = 4;

export interface Release {
  /** The body of a function that returns a `LoadedRelease`. It can use the names in `library.ts`. */
  readonly text: string;
  /** Its `migrate` has a bug that the next release fixes, so what the check says of it excuses nothing. */
  readonly isFaulty?: boolean;
}

export interface Program {
  /** For `fix`, the second release has a bug, and the first is then deployed again. */
  readonly rule: 'upgrade' | 'fix' | 'hang';
  readonly releases: readonly Release[];
  /**
   * For each actor and round, actions such as `approve:3 resolve:1`. An action is an event with its
   * number `n`, except that `resolve` and `reject` answer the actor's first running call.
   */
  readonly script: readonly (readonly string[])[];
  /** Events wake the actors after a release. Otherwise, only their own work does. */
  readonly wakes?: boolean;
  readonly rollsBack?: boolean;
  /** The uids of the states whose named delay gets another value. */
  readonly keepsDueTimes?: readonly number[];
  /** The uids of the states out of which `migrate` moves some actors. */
  readonly skips?: readonly number[];
}

export interface Violation {
  readonly rule: 'UPGRADE' | 'ROLLBACK' | 'PROGRESS' | 'ERROR';
  /** The same for all actors and seeds that fail in the same way. */
  readonly symptom: string;
  readonly detail: string;
}

/** The result of one program in one mode. */
export class Verdict {
  readonly violations: Violation[] = [];
  /** The situations that have occurred. */
  readonly reached = new Set<string>();
  /** No actor can tell that it has lived through the release. */
  isHarmless = false;
  /** Why a harmless release was refused. */
  falseAlarm: string | undefined;

  add(rule: Violation['rule'], symptom: string, key: string, detail: string): void {
    this.violations.push({ rule, symptom, detail: `${key}: ${detail}` });
  }
}

/** Writes a program as a JavaScript expression. */
export function programText({ releases, script, ...settings }: Program): string {
  return [
    `{ ...${JSON.stringify(settings)},`,
    `script: ${JSON.stringify(script)},`,
    'releases: [',
    ...releases.map(
      ({ text, isFaulty }) => `{ ${isFaulty ? 'isFaulty: true, ' : ''}text: \`\n${text}\` },`,
    ),
    '] }',
  ].join('\n');
}
