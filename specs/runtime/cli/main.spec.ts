import { readFileSync, symlinkSync, writeFileSync } from 'node:fs';
import { fileURLToPath } from 'node:url';
import { execa } from 'execa';
import { expect, it } from 'vitest';
import { scratch } from '../../support/scratch.ts';

const root = fileURLToPath(new URL('../../..', import.meta.url));
const { engines } = JSON.parse(readFileSync(`${root}package.json`, 'utf8')) as {
  engines: { node: string };
};
const needed = engines.node.replace('>=', '');

/** Lets the command take this Node for another one. */
const runAs = (version: string) => {
  const versions = JSON.stringify({ ...process.versions, node: version });
  const code = `Object.defineProperty(process, 'versions', { value: ${versions} })`;
  const before = ['--import', `data:text/javascript,${encodeURIComponent(code)}`];
  const args = [...before, `${root}runtime/cli/main.ts`, '--version'];
  return execa(process.execPath, args, { reject: false });
};

it.each(['18.0.0', '26.4.9'])(
  '`mesh` names the required Node version when it is run with Node %s',
  async (version) => {
    const { exitCode, stdout, stderr } = await runAs(version);
    expect([exitCode, stdout]).toEqual([1, '']);
    expect(stderr).toMatch(/^error: [^\n]+$/);
    expect(stderr).toMatch(new RegExp(`Node ${needed}.* ${version}`));
  },
);

it.each([`${needed}.0`, '27.0.0'])('`mesh` runs with Node %s', async (version) => {
  expect(await runAs(version)).toMatchObject({ exitCode: 0, stderr: '' });
});

it(
  '`mesh` reports an unusable path as a file system error, not as a bug',
  { tags: ['slow'] },
  async () => {
    using folder = scratch();
    writeFileSync(folder.file('index.html'), '');
    symlinkSync('not-mounted/mesh.json', folder.file('mesh.json'));
    const args = [`${root}runtime/cli/main.ts`, '--home', folder.path, 'init', folder.path];
    const { stderr } = await execa(process.execPath, args, { reject: false });
    expect(stderr).toMatch(/mesh\.json.*is mounted.*MESH_ERR_CLI_FILE_SYSTEM/s);
  },
);
