/**
 * Freezes the release that this clone is at: replaces `documented/`, and saves what the release stores in a folder that is
 * named after its commit. Usage, as root: `node specs/compat/freeze.ts [PART...]`. The default is all parts.
 */
import { execFileSync } from 'node:child_process';
import { cpSync, rmSync } from 'node:fs';
import { join } from 'node:path';
import manifest from '../../package.json' with { type: 'json' };
import { setup } from '../support/run-folder.ts';
import { put } from '../support/scratch.ts';
import { runSession } from './commands/run-session.ts';
import { SESSIONS } from './commands/sessions.ts';
import { documentedNames } from './names.ts';
import { runProgram } from './programs.ts';
import { common, generalized, parseResults, type Results } from './recording.ts';
import releases from './releases.json' with { type: 'json' };
import { ROOT, documented, filesIn, frozen } from './releases.ts';

const run = (program, ...args) => execFileSync(program, args, { cwd: ROOT, stdio: 'inherit' });
const commit = String(execFileSync('git', ['-C', ROOT, 'rev-parse', 'HEAD'])).slice(0, 8);

/** The parts of an example's output that differ between runs, or that are the library's prose. */
const VARYING = [
  [/127\.0\.0\.1:\d+\/\?token=\S+/g, '127.0.0.1:…/?token=…'],
  [/127\.0\.0\.1:\d+\//g, '127.0.0.1:…/'],
  [/node-\d/g, 'node-…'],
  [/^(pending: .*\n)+/g, '…\n'],
  [/^Found .*/gm, '…'],
  [/^ {2}Note over p0,p1: .*/gm, '…'],
];

function saveJson(path: string, value: unknown): void {
  put(frozen(), { [path]: JSON.stringify(value) });
  run(join(ROOT, 'node_modules/.bin/oxfmt'), frozen(path));
}

/** Runs `produce` twice, and saves what both runs have in common. */
async function record(path: string, produce: () => Promise<Results>): Promise<void> {
  const [one, other] = [await produce(), await produce()];
  const lines = [...one].map(([label, value]) => [label, common(value, other.get(label))]);
  put(frozen(), { [path]: lines.map((line) => `${JSON.stringify(line)}\n`).join('') });
}

const recordProgram = (path: string, folder: string, name: string) =>
  record(path, async () => parseResults(await runProgram(folder, name)));

/** Saves the manual's examples, with the modules that they load and their output. */
async function programs(): Promise<void> {
  const [from, to] = [join(ROOT, 'specs/examples'), documented('programs')];
  rmSync(to, { recursive: true, force: true });
  for (const name of filesIn(from, ['*.ts', 'machines/*']))
    cpSync(join(from, name), join(to, name));

  const says = {};
  for (const name of filesIn(to, '*.ts')) {
    const output = await runProgram(to, name);
    says[name] = VARYING.reduce((text, [part, mask]) => text.replaceAll(part, mask), output);
  }
  saveJson('documented/programs/says.json', says);
}

async function values(): Promise<void> {
  const folder = documented('values');
  for (const name of filesIn(folder, '*.mjs'))
    await recordProgram(`documented/values/${name.replace('.mjs', '.jsonl')}`, folder, name);
}

const commands = (name: string) =>
  record(`documented/commands/${name}.jsonl`, async () => {
    const { results, problems } = await runSession(SESSIONS[name]);
    if (problems.length > 0) throw new Error(problems.join('\n'));
    return new Map([...results].map(([label, value]) => [label, generalized(value)]));
  });

/** Makes this release the previous one, from which nothing differs yet. */
function release(): void {
  const own = { commit, version: manifest.version };
  saveJson('releases.json', [...releases.filter((one) => one.commit !== commit), own]);
  saveJson('documented/release.json', own);
  saveJson('changes.json', []);
}

const PARTS = {
  names: () => put(documented(), { 'names.txt': documentedNames() }),
  programs,
  values,
  ...Object.fromEntries(
    Object.keys(SESSIONS).map((name) => [`commands/${name}`, () => commands(name)]),
  ),
  fingerprints: () =>
    recordProgram(
      `${commit}/fingerprints/written.jsonl`,
      frozen('495ea170/fingerprints'),
      'written.mjs',
    ),
  state: () => run(frozen('make-state.sh'), commit),
  servers: () => run(process.execPath, frozen('make-servers.ts'), ROOT, commit),
  release,
};

const chosen = process.argv.slice(2);
const unknown = chosen.find((name) => !(name in PARTS));
if (unknown) throw new Error(`${unknown} is not one of ${Object.keys(PARTS).join(', ')}.`);
setup();
for (const name of chosen.length > 0 ? chosen : Object.keys(PARTS)) await PARTS[name]();
