/** Converts the middlewares of a Traefik router to a gate, and names those that it cannot convert. */
import { gateFields, type GateSettings } from '../../../machines/workload/gate.schema.ts';

export type Labels = ReadonlyMap<string, string>;

/** The settings that let every visitor in, or that only word the prompt for a password. */
const HARMLESS =
  /^(?:(?:redirectscheme|compress|stripprefix|headers|retry|buffering|ratelimit)(?:\.|$)|basicauth\.(?:realm|removeheader)$)/;
const RESTRICTIONS = new Map<string, keyof GateSettings>([
  ['basicauth.users', 'basicAuth'],
  ['ipallowlist.sourcerange', 'allowFrom'],
  ['ipwhitelist.sourcerange', 'allowFrom'],
]);
const MIDDLEWARES_MAX = 64;

export interface Middlewares {
  readonly gate: GateSettings;
  /** The middlewares that may restrict access in a way that `gate` does not. */
  readonly guards: readonly string[];
  /** The labels that are part of `gate`. */
  readonly converted: readonly string[];
  /** The harmless labels, with their values. */
  readonly others: readonly (readonly [string, string])[];
}

const entriesIn = (list: string): string[] =>
  list.split(',').flatMap((entry) => entry.trim() || []);

/** `all` holds the labels of all services, because any of them can define a middleware. */
export function readMiddlewares(list: string, all: Labels): Middlewares {
  const gate: Partial<Record<keyof GateSettings, string[]>> = {};
  const guards = new Set<string>();
  const converted: string[] = [];
  const others: [string, string][] = [];

  // A chain adds to this set while it is being read.
  const names = new Set(entriesIn(list));
  for (const name of names) {
    const prefix = `traefik.http.middlewares.${name.replace(/@docker$/, '')}.`.toLowerCase();
    const labels =
      names.size > MIDDLEWARES_MAX
        ? []
        : [...all].filter(([label]) => label.toLowerCase().startsWith(prefix));
    if (labels.length === 0) guards.add(name);

    for (const [label, value] of labels) {
      const setting = label.slice(prefix.length).toLowerCase();
      const field = RESTRICTIONS.get(setting);
      const entries = entriesIn(value);
      // Password hashes from an env file must not reach the project file.
      const isHidden = value.includes('\0');
      if (setting === 'chain.middlewares' && entries.length > 0) {
        for (const entry of entries) names.add(entry);
        converted.push(label);
      } else if (
        field &&
        !gate[field] &&
        !isHidden &&
        gateFields[field].safeParse(entries).success
      ) {
        gate[field] = entries;
        converted.push(label);
      } else if (HARMLESS.test(setting)) others.push([label, value]);
      else guards.add(name);
    }
  }

  const named = [...guards].map((name) => `the Traefik middleware ${name}`);
  return { gate, guards: named, converted, others };
}
