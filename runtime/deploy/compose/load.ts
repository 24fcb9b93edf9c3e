/**
 * Loads a compose file with its `.env`, `include`, `extends`, `env_file` and profiles
 * (https://github.com/compose-spec/compose-spec).
 */
import { existsSync, statSync } from 'node:fs';
import { basename, dirname, isAbsolute, join, relative, resolve } from 'node:path';
import type { YAMLError } from 'yaml';
import { z } from 'zod';
import { isRecord } from '../../../machines/kernel/json.ts';
import { pasteHintFor } from '../../../machines/kernel/pasted.ts';
import { readSavedText } from '../../system/saved-text.ts';
import { parseYaml } from '../../system/yaml-text.ts';
import { APPS_MAX } from '../../workload/fabric/limits.ts';
import { assertLimit } from '../apps-file.ts';
import { parseEnvFile } from '../env-file.ts';
import { composeError, isTrue, Keys, listOf, type Fields } from './keys.ts';
import { Hidden, interpolate, looksSecret, type Reference, type Scope } from './variables.ts';

/** For all files of a project together, and again for what `extends` and variables add to them. */
const BYTES_MAX = 1024 * 1024;
const DEPTH_MAX = 32;

/** Paths are relative to the folder of the first file. */
export interface Compose {
  readonly folder: string;
  /** The project's name, as Docker Compose determines it. */
  readonly name: string;
  /** Whether nothing specified a name, so that the folder's name is used. */
  readonly isNamedByFolder: boolean;
  readonly services: ReadonlyMap<string, Keys>;
  /** The top-level `configs` and `secrets` that are files, by `KIND.NAME`. */
  readonly files: ReadonlyMap<string, string>;
  readonly hidden: Hidden;
  /** Messages about the project as a whole. */
  readonly notes: ReadonlySet<string>;
}

interface Loading extends Omit<Compose, 'name' | 'isNamedByFolder'> {
  readonly services: Map<string, Keys>;
  readonly files: Map<string, string>;
  readonly notes: Set<string>;
  readonly count: (bytes: number, kind?: 'read' | 'added') => void;
}

/** The context of one file. `folder` is the base of its relative paths. */
interface FileContext {
  readonly file: string;
  readonly folder: string;
  readonly scope: Scope;
  /** If there is no `.env`, a variable that is not set is probably missing, not optional. */
  readonly hasEnvFile: boolean;
  readonly depth: number;
}

const text = z.string();
const includeSchema = z.union([
  text.transform((path) => ({ path: [path], project_directory: undefined, env_file: undefined })),
  z.strictObject({
    path: listOf(text),
    project_directory: text.optional(),
    env_file: listOf(text).optional(),
  }),
]);
const extendsSchema = z.union([
  text.transform((service) => ({ service, file: undefined })),
  z.strictObject({ service: text, file: text.optional() }),
]);
const envFileSchema = listOf(
  z.object({ path: text, required: text.optional(), format: text.optional() }),
);

/** Throws MESH_ERR_CLI_PROJECT_INVALID. `env` stands for the shell's variables. */
export function loadCompose(source: string, file: string, env: NodeJS.ProcessEnv): Compose {
  const bytes = { read: 0, added: 0 };
  const loading: Loading = {
    folder: dirname(file),
    services: new Map(),
    files: new Map(),
    hidden: new Hidden(),
    notes: new Set(),
    count: (more, kind = 'read') => assertLimit(file, (bytes[kind] += more), BYTES_MAX, 'bytes'),
  };
  const shell: Scope = (name) => (Object.hasOwn(env, name) ? env[name] : undefined);
  const outer = { file, folder: loading.folder, scope: shell, hasEnvFile: false, depth: 0 };
  const context = withEnvFiles(loading, outer, undefined);
  loading.count(Buffer.byteLength(source));
  const document = documentOf(loading, source, context);
  const own = new Keys(withValues(loading, { name: document['name'] }, context, []), file);
  const project = context.scope('COMPOSE_PROJECT_NAME') ?? own.peek('name', text);
  const projectName = project ?? basename(resolve(dirname(file)));
  // Compose offers the project's name as a variable, without the characters that it does not allow.
  const normalized = projectName.toLowerCase().replaceAll(/^[^a-z\d]+|[^\w-]/g, '');
  const scope: Scope = (name) =>
    name === 'COMPOSE_PROJECT_NAME' ? normalized : context.scope(name);
  addProject(loading, [document], { ...context, scope });
  const override = file.replace(/\.(ya?ml)$/, '.override.$1');
  if (override !== file && existsSync(override))
    loading.notes.add(
      `${override} is not merged. To include it: docker compose config > merged.yaml && mesh convert merged.yaml`,
    );
  const active = context.scope('COMPOSE_PROFILES')?.split(/[\s,]+/) ?? [];
  for (const [name, keys] of loading.services) {
    const profiles = keys.take('profiles', z.array(text)) ?? [];
    if (profiles.length === 0 || ['*', ...profiles].some((one) => active.includes(one))) continue;
    loading.services.delete(name);
    loading.notes.add(
      `The service ${name} is left out, because its profile is not active. To include it, set COMPOSE_PROFILES=${profiles[0]}.`,
    );
  }
  return {
    ...loading,
    name: projectName,
    isNamedByFolder: project === undefined,
  };
}

function read(loading: Loading, path: string, { file }: FileContext): string {
  const stat = statSync(path, { throwIfNoEntry: false });
  if (stat?.isFile() !== true) throw composeError(file, `${path} is not a file on this computer`);
  loading.count(stat.size + 1);
  return readSavedText(path);
}

/** Adds the variables of a file to `all`. Its values can refer to those of earlier files. */
function addVariables(
  loading: Loading,
  path: string,
  context: FileContext,
  all: Map<string, string>,
) {
  const { variables, notes } = parseEnvFile(read(loading, path, context), path, context.scope, all);
  for (const note of notes) loading.notes.add(note);
  for (const [name, value] of Object.entries(variables)) all.set(name, value);
}

/** Adds the variables of `paths`, or of `.env`. The outer scope takes precedence. */
function withEnvFiles(
  loading: Loading,
  context: FileContext,
  paths: readonly string[] | undefined,
): FileContext {
  const own = join(context.folder, '.env');
  const files = paths ?? (statSync(own, { throwIfNoEntry: false })?.isFile() ? [own] : []);
  const all = new Map<string, string>();
  for (const path of files) addVariables(loading, path, context, all);
  return {
    ...context,
    scope: (name) => context.scope(name) ?? all.get(name),
    hasEnvFile: context.hasEnvFile || files.length > 0,
  };
}

function documentOf(loading: Loading, source: string, { file }: FileContext): Fields {
  let document: unknown;
  try {
    // Keep values as written, so that 1.10 does not become 1.1.
    document = parseYaml(source, { schema: 'failsafe', customTags: ['null'], merge: true });
  } catch (error) {
    // Use only the first line of the message, because the rest quotes the file.
    const { message, linePos } = error as YAMLError;
    throw composeError(
      file,
      message.replace(/:?\n[^]*/, '') + pasteHintFor(source, linePos?.[0].line ?? 0),
    );
  }
  if (/: +!(?:reset|override)\b/.test(source))
    loading.notes.add(`The tags !reset and !override in ${file} are not applied.`);
  if (!isRecord(document) || !isRecord(document['services'] ?? (document['include'] && {})))
    throw composeError(file, 'services: must be a map of services');
  return document;
}

const at = (folder: string, path: string): string => (isAbsolute(path) ? path : join(folder, path));

function enter(context: FileContext, file: string, folder = dirname(file)): FileContext {
  if (context.depth < DEPTH_MAX) return { ...context, file, folder, depth: context.depth + 1 };
  throw composeError(file, `include or extends is circular, or nested more than ${DEPTH_MAX} deep`);
}

/** Adds the services of `documents`, which are merged, and of the projects that they include. */
function addProject(loading: Loading, documents: readonly Fields[], context: FileContext): void {
  const services = new Map<string, unknown>();
  for (const document of documents) {
    const { services: written, ...rest } = document;
    const others = Object.entries(rest).filter(([key]) => !/^(?:x-|version$|name$)/.test(key));
    const top = new Keys(
      withValues(loading, Object.fromEntries(others), context, []),
      context.file,
    );
    for (const one of top.take('include', z.array(includeSchema)) ?? []) {
      const paths = one.path.map((path) => at(context.folder, path));
      const folder = one.project_directory && at(context.folder, one.project_directory);
      const envFiles = one.env_file?.map((path) => at(context.folder, path));
      const inner = withEnvFiles(loading, enter(context, paths[0] ?? '', folder), envFiles);
      const parts = paths.map((file) =>
        documentOf(loading, read(loading, file, context), { ...inner, file }),
      );
      addProject(loading, parts, inner);
    }
    for (const kind of ['configs', 'secrets'])
      for (const name of top.namesIn(kind)) {
        const path = top.take([kind, name, 'file'], text);
        if (path) loading.files.set(`${kind}.${name}`, rebased(loading, context, path));
      }
    const unused = top.rest().filter((key) => !/^(?:volumes|networks)\.[^.]+\.name$/.test(key));
    if (unused.length > 0)
      loading.notes.add(`Not converted in ${context.file}: ${unused.join(', ')}.`);
    for (const name of Object.keys(written ?? {}))
      services.set(name, merge(services.get(name), serviceIn(loading, document, name, context)));
  }
  for (const [name, service] of services) {
    if (loading.services.has(name))
      throw composeError(context.file, `the service ${name} is also defined by an included file`);
    const keys = new Keys(withEnvironment(loading, service as Fields, context), context.file, name);
    loading.services.set(name, keys);
    assertLimit(context.file, loading.services.size, APPS_MAX, 'services');
  }
}

/** Interpolates all strings. Secrets stay hidden where they would reach the project file. */
function withValues(
  loading: Loading,
  value: Fields,
  context: FileContext,
  path: readonly string[],
): Fields {
  const visit = (one: unknown, keys: readonly string[]): unknown => {
    if (Array.isArray(one)) return one.map((item) => visit(item, keys));
    if (isRecord(one))
      return Object.fromEntries(Object.entries(one).map(([k, v]) => [k, visit(v, [...keys, k])]));
    if (typeof one !== 'string') return one;
    const hides = /^(?:environment|command|entrypoint|healthcheck)$/.test(keys[path.length] ?? '');
    try {
      if (one.includes('\0')) throw new SyntaxError('contains a NUL character');
      return interpolate(one, context.scope, (found) =>
        resolveReference(loading, found, context, hides),
      );
    } catch (error) {
      if (!(error instanceof SyntaxError)) throw error;
      throw composeError(context.file, `${keys.join('.')}: ${error.message}`);
    }
  };
  return visit(value, path) as Fields;
}

function resolveReference(
  loading: Loading,
  reference: Reference,
  context: FileContext,
  hides: boolean,
): string {
  const { name, value, isRequired } = reference;
  loading.count(value?.length ?? 0, 'added');
  if (value !== undefined)
    return hides && looksSecret(name, value) ? loading.hidden.hide(reference) : value;
  if (hides && (isRequired || !context.hasEnvFile)) return loading.hidden.hide(reference);
  if (isRequired) throw new SyntaxError(`requires ${name}; set it in .env`);
  loading.notes.add(`The variable ${name} is not set, so it is empty. Set it in .env.`);
  return '';
}

/** Makes a path relative to the first file. URLs and paths of the host stay as they are. */
function rebased(loading: Loading, { folder }: FileContext, path: string): string {
  if (/^[/~]|:\/\/|^git@/.test(path)) return path;
  const inner = relative(loading.folder, resolve(folder, path));
  return inner === '' ? '.' : /^\.\.(?:\/|$)/.test(inner) ? inner : `./${inner}`;
}

/** Returns a service in its long form, merged with the one that it extends. */
function serviceIn(loading: Loading, document: Fields, name: string, context: FileContext): Fields {
  const services = document['services'] as Fields;
  const written = Object.hasOwn(services, name) ? services[name] : undefined;
  if (!isRecord(written)) throw composeError(context.file, `services.${name}: must be a service`);
  loading.count(JSON.stringify(written).length / 4, 'added');
  const { extends: base, ...own } = withValues(loading, written, context, ['services', name]);
  const service = longForm(own, context, (path) => rebased(loading, context, path));
  const from = new Keys({ extends: base }, context.file, name).take('extends', extendsSchema);
  const defaults = service['build'] ? { build: { context: rebased(loading, context, '.') } } : {};
  if (from === undefined) return merge(defaults, service) as Fields;
  const inner = from.file
    ? enter(context, at(context.folder, from.file))
    : enter(context, context.file, context.folder);
  const other = from.file
    ? documentOf(loading, read(loading, inner.file, context), inner)
    : document;
  return merge(defaults, merge(serviceIn(loading, other, from.service, inner), service)) as Fields;
}

/** Converts a list of `NAME=VALUE` or of names to a map. */
const mapOf = (list: unknown, absent: (name: string) => unknown): unknown =>
  Array.isArray(list) && list.every((one) => typeof one === 'string')
    ? Object.fromEntries(
        list.map((line) => {
          const [name = '', ...rest] = line.split('=');
          return [name, rest.length > 0 ? rest.join('=') : absent(name)];
        }),
      )
    : list;

function longForm(service: Fields, context: FileContext, rebase: (path: string) => string): Fields {
  const { build, volumes, env_file: files, environment, labels, depends_on, networks } = service;
  const withPath = (one: unknown, key: string, isPath?: (path: string) => boolean): unknown =>
    isRecord(one) && typeof one[key] === 'string' && (isPath?.(one[key]) ?? true)
      ? { ...one, [key]: rebase(one[key]) }
      : one;
  const mount = (one: unknown): unknown => {
    if (typeof one !== 'string') return one;
    const [source = '', target, mode = ''] = one.split(':');
    if (target === undefined) return { target: source };
    return { source, target, read_only: String(mode.split(',').includes('ro')) };
  };
  const variables = mapOf(environment, () => null);
  const long = {
    build: withPath(typeof build === 'string' ? { context: build } : build, 'context'),
    volumes: Array.isArray(volumes)
      ? volumes.map(mount).map((one) => {
          const isBind = isRecord(one) && one['type'] === 'bind';
          return withPath(one, 'source', (path) => isBind || path.startsWith('.'));
        })
      : volumes,
    env_file:
      files &&
      [files].flat().map((one) => withPath(typeof one === 'string' ? { path: one } : one, 'path')),
    // A variable without a value gets it from the shell or `.env`.
    environment: isRecord(variables)
      ? Object.fromEntries(
          Object.entries(variables).map(([name, value]) => [
            name,
            value ?? context.scope(name) ?? null,
          ]),
        )
      : variables,
    labels: mapOf(labels, () => ''),
    depends_on: mapOf(depends_on, () => ({})),
    networks: mapOf(networks, () => null),
  };
  return { ...service, ...Object.fromEntries(Object.entries(long).filter(([, one]) => one)) };
}

/** Maps are merged and lists are joined, except commands. A later mount replaces an earlier one. */
function merge(base: unknown, own: unknown, key = ''): unknown {
  if (isRecord(base) && isRecord(own)) {
    const both = Object.entries(own).map(([name, one]) => [name, merge(base[name], one, name)]);
    return { ...base, ...Object.fromEntries(both) };
  }
  if (!Array.isArray(base) || !Array.isArray(own) || /^(?:command|entrypoint|test)$/.test(key))
    return own;
  const idOf = (one: unknown): string =>
    JSON.stringify(key === 'volumes' && isRecord(one) ? one['target'] : one);
  return [...new Map([...base, ...own].map((one) => [idOf(one), one])).values()];
}

/** Replaces `env_file` with its variables. Those of `environment` take precedence. */
function withEnvironment(loading: Loading, service: Fields, context: FileContext): Fields {
  const { env_file, environment, ...rest } = service;
  const files = new Keys({ env_file }, context.file).take('env_file', envFileSchema) ?? [];
  const variables = new Map<string, string>();
  for (const { path, required = 'true', format } of files) {
    const file = at(loading.folder, path);
    if (!existsSync(file)) {
      if (isTrue(required))
        loading.notes.add(`The env_file ${file} does not exist. Create it, and convert again.`);
    } else if (format === 'raw') {
      const lines = read(loading, file, context).matchAll(/^([^#=\s]+)=(.*)/gm);
      for (const [, name = '', value = ''] of lines) variables.set(name, value);
    } else addVariables(loading, file, context, variables);
  }
  const all = merge(Object.fromEntries(variables), environment ?? {});
  if (!isRecord(all) || !context.hasEnvFile) return { ...rest, environment: all };
  const unset = Object.keys(all).filter((name) => all[name] === null);
  if (unset.length > 0) loading.notes.add(`Not set in .env, so left out: ${unset.join(', ')}.`);
  const set = Object.entries(all).filter(([, value]) => value !== null);
  return { ...rest, environment: Object.fromEntries(set) };
}
