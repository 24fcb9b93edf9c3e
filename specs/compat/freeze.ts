/**
 * Freezes a release: runs it, and saves what later releases are tested against in a folder that is named after its commit.
 * Usage, as root: `node specs/compat/freeze.ts [CHECKOUT [PART...]]`. The default is this clone, and all parts.
 */
import { execFileSync } from 'node:child_process';
import { readFileSync, rmSync, writeFileSync } from 'node:fs';
import { dirname, join, resolve } from 'node:path';
import { isDeepStrictEqual } from 'node:util';
import { setup } from '../support/run-folder.ts';
import { put } from '../support/scratch.ts';
import { runSession } from './commands/run-session.ts';
import { SESSIONS } from './commands/sessions.ts';
import { common, generalized, parseResults, recordingsOf, type Results } from './recording.ts';
import releases from './releases.json' with { type: 'json' };
import { RELEASES, ROOT, codeOf, filesIn, frozen, projectOf, runProgram } from './releases.ts';

const [given = ROOT, ...chosen] = process.argv.slice(2);
const checkout = resolve(given);
const git = (...args) => execFileSync('git', ['-C', checkout, ...args], { encoding: 'utf8' });
const release = git('rev-parse', 'HEAD').slice(0, 8);
const all = RELEASES.includes(release) ? RELEASES : [...RELEASES, release];
const earlier = all.slice(0, all.indexOf(release));
const run = (program, ...args) => execFileSync(program, args, { cwd: ROOT, stdio: 'inherit' });
const format = (file) => run(join(ROOT, 'node_modules/.bin/oxfmt'), file);

/** The parts of an example's output that differ between runs, or that are the library's prose. */
const VARYING = [
  [/127\.0\.0\.1:\d+\/\?token=\S+/g, '127.0.0.1:…/?token=…'],
  [/127\.0\.0\.1:\d+\//g, '127.0.0.1:…/'],
  [/node-\d/g, 'node-…'],
  [/^(pending: .*\n)+/g, '…\n'],
  [/^Found .*/gm, '…'],
  [/^ {2}Note over p0,p1: .*/gm, '…'],
];

/** Saves the example programs whose code has changed, with their output and the modules that they load. */
async function examples(): Promise<void> {
  const folder = join(checkout, 'specs/examples');
  using before = projectOf(checkout, 'programs', earlier);
  const sources = filesIn(folder, '*.ts').map((name) => codeOf(join(folder, name)));
  const changed = filesIn(folder, '**/*.ts')
    .filter(
      (name) => !name.includes('/') || sources.some((code) => code.includes(`./${dirname(name)}/`)),
    )
    .filter((name) => codeOf(join(folder, name)) !== codeOf(before.file(name)));
  for (const name of changed)
    put(frozen(release, 'programs'), { [name]: readFileSync(join(folder, name)) });
  using project = projectOf(checkout, 'programs', [...earlier, release]);
  const says = {};
  for (const name of changed.filter((one) => !one.includes('/'))) {
    const output = await runProgram(checkout, project.file(name));
    says[name] = VARYING.reduce((text, [from, to]) => text.replaceAll(from, to), output);
  }
  put(frozen(release, 'programs'), { 'says.json': `${JSON.stringify(says, null, 2)}\n` });
}

/** Runs `produce` twice, and saves the stable results that no earlier release has recorded. */
async function record(path: string, produce: () => Promise<Results>): Promise<void> {
  const [one, other] = [await produce(), await produce()];
  const before = recordingsOf(path).filter(([name]) => earlier.includes(name));
  const lines = [...one]
    .map(([label, value]) => [label, common(value, other.get(label))])
    .filter(([label, value]) => !before.some(([, old]) => isDeepStrictEqual(old.get(label), value)))
    .map((line) => `${JSON.stringify(line)}\n`);
  if (lines.length > 0) put(frozen(release), { [path]: lines.join('') });
}

async function programs(kind: string, pattern: string): Promise<void> {
  using project = projectOf(checkout, kind, [...earlier, release]);
  for (const name of filesIn(project.path, pattern))
    await record(`${kind}/${name.replace('.mjs', '.jsonl')}`, async () =>
      parseResults(await runProgram(checkout, project.file(name))),
    );
}

/** The programs for new features move to the release that this clone makes. */
async function values(): Promise<void> {
  for (const name of checkout === ROOT ? filesIn(frozen('unreleased'), '*') : []) {
    put(frozen(release, 'values'), { [name]: readFileSync(frozen('unreleased', name)) });
    rmSync(frozen('unreleased', name));
  }
  await programs('values', '*.mjs');
}

async function commands(name: string): Promise<void> {
  await record(`commands/${name}.jsonl`, async () => {
    const { results, problems } = await runSession(checkout, SESSIONS[name]);
    for (const problem of problems) {
      console.error(`Not recorded: ${problem}`);
      process.exitCode = 1;
    }
    return new Map([...results].map(([label, value]) => [label, generalized(value)]));
  });
}

const PARTS = {
  examples,
  values,
  fingerprints: () => programs('fingerprints', 'written.mjs'),
  ...Object.fromEntries(
    Object.keys(SESSIONS).map((name) => [`commands/${name}`, () => commands(name)]),
  ),
  state: () => run(join(checkout, 'specs/compat/make-state.sh'), release),
  servers: () => run(process.execPath, frozen('make-servers.ts'), checkout, release),
};

const unknown = chosen.find((name) => !(name in PARTS));
if (unknown) throw new Error(`${unknown} is not one of ${Object.keys(PARTS).join(', ')}.`);
setup();
for (const name of chosen.length > 0 ? chosen : Object.keys(PARTS)) await PARTS[name]();
if (all !== RELEASES) {
  const { version } = JSON.parse(git('show', 'HEAD:package.json'));
  writeFileSync(
    frozen('releases.json'),
    JSON.stringify([...releases, { commit: release, version }]),
  );
  format(frozen('releases.json'));
}
