/** Reads the keys of a compose file and remembers them, so that all others can be reported. */
import { z } from 'zod';
import { isRecord } from '../../../machines/kernel/json.ts';
import { projectError } from '../apps-file.ts';

export type Fields = Readonly<Record<string, unknown>>;

/** One item, or a list of them. */
export const listOf = <Item extends z.ZodType>(item: Item) =>
  z.preprocess((value) => [value].flat(), z.array(item));

/** Compose also reads the booleans of YAML 1.1. */
export const isTrue = (text = ''): boolean => /^(?:true|y|yes|on)$/i.test(text);

export const composeError = (file: string, ...problems: string[]): Error =>
  projectError(`Reading ${file} as a compose file`, problems);

/** A dotted path, or its parts if they may contain dots. */
type Path = string | readonly string[];
const partsOf = (path: Path): readonly string[] =>
  typeof path === 'string' ? path.split('.') : path;

/** Settings that only repeat what Compose does without them. */
const DEFAULTS =
  /^(?:(?:privileged|read_only|external|internal)=(?:false|no|off)|driver=local|network_mode=bridge)$/i;
const isDefault = (path: readonly string[], value: unknown): boolean =>
  typeof value === 'string' && DEFAULTS.test(`${path.at(-1)}=${value}`);

export class Keys {
  readonly #fields: Fields;
  readonly #file: string;
  readonly #prefix: readonly string[];
  readonly #taken = new Set<string>();

  constructor(fields: Fields, file: string, service?: string) {
    this.#fields = fields;
    this.#file = file;
    this.#prefix = service === undefined ? [] : ['services', service];
  }

  #valueAt(path: Path): unknown {
    return partsOf(path).reduce<unknown>(
      (one, key) => (one && Object.hasOwn(one, key) ? (one as Fields)[key] : undefined),
      this.#fields,
    );
  }

  /** Returns a value without marking it as converted. Throws MESH_ERR_CLI_PROJECT_INVALID. */
  peek<Schema extends z.ZodType>(path: Path, schema: Schema): z.output<Schema> | undefined {
    const value = this.#valueAt(path) ?? undefined;
    if (value === undefined) return undefined;
    const { data, error } = schema.safeParse(value);
    if (error === undefined) return data;
    const fullPath = [...this.#prefix, ...partsOf(path)];
    const problems = error.issues.map(
      (one) => `${[...fullPath, ...one.path].join('.')}: ${one.message}`,
    );
    throw composeError(this.#file, ...problems);
  }

  /** Like `peek`, but marks the value and everything in it as converted. */
  take<Schema extends z.ZodType>(path: Path, schema: Schema): z.output<Schema> | undefined {
    this.#taken.add(partsOf(path).join('\0'));
    return this.peek(path, schema);
  }

  /** Marks a text value as converted only if `convert` returns a result. */
  convert<Result>(path: Path, convert: (text: string) => Result | undefined): Result | undefined {
    const text = this.peek(path, z.string());
    const result = text === undefined ? undefined : convert(text);
    if (result !== undefined) this.take(path, z.string());
    return result;
  }

  /** The keys of a map, or the indexes of a list. */
  namesIn(path: Path): string[] {
    return Object.keys(this.peek(path, z.union([z.array(z.unknown()), z.looseObject({})])) ?? {});
  }

  /** The paths of all values that were not converted. Values are never included. */
  rest(value: unknown = this.#fields, path: readonly string[] = []): string[] {
    if (value === null || isDefault(path, value) || this.#taken.has(path.join('\0'))) return [];
    const isNested = isRecord(value) || (Array.isArray(value) && value.some(isRecord));
    if (!isNested) return Array.isArray(value) && value.length === 0 ? [] : [path.join('.')];
    return Object.entries(value as Fields).flatMap(([key, one]) =>
      key.startsWith('x-') || one === undefined ? [] : this.rest(one, [...path, key]),
    );
  }
}
