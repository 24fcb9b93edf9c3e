/**
 * Loads a compose file with its override file, `.env`, `include`, `extends`, `env_file` and profiles
 * (https://github.com/compose-spec/compose-spec).
 */
import { existsSync, statSync } from 'node:fs';
import { basename, dirname, isAbsolute, join, posix, relative, resolve } from 'node:path';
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
import { clearedBy, layerOf, merge, MERGE_TAGS, type Layer } from './merge.ts';
import { reportRest, type Report } from './unconverted.ts';
import { Hidden, interpolate, looksSecret, type Reference, type Scope } from './variables.ts';

/** For all files of a project together, and again for what `extends` and variables add to them. */
const BYTES_MAX = 1024 * 1024;
const DEPTH_MAX = 32;

const DEFAULT_FILE = /^(?:docker-)?compose\.ya?ml$/;
/** Compose merges the first of these that exists. */
const OVERRIDE_FILES = ['compose', 'docker-compose'].flatMap((name) => [
  `${name}.override.yml`,
  `${name}.override.yaml`,
]);

/** Paths are relative to the folder of the first file. */
export interface Compose extends Report {
  readonly folder: string;
  /** The project's name, as Docker Compose determines it. */
  readonly name: string;
  /** Whether nothing specified a name, so that the folder's name is used. */
  readonly isNamedByFolder: boolean;
  readonly services: ReadonlyMap<string, Keys>;
  /** The top-level `configs` and `secrets` that are files, by `KIND.NAME`. */
  readonly files: ReadonlyMap<string, string>;
  /** The top-level `secrets` that come from a variable, by name. */
  readonly secretValues: ReadonlyMap<string, string | undefined>;
  /** The absolute paths of the env files that were read. */
  readonly envFiles: ReadonlySet<string>;
  readonly hidden: Hidden;
}

interface Loading extends Omit<Compose, 'name' | 'isNamedByFolder'> {
  readonly services: Map<string, Keys>;
  readonly files: Map<string, string>;
  readonly secretValues: Map<string, string | undefined>;
  readonly envFiles: Set<string>;
  /** The variables whose values the project file shows anyway, such as an image's tag. */
  readonly shown: Set<string>;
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
    secretValues: new Map(),
    envFiles: new Set(),
    shown: new Set(['COMPOSE_PROJECT_NAME']),
    notes: [],
    unconverted: [],
    count: (more, kind = 'read') => assertLimit(file, (bytes[kind] += more), BYTES_MAX, 'bytes'),
  };
  const shell: Scope = (name) => (Object.hasOwn(env, name) ? env[name] : undefined);
  const outer = { file, folder: loading.folder, scope: shell, hasEnvFile: false, depth: 0 };
  const context = withEnvFiles(loading, outer, undefined);
  loading.count(Buffer.byteLength(source));
  const documents = [
    documentOf(source, file),
    ...overridesOf(loading, context).map((path) =>
      documentOf(read(loading, path, context), path, true),
    ),
  ];
  const written = documents.findLast(({ fields }) => fields['name'])?.fields['name'];
  const own = new Keys(withValues(loading, { name: written }, context, []), file);
  const project = context.scope('COMPOSE_PROJECT_NAME') ?? own.peek('name', text);
  const projectName = project ?? basename(resolve(dirname(file)));
  // Compose offers the project's name as a variable, without the characters that it does not allow.
  const normalized = projectName.toLowerCase().replaceAll(/^[^a-z\d]+|[^\w-]/g, '');
  const scope: Scope = (name) =>
    name === 'COMPOSE_PROJECT_NAME' ? normalized : context.scope(name);
  addProject(loading, documents, { ...context, scope });
  const active = context.scope('COMPOSE_PROFILES')?.split(/[\s,]+/) ?? [];
  for (const [name, keys] of loading.services) {
    const profiles = keys.take('profiles', z.array(text)) ?? [];
    if (profiles.length === 0 || ['*', ...profiles].some((one) => active.includes(one))) continue;
    loading.services.delete(name);
    loading.notes.push(
      `The service ${name} is left out, because its profile is not active. To include it, set COMPOSE_PROFILES=${profiles[0]}.`,
    );
  }
  return {
    ...loading,
    name: projectName,
    isNamedByFolder: project === undefined,
  };
}

/** The files that `docker compose` merges into the first one. It merges none into a file that it gets with `-f`. */
function overridesOf(loading: Loading, { file, folder, scope }: FileContext): string[] {
  const listed = scope('COMPOSE_FILE') || undefined;
  const [first, ...others] = listed?.split(scope('COMPOSE_PATH_SEPARATOR') || ':') ?? [];
  if (first !== undefined && resolve(folder, first) === resolve(file))
    return others.map((path) => at(folder, path));
  if (!DEFAULT_FILE.test(basename(file))) return [];
  if (first === undefined)
    return OVERRIDE_FILES.map((name) => join(folder, name))
      .filter(existsSync)
      .slice(0, 1);
  loading.unconverted.push(`COMPOSE_FILE makes Compose start with ${first}, so convert that file.`);
  return [];
}

function read(loading: Loading, path: string, { file }: FileContext): string {
  const stat = statSync(path, { throwIfNoEntry: false });
  if (stat?.isFile() !== true) throw composeError(file, `${path} is not a file on this computer`);
  loading.count(stat.size + 1);
  const content = readSavedText(path);
  if (content.includes('\0')) throw composeError(file, `${path} contains a NUL character`);
  return content;
}

/** Adds the variables of a file to `all`. Its values can refer to those of earlier files. */
function addVariables(
  loading: Loading,
  path: string,
  context: FileContext,
  all: Map<string, string>,
) {
  const { variables, notes } = parseEnvFile(read(loading, path, context), path, context.scope, all);
  loading.envFiles.add(resolve(path));
  for (const note of notes) loading.notes.push(note);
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

function documentOf(source: string, file: string, isOverride = false): Layer {
  let document: unknown;
  try {
    // Keep values as written, so that 1.10 does not become 1.1.
    document = parseYaml(
      source,
      { schema: 'failsafe', customTags: ['null'], merge: true },
      MERGE_TAGS,
    );
  } catch (error) {
    // Use only the first line of the message, because the rest quotes the file.
    const { message, linePos } = error as YAMLError;
    throw composeError(
      file,
      message.replace(/:?\n[^]*/, '') + pasteHintFor(source, linePos?.[0].line ?? 0),
    );
  }
  if (isOverride) document ??= {};
  const layer = isRecord(document) ? layerOf(document) : undefined;
  const { services, include } = layer?.fields ?? {};
  if (layer === undefined || !isRecord(services ?? ((include || isOverride) && {})))
    throw composeError(file, 'services: must be a map of services');
  return layer;
}

const at = (folder: string, path: string): string => (isAbsolute(path) ? path : join(folder, path));

function enter(context: FileContext, file: string, folder = dirname(file)): FileContext {
  if (context.depth < DEPTH_MAX) return { ...context, file, folder, depth: context.depth + 1 };
  throw composeError(file, `include or extends is circular, or nested more than ${DEPTH_MAX} deep`);
}

/** Adds the services of `documents`, which are merged, and of the projects that they include. */
function addProject(loading: Loading, documents: readonly Layer[], context: FileContext): void {
  let merged: Fields = {};
  for (const document of documents) {
    const { services: written, ...rest } = document.fields;
    const others = Object.entries(rest).filter(([key]) => !/^(?:x-|version$|name$)/.test(key));
    const services = Object.keys(written ?? {}).map((name) => [
      name,
      serviceIn(loading, document, name, context),
    ]);
    merged = merge(clearedBy(document, merged), {
      ...withValues(loading, Object.fromEntries(others), context, []),
      services: Object.fromEntries(services),
    }) as Fields;
  }

  const { services, ...others } = merged;
  const top = new Keys(others, context.file);
  for (const one of top.take('include', z.array(includeSchema)) ?? []) {
    const paths = one.path.map((path) => at(context.folder, path));
    const folder = one.project_directory && at(context.folder, one.project_directory);
    const envFiles = one.env_file?.map((path) => at(context.folder, path));
    const inner = withEnvFiles(loading, enter(context, paths[0] ?? '', folder), envFiles);
    const parts = paths.map((file, nth) => documentOf(read(loading, file, context), file, nth > 0));
    addProject(loading, parts, inner);
  }
  addDefinitions(loading, top, context);
  reportRest(top, 'project', loading);

  for (const [name, service] of Object.entries(services as Record<string, Fields>)) {
    if (loading.services.has(name)) {
      if (Object.hasOwn(documents[0]?.fields['services'] ?? {}, name))
        throw composeError(context.file, `the service ${name} is also defined by an included file`);
      loading.unconverted.push(`The override of the included service ${name} is not applied.`);
      continue;
    }
    const whole = withEnvironment(loading, withBuildContext(loading, service, context), context);
    loading.services.set(name, new Keys(whole, context.file, name));
    assertLimit(context.file, loading.services.size, APPS_MAX, 'services');
  }
}

/** Reads the top-level keys that services refer to. */
function addDefinitions(loading: Loading, top: Keys, context: FileContext): void {
  for (const kind of ['volumes', 'networks'])
    for (const name of top.namesIn(kind)) top.take([kind, name, 'name'], text);
  for (const kind of ['configs', 'secrets'])
    for (const name of top.namesIn(kind)) {
      const path = top.take([kind, name, 'file'], text);
      if (path) loading.files.set(`${kind}.${name}`, rebased(loading, context, path));
      const variable = kind === 'secrets' && top.take([kind, name, 'environment'], text);
      if (variable) loading.secretValues.set(name, context.scope(variable));
    }
}

/** The places where a value can be a secret. An image, a port, a path or a limit is written as it is. */
const MAY_BE_SECRET = /^(?:environment|command|entrypoint|healthcheck\.test|labels)(?:\.|$)/;

/** Interpolates all strings. Values that may be secrets stay hidden. */
function withValues(
  loading: Loading,
  value: Fields,
  context: FileContext,
  path: readonly string[],
): Fields {
  const visit = (one: unknown, keys: readonly string[]): unknown => {
    if (Array.isArray(one)) return one.map((item) => visit(item, keys));
    if (typeof one !== 'string' && !isRecord(one)) return one;
    try {
      if ((typeof one === 'string' ? one : Object.keys(one).join()).includes('\0'))
        throw new SyntaxError('contains a NUL character');
      if (typeof one !== 'string')
        return Object.fromEntries(Object.entries(one).map(([k, v]) => [k, visit(v, [...keys, k])]));
      const place = keys.slice(path.length).join('.');
      return interpolate(one, context.scope, (found) =>
        resolveReference(loading, found, context, place),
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
  place: string,
): string {
  const { name, value, isRequired, isExternal } = reference;
  loading.count(value?.length ?? 0, 'added');
  const hides = MAY_BE_SECRET.test(place);
  if (value !== undefined) {
    const isSecret = isExternal ? !loading.shown.has(name) : looksSecret(name, value);
    return hides && isSecret && value !== '' ? loading.hidden.hide(reference) : value;
  }
  // A secret can be set later, but a label cannot.
  if (hides && !place.startsWith('labels') && (isRequired || !context.hasEnvFile))
    return loading.hidden.hide(reference);
  if (isRequired) throw new SyntaxError(`requires ${name}; set it in .env`);
  loading.notes.push(`The variable ${name} is not set, so it is empty. Set it in .env.`);
  return '';
}

/** Makes a path relative to the first file. Paths of the host stay as they are, and URLs lose their credentials. */
function rebased(loading: Loading, { folder }: FileContext, path: string): string {
  if (/^[/~]|:\/\/|^git@/.test(path)) return path.replace(/(?<=:\/\/)[^/]*@/, '');
  const inner = relative(loading.folder, resolve(folder, path));
  return inner === '' ? '.' : /^\.\.(?:\/|$)/.test(inner) ? inner : `./${inner}`;
}

/** Returns a service in its long form, merged with the one that it extends. */
function serviceIn(loading: Loading, document: Layer, name: string, context: FileContext): Fields {
  const services = (document.fields['services'] ?? {}) as Fields;
  const written = Object.hasOwn(services, name) ? (services[name] ?? {}) : undefined;
  if (!isRecord(written)) throw composeError(context.file, `services.${name}: must be a service`);
  loading.count(JSON.stringify(written).length / 4, 'added');
  const image = typeof written['image'] === 'string' ? written['image'] : '';
  for (const [, variable = ''] of image.matchAll(/\$\{?(\w+)(?!\w|:?\+)/g))
    loading.shown.add(variable);
  const { extends: parent, ...own } = withValues(loading, written, context, ['services', name]);
  const service = longForm(loading, own, context);
  const from = new Keys({ extends: parent }, context.file, name).take('extends', extendsSchema);
  if (from === undefined) return service;

  const inner = from.file
    ? enter(context, at(context.folder, from.file))
    : enter(context, context.file, context.folder);
  const other = from.file ? documentOf(read(loading, inner.file, context), inner.file) : document;
  const base = withBuildContext(loading, serviceIn(loading, other, from.service, inner), inner);
  return merge(clearedBy(document, base, ['services', name]), service) as Fields;
}

const withBuildContext = (loading: Loading, service: Fields, context: FileContext): Fields =>
  service['build']
    ? (merge({ build: { context: rebased(loading, context, '.') } }, service) as Fields)
    : service;

/** Converts a list of `NAME=VALUE` or of names to a map. A variable may hold a name, or a whole entry. */
function mapOf(hidden: Hidden, list: unknown, absent: unknown): unknown {
  if (!Array.isArray(list) || !list.every((one) => typeof one === 'string')) return list;
  const entries = list.map((line) => {
    const [written = '', ...rest] = line.split('=');
    const [name = '', ...inner] = (hidden.reveal(written) ?? hidden.describe(written)).split('=');
    const value = inner.length > 0 ? [hidden.hideValue(name, inner.join('=')), ...rest] : rest;
    return [name, value.length > 0 ? value.join('=') : absent];
  });
  return Object.fromEntries(entries);
}

const mapValues = (map: unknown, change: (name: string, value: unknown) => unknown): unknown =>
  isRecord(map)
    ? Object.fromEntries(Object.entries(map).map(([name, value]) => [name, change(name, value)]))
    : map;

/** The converted labels that can hold a secret: password hashes, and a path that nobody can guess. */
const SECRET_LABEL = /\.basicauth\.users$/i;
const SECRET_PATH = /(PathPrefix\([^()]*\))/;

function revealLabel(hidden: Hidden, name: string, value: unknown): unknown {
  if (typeof value !== 'string' || SECRET_LABEL.test(name)) return value;
  const parts = value.split(SECRET_PATH);
  return parts.map((part, nth) => (nth % 2 === 0 ? hidden.reveal(part) : part)).join('');
}

/** The long form of a service's `configs` or `secrets`. */
const withTargets = (list: unknown, folder: string): unknown =>
  Array.isArray(list) &&
  list.map((one: unknown) => {
    const long: Fields = isRecord(one) ? one : { source: one };
    return { ...long, target: posix.resolve(folder, String(long['target'] ?? long['source'])) };
  });

function longForm(loading: Loading, service: Fields, context: FileContext): Fields {
  const { build, volumes, env_file: files, environment, labels, depends_on, networks } = service;
  const { hidden } = loading;
  const withPath = (one: unknown, key: string, isPath?: (path: string) => boolean): unknown =>
    isRecord(one) && typeof one[key] === 'string' && (isPath?.(one[key]) ?? true)
      ? { ...one, [key]: rebased(loading, context, one[key]) }
      : one;
  const mount = (one: unknown): unknown => {
    if (typeof one !== 'string') return one;
    const [source = '', target, mode = ''] = one.split(':');
    if (target === undefined) return { target: source };
    return { source, target, read_only: String(mode.split(',').includes('ro')) };
  };
  const passedOn = (name: string): string | null => {
    const value = context.scope(name);
    return value === undefined ? null : hidden.hideValue(name, value);
  };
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
    environment: mapValues(mapOf(hidden, environment, null), (name, one) => one ?? passedOn(name)),
    labels: mapValues(mapOf(hidden, labels, ''), (name, one) => revealLabel(hidden, name, one)),
    depends_on: mapOf(hidden, depends_on, { condition: 'service_started' }),
    networks: mapOf(hidden, networks, null),
    configs: withTargets(service['configs'], '/'),
    secrets: withTargets(service['secrets'], '/run/secrets'),
  };
  return { ...service, ...Object.fromEntries(Object.entries(long).filter(([, one]) => one)) };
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
        loading.unconverted.push(
          `The env_file ${file} does not exist. Create it, and convert again.`,
        );
    } else if (format === 'raw') {
      loading.envFiles.add(resolve(file));
      const lines = read(loading, file, context).matchAll(/^([^#=\s]+)=(.*)/gm);
      for (const [, name = '', value = ''] of lines) variables.set(name, value);
    } else addVariables(loading, file, context, variables);
  }
  const hidden = [...variables].map(([name, one]) => [name, loading.hidden.hideValue(name, one)]);
  const all = merge(Object.fromEntries(hidden), environment ?? {}, 'environment');
  if (!isRecord(all) || !context.hasEnvFile) return { ...rest, environment: all };
  const unset = Object.keys(all).filter((name) => all[name] === null);
  if (unset.length > 0) loading.notes.push(`Not set in .env, so left out: ${unset.join(', ')}.`);
  const set = Object.entries(all).filter(([, value]) => value !== null);
  return { ...rest, environment: Object.fromEntries(set) };
}
