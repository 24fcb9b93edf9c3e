import { execa } from 'execa';
import { describe, expect, it } from 'vitest';
import { mesh, MESH_MAIN } from '../../support/mesh/command.ts';
import { startMeshProcess } from '../../support/mesh/process.ts';
import { meshWorld } from '../../support/mesh/world.ts';
import { scratch } from '../../support/scratch.ts';

const complete = async (words, home) => {
  using dir = scratch();
  const at = home === undefined ? [] : ['--home', home];
  const run = await mesh(['complete', '--', ...at, ...words], { cwd: dir.path });
  expect(run).toMatchObject({ exitCode: 0, stderr: '' });
  return run.stdout.split('\n').flatMap((line) => (line === '' ? [] : [line.split('\t')[0]]));
};

describe('mesh complete', () => {
  it.each([
    [['hist'], ['history']],
    [['dash'], ['dashboard']],
    [['server', 'dr'], ['drain']],
    [['alerts', 'add', '--unt'], ['--untested']],
    [
      ['trust', ''],
      ['add', 'ls', 'rm'],
    ],
    [['run', 'shop', './shop', '--strat'], ['--strategy']],
    [
      ['run', '--strategy', ''],
      ['blue_green', 'stop_first'],
    ],
    [['completion', 'z'], ['zsh']],
    [['receive', '--or'], []],
    [['compl'], ['completion']],
    [['--host', 'root@server', 'rollb'], ['rollback']],
    [['--host', 'root@server', 'logs', ''], []],
    [['run', 'shop', './sh'], []],
  ])('completes %j to %j', async (words, found) => {
    expect(await complete(words)).toEqual(found);
  });

  it('completes the apps and generations of a mesh, and prints nothing if no mesh is running', async () => {
    await using world = await meshWorld();
    const digest = await world.spore({ version: '1.0.0' });
    await using running = await startMeshProcess(world.home);
    await running.control.run({ app: 'hello', digest });
    expect(await complete(['logs', ''], world.home)).toEqual(['hello']);
    expect(await complete(['rollback', 'hello', ''], world.home)).toEqual(['1']);
    expect(await complete(['logs', ''], `${world.home}/absent`)).toEqual([]);
  });

  it('is called by the bash completion script', async () => {
    const { stdout: script } = await execa(process.execPath, [MESH_MAIN, 'completion', 'bash']);
    const typed =
      `mesh() { '${process.execPath}' '${MESH_MAIN}' "$@"; }\n${script}\n` +
      'COMP_WORDS=(mesh trust "") COMP_CWORD=2; _mesh; echo "${COMPREPLY[@]}"';
    expect((await execa('bash', ['-c', typed])).stdout).toBe('add ls rm');
  });
});
