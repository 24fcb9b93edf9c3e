/** `changes.json` lists what differs on purpose from the previous release's manual. README.md explains its entries. */
import changes from './changes.json' with { type: 'json' };

export interface Change {
  /** A quotation from the upgrade steps in CHANGELOG.md. */
  readonly step: string;
  /** Each is `FILE SUBJECT`, as a failing spec prints it before the details. In the subject, `*` matches any text. */
  readonly differs: readonly string[];
}

export const CHANGES: readonly Change[] = changes;

export const ADVICE =
  'Keep what the manual showed, or add an upgrade step to CHANGELOG.md and an entry to specs/compat/changes.json';

/** A subject includes its fields. */
function covers(pattern: string, difference: string): boolean {
  const source = pattern.split('*').map(RegExp.escape).join('.*');
  return new RegExp(`^${source}[.:]`).test(difference);
}

/**
 * Takes all differences from a file of `documented/`, each as `SUBJECT: DETAILS`. Returns those that no change announces,
 * and the announcements for this file that match none of them.
 */
export function unannounced(file: string, found: readonly string[], table = CHANGES): string[] {
  const differences = found.map((difference) => `${file} ${difference}`);
  const patterns = table.flatMap(({ differs }) => differs);
  const own = patterns.filter((pattern) => pattern.startsWith(`${file} `));

  const unlisted = differences.filter((one) => !own.some((pattern) => covers(pattern, one)));
  const stale = own.filter((pattern) => !differences.some((one) => covers(pattern, one)));
  return [...unlisted, ...stale.map((pattern) => `${pattern}: is listed, but does not differ`)];
}
