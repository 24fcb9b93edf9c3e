/**
 * Refuses a project file that would not do what its author expects. Compose, shells and Kamal expand
 * variables in values, but a project file does not, so an app would get `${SECRET_KEY}` as its key.
 */
import { parseProject, projectError, type Project, type ProjectApp } from './apps-file.ts';

type Variables = ProjectApp['env'];

const BRACED = String.raw`(?<!\$)\$+(?=\{[A-Za-z_{])`;
/** A dollar sign inside a word is more likely part of a password or a hash. */
const IN_CAPITALS = String.raw`(?<![A-Za-z\d$])\$+(?=[A-Z_][A-Z\d_]+\b)`;
const WHOLE_VALUE = String.raw`^\$+(?=[A-Za-z_]\w*$|\(.*\)$)`;
/** Addresses are expanded, and unescaped, when an instance starts. */
const ADDRESS = String.raw`MESH_SERVICE_\w|\{MESH_SERVICE_\w+\}`;
/** The dynamic linker expands this, as in `LD_PRELOAD=/usr/$LIB/libjemalloc.so`. */
const LINKER_TOKEN = String.raw`(?<=/\$+)LIB/`;
/** The dollar signs before a name. One is a reference, and more are an escape. `$$` elsewhere is text. */
const DOLLARS = new RegExp(
  `(?:${BRACED}|${IN_CAPITALS}|${WHOLE_VALUE})(?!${ADDRESS}|${LINKER_TOKEN})`,
  'g',
);
const KAMAL_REFERENCE = /<%=\s*ENV\b/;

export const hasReference = (value: string): boolean =>
  value.match(DOLLARS)?.includes('$') === true || KAMAL_REFERENCE.test(value);

const replaceDollars = (env: Variables, replace: (dollars: string) => string): Variables =>
  Object.fromEntries(
    Object.entries(env).map(([name, value]) => [name, value.replaceAll(DOLLARS, replace)]),
  );

/** Writes variables so that a project file gives exactly these values. */
export const escapeVariables = (env: Variables): Variables =>
  replaceDollars(env, (dollars) => `$${dollars}`);

const unescaped = <Table extends { env: Variables }>(table: Table): Table => ({
  ...table,
  env: replaceDollars(table.env, (dollars) => dollars.slice(1)),
});

/** Reverses `escapeVariables`. Only the server does this, because it parses what a remote `mesh` sends. */
export function unescapeProject(project: Project): Project {
  const apps = [...project].map(([app, entry]): [string, ProjectApp] => {
    const processes = Object.entries(entry.processes ?? {}).map(([name, one]) => [
      name,
      typeof one === 'number' ? one : unescaped(one),
    ]);
    const tables = entry.processes && { processes: Object.fromEntries(processes) };
    return [app, { ...unescaped(entry), ...tables }];
  });
  return new Map(apps);
}

/** A secret cannot replace the variables that the mesh sets. */
const ADVICE = [
  [/\{MESH_SERVICE_/, 'For an address, write only ${MESH_SERVICE_NAME}'],
  [
    /\$\{?(?:PORT\b|MESH_(?!SERVICE_))/,
    'Read that variable in the app, or use it in the start command',
  ],
] as const;

function* findProblems(app: string, entry: ProjectApp): Generator<string> {
  const { unconverted = [], processes = {} } = entry;
  if (unconverted.length > 0)
    yield `part of the compose file is not converted for ${app} (${unconverted.join(' ')}) Replace or accept each entry, and then delete the key unconverted`;

  const tables = Object.values(processes).filter((one) => typeof one !== 'number');
  for (const [name, value] of [entry, ...tables].flatMap(({ env }) => Object.entries(env))) {
    if (!hasReference(value)) continue;
    const advice =
      ADVICE.find(([pattern]) => pattern.test(value))?.[1] ??
      `Write secrets = ["${name}"] instead, and run \`mesh secret set ${app} ${name}\``;
    yield `${name} of ${app} refers to a variable, which a project file does not expand. ${advice}. For a literal $ before a name, write $$`;
  }
}

/** Like `parseProject`, but also throws MESH_ERR_CLI_PROJECT_INVALID if the file is not ready to be applied. */
export function parseFinishedProject(text: string, file: string): Project {
  const project = parseProject(text, file);
  const problems = [...project].flatMap(([app, entry]) => [...findProblems(app, entry)]);
  if (problems.length > 0) throw projectError('The project cannot be applied', problems);
  return project;
}
