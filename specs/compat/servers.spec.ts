/**
 * A multi-server mesh of an earlier release starts with everything that it stored: `machine/`, the keys in etcd and the
 * options. `make-servers.ts` made `RELEASE/servers.tar.gz` by running that release.
 * @module-tag slow
 */
import { execFileSync } from 'node:child_process';
import { existsSync, readFileSync, readdirSync } from 'node:fs';
import { join } from 'node:path';
import { afterEach, expect, it, vi } from 'vitest';
import { openLab } from '../support/mesh/lab.ts';
import { serversOn } from '../support/mesh/servers.ts';
import { needs } from '../support/needs.ts';
import { eventually } from '../support/until.ts';
import { tagsOfRelease } from './releases.ts';

const NEEDS = needs('root', 'ip', 'etcd', 'curl');

const fileOf = (release) => join(import.meta.dirname, release, 'servers.tar.gz');

afterEach(() => void vi.unstubAllEnvs());

for (const release of readdirSync(import.meta.dirname).filter((one) => existsSync(fileOf(one))))
  it(`opens the servers of ${release}`, { ...NEEDS, ...tagsOfRelease(release) }, async () => {
    await using lab = openLab(2);
    const [alpha, beta] = lab.machines;
    execFileSync('tar', ['xzf', fileOf(release), '-C', lab.folder]);
    vi.stubEnv('MESH_AUTHORIZED_KEYS', join(lab.folder, 'authorized_keys'));
    await alpha.up('up');
    await beta.up('up');
    const json = (...args) => JSON.parse(beta.mesh(...args, '--json'));

    await eventually(() =>
      expect(serversOn(alpha)).toMatchObject([
        { name: 'alpha', state: 'alive', isVoter: true, hasMajority: true, foreignKeys: [] },
        { name: 'beta', state: 'drained', hasMajority: true, data: [{ app: 'notes' }] },
      ]),
    );
    await eventually(() => {
      expect(alpha.run('curl', '-sS', 'http://127.0.0.1:8080/notes/')).toBe('kept');
      expect(beta.get('/site/')).toBe('sealed');
    });
    const health = (server, port) =>
      server.run(
        'curl',
        '-so/dev/null',
        '-w%{http_code}',
        `127.0.0.1:${port}/.well-known/mesh-health`,
      );
    expect([health(alpha, 8081), health(beta, 8082)]).toEqual(['200', '503']);
    const { history, trust } = JSON.parse(readFileSync(join(lab.folder, 'lists.json'), 'utf8'));
    expect(json('history', 'site')).toMatchObject(history);
    expect(json('trust', 'ls')).toEqual(trust);
    expect(json('notify', 'ls').receivers).toMatchObject([{ name: 'ops' }]);
    expect(json('access', 'ls')).toMatchObject([{ name: 'alice' }]);
    expect(json('restart', 'site').outcome).toBe('succeeded');
  });
