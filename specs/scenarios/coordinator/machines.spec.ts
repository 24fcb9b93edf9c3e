/** Coordinators on two machines, with their history in the etcd of the mesh. */
import { readFileSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { expect, it } from 'vitest';
import { readManifest } from '../../../actors/coordinator/read-history.ts';
import { manifestText, withCoordinator } from '../../../runtime/coordinator/manifest-template.ts';
import { openLab, type LabMachine } from '../../support/mesh/lab.ts';
import { needs } from '../../support/needs.ts';

const init = ({ mesh }: LabMachine, ...more: string[]): string =>
  mesh('coordinator', 'init', '--store', 'etcd', ...more).trim();

it('recover from each other on several machines', needs('root', 'ip', 'etcd'), async () => {
  await using lab = openLab(2);
  const [alpha, beta] = lab.machines as [LabMachine, LabMachine];
  expect(() => init(alpha)).toThrow('MESH_ERR_MACHINE_ALONE');
  await alpha.up('up', '--address', alpha.address, '--name', 'alpha');
  const [, ...command] = alpha.mesh('invite').trim().split(' ');
  await beta.up(...command, '--name', 'beta');
  expect(() => init(beta, '--join')).toThrow(/history[^]*MESH_ERR_CLI_INPUT/);

  const manifest = init(alpha);
  using first = alpha.follow('coordinator', 'start');
  await first.says('empty:');
  const transition = alpha.mesh('coordinator', 'set-manifest', manifest).trim();
  const nodeKey = init(beta, '--join');
  const both = withCoordinator(readManifest(readFileSync(manifest)), nodeKey);
  const next = join(lab.folder, 'next.json');
  writeFileSync(next, both === undefined ? '' : manifestText(both));
  alpha.mesh('coordinator', 'set-manifest', next, '--previous', transition);

  using second = beta.follow('coordinator', 'start', '--recovery-wait-ms', '200');
  await second.says('ready: generation 2');
  expect(alpha.kill('coordinator')).toBe(1);
  using again = alpha.follow('coordinator', 'start', '--recovery-wait-ms', '200');
  await again.says('ready: generation 2');
});
