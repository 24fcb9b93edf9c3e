/**
 * Programs and scripts that were written for an earlier release go on: all that they can build on, as `RELEASE/public.txt`
 * has it, is still there.
 * @module-tag slow
 */
import { existsSync, readFileSync, readdirSync } from 'node:fs';
import { join } from 'node:path';
import { fileURLToPath } from 'node:url';
import { expect, it } from 'vitest';
import { publicLines } from './public.ts';

const root = fileURLToPath(new URL('../..', import.meta.url));
const WHAT_TO_DO = `
Somebody's program or script depends on each of these lines. Keep the old name, default or field beside the new one. If a
wrong result was corrected, or no program can notice the change, take the line out of the file, and say in docs/install.md
what changes for whom.`;

/**
 * Whether a line of today is the same with more that may be left out behind its arguments: `stop(app, by?)` for
 * `stop(app)`, `mesh scale <app> [count]` for `mesh scale <app>`.
 */
const takesMore = (today, line) => {
  const [, before, after] = /^(type [^(]*\(.*)(\): [^()]*)$/.exec(line) ?? [];
  return [...today].some((one) =>
    before === undefined
      ? line.startsWith('command: ') && one.startsWith(`${line} [`)
      : one.startsWith(before) &&
        one.endsWith(after) &&
        /^(, |)\w+\?: /.test(one.slice(before.length)),
  );
};

/** Lists that may grow, each with what divides it: tables of errors, kinds of reports and changes, fields of a view, and what an option accepts. */
const LISTS = [
  [/^(type \w+_ERRORS: const \w+: \{)(.*) \}$/, / readonly (?=MESH_ERR_)/],
  [/^(type \w+Error: const \w+: \(code: )([\w" |]+), message: string, options\?: /, ' | '],
  [/^(type \w+Report: type \w+ = )\((.*)\)$/, ') | ('],
  [/^(type \w+Options\.readonly \w+\?: )([\w' |]+)$/, ' | '],
  [/^(type FlowKind: type FlowKind = )(.*)$/, ' | '],
  [/^(type Change: type Change = )(.*)$/, /(?<=[})]) \| (?=[{(])/],
  [/^(type \w+View\.readonly \w+: Pick<\w+, )([\w' |]+)> \| null$/, ' | '],
];

/** An error's hint and explanation are prose, which may be reworded. Programs depend on its code. */
const withoutHints = (line) =>
  line.replaceAll(/readonly (hint|explain): (['"])(?:\\.|(?!\2).)*\2;/g, 'readonly $1: string;');

const listsMore = (today, line) =>
  LISTS.some(([list, between]) => {
    const [, name, items] = list.exec(line) ?? [];
    if (name === undefined) return false;
    const now = list.exec([...today].find((one) => one.startsWith(name)))?.[2].split(between);
    // An item may have got a member that can be left out.
    const shorter = now?.map((item) => item.replace(/ readonly \w+\?: \w+; \}$/, ' }'));
    return items.split(between).every((item) => now?.includes(item) || shorter?.includes(item));
  });

it.each([
  ['type AOptions.readonly a?: A | B', 'type AOptions.readonly a?: A | C | B'],
  ['type AReport: type AReport = (A) | (B)', 'type AReport: type AReport = (A) | (B) | (C)'],
  [
    'type A_ERRORS: const A_ERRORS: { readonly MESH_ERR_A: {}; }',
    'type A_ERRORS: const A_ERRORS: { readonly MESH_ERR_A: {}; readonly MESH_ERR_B: {}; }',
  ],
])('the API comparison accepts a longer list and rejects a shorter one: %s', (short, long) => {
  expect([listsMore([long], short), listsMore([short], long), listsMore([], short)]).toEqual([
    true,
    false,
    false,
  ]);
});

/** Whether a line is still true where today's say it in another way. */
const hasEquivalent = (today, line) => {
  const some = (holds) => [...today].some(holds);
  // What was null or empty has fields.
  if (line.startsWith('JSON of ')) return some((one) => one.startsWith(`${line}.`));
  // A required argument has become optional.
  if (line.startsWith('command: ')) return today.has(line.replace(/<([\w-]+)>$/, '[$1]'));
  // What took a supervisor's spec now takes a tree's, in which `type` is optional.
  if (today.has(line.replace(/(extends|\(spec:) SupervisorSpec/, '$1 TreeSpec'))) return true;
  // A function has an overload that also accepts the optional `inspect`.
  const [, name, options, result] =
    /^type (\w+): \w+ \1(?:: )?\(options: (\w+)\)(?::| =>) (.*)$/.exec(line) ?? [];
  if (today.has(`type ${name}: function ${name}(options: ${options} & InspectOption): ${result}`))
    return true;
  // An object has got members that may be left out.
  const withoutNew = (one) =>
    one.replaceAll(/(?: readonly \w+\?: [^;{}]+| \w+: z\.ZodExactOptional<[^;{}]+>);/g, (found) =>
      line.includes(found) ? found : '',
    );
  return some((one) => withoutNew(one) === line);
};

it.each([
  ['command: mesh a <b>', ['command: mesh a [b]'], ['command: mesh a']],
  [
    'type a: const a: (options: B) => C',
    ['type a: function a(options: B & InspectOption): C'],
    ['type a: function a(options: B & WithInspector): C'],
  ],
  ['JSON of a: .b', ['JSON of a: .b.c'], ['JSON of a: .bc']],
  [
    'type A: { b: B; } | C',
    ['type A: { b: B; readonly d?: D; } | C'],
    ['type A: { b: B; readonly d: D; } | C'],
  ],
])(
  'the API comparison accepts an equivalent declaration and rejects a narrower one: %s',
  (line, same, other) => {
    expect([hasEquivalent(new Set(same), line), hasEquivalent(new Set(other), line)]).toEqual([
      true,
      false,
    ]);
  },
);

/**
 * Types that changed on purpose in 0.4.0, each with the start of its line and the rest as it must be now. They accept
 * more than before, except that the names and results of invoked actors are checked. See docs/install.md.
 */
const RETYPED = [
  [
    'type AnyModel: ',
    'type AnyModel = Partial<ModelOptions<AnyStateMachine>> & { readonly guess?: boolean; }',
  ],
  [
    'type CheckedSpec: ',
    "type CheckedSpec<Spec extends TreeSpec> = [Faults<Spec>] extends [never] ? unknown : { readonly id: { readonly 'wrong spec': Faults<Spec>; }; }",
  ],
  ['type ChildSpec.readonly backoff?', ': Partial<Backoff>'],
  [
    'type Places: ',
    "type Places<Root extends TreeSpec> = PlacesOf<Root & { readonly type: 'supervisor'; }, Root['id']>",
  ],
  ['type ModelOptions.readonly errors?', ': ByActor<TMachine, readonly unknown[]>'],
  ['type ModelOptions.readonly outputs?', ': OutputsOf<TMachine>'],
  ['type ModelOptions.readonly snapshots?', ': ByActor<TMachine, readonly object[]>'],
  ['type ModelTestOptions.readonly events', '?: readonly EventFrom<TMachine>[]'],
  [
    'type ModelTestOptions.sut',
    '?(this: void): SystemUnderTest<TMachine> | Promise<SystemUnderTest<TMachine>>',
  ],
  [
    'type startInspector: ',
    'const startInspector: (tree: Tree | readonly Tree[], options?: InspectorOptions) => Promise<Inspector>',
  ],
  ['type Repair.readonly snapshot', ': object | null'],
  [
    'type SystemUnderTest.apply(',
    'event: EventFrom<TMachine> | ResultEventOf<TMachine>, name?: string): void | Promise<void>',
  ],
  [
    'type modelTests: ',
    'function modelTests<TMachine extends AnyStateMachine>(machine: TMachine, { events: named, sut, coverage, durable, ...rest }?: ModelTestOptions<NoInfer<TMachine>>): ModelTests',
  ],
  [
    'type testMachine: ',
    'function testMachine<TMachine extends AnyStateMachine>(machine: TMachine, given?: TestModel<NoInfer<TMachine>> | readonly TestModel<NoInfer<TMachine>>[]): MachineTest',
  ],
];
const isRetyped = (today, line) =>
  RETYPED.some(([start, rest]) => line.startsWith(start) && today.has(start + rest));

it('the public API includes everything that earlier releases had', async () => {
  const today = new Set([...(await publicLines(root))].map(withoutHints));
  const gone = readdirSync(import.meta.dirname)
    .map((release) => join(release, 'public.txt'))
    .filter((path) => existsSync(join(import.meta.dirname, path)))
    .flatMap((path) =>
      readFileSync(join(import.meta.dirname, path), 'utf8')
        .trim()
        .split('\n')
        .map(withoutHints)
        .filter((line) => !today.has(line) && !takesMore(today, line) && !listsMore(today, line))
        .filter((line) => !hasEquivalent(today, line) && !isRetyped(today, line))
        .map((line) => `${path}: ${line}`),
    );
  if (gone.length > 0) expect.fail([...gone, WHAT_TO_DO].join('\n'));
});
