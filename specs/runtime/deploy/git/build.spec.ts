/** @module-tag slow */
import * as fs from 'node:fs';
import { join } from 'node:path';
import { afterEach, describe, expect, it, vi } from 'vitest';
import { build, createBuildDirs, removeBuildDirs } from '../../../../runtime/deploy/git/build.ts';
import { needs } from '../../../support/needs.ts';
import { put, scratch } from '../../../support/scratch.ts';
import { until } from '../../../support/until.ts';

afterEach(() => vi.unstubAllEnvs());

/** Leaves a process that keeps the output open, and replaces a file with a link when told to. */
const BUILD = `mkdir dist; echo built > dist/page; ln -s dist/page link; chmod 777 . dist; cd dist
setsid timeout 60 sh -c 'touch ~/ready; until [ -e ~/go ]; do sleep 0.05; done
  ln -sf "$MARKER" page; touch ~/done' &
until [ -e ~/ready ]; do sleep 0.05; done`;

describe('a build as root', needs('root'), () => {
  it.for([['bwrap'], ['bwrap', 'unshare']].map((broken) => ({ broken })))(
    'leaves files that a surviving process cannot change, without $broken',
    async ({ broken }) => {
      using dir = scratch();
      fs.chmodSync(dir.path, 0o711);
      fs.mkdirSync(dir.file('bin'));
      for (const tool of broken)
        fs.writeFileSync(dir.file(`bin/${tool}`), '#!/bin/sh\nexit 1\n', { mode: 0o755 });
      vi.stubEnv('PATH', `${dir.file('bin')}:${process.env['PATH']}`);
      vi.stubEnv('MESH_APPS_DIR', dir.file('apps'));
      fs.mkdirSync(dir.file('home'));
      fs.writeFileSync(dir.file('marker'), 'only for root', { mode: 0o600 });
      const place = createBuildDirs(dir.file('home'), 'site');
      await build({}, place, `export MARKER=${dir.file('marker')}; ${BUILD}`);
      fs.writeFileSync(join(place.home, 'go'), '');
      await until(() => fs.existsSync(join(place.home, 'done')));
      expect(fs.readFileSync(join(place.files, 'link'), 'utf8')).toBe('built\n');
      expect(fs.statSync(place.files)).toMatchObject({ uid: 0, mode: 0o40_700 });
      removeBuildDirs(dir.file('home'), 'site');
      expect(fs.existsSync(place.home)).toBe(false);
    },
  );
});

it("a build gets the app's variables, and the install gets none", async () => {
  using dir = scratch();
  fs.chmodSync(dir.path, 0o711);
  vi.stubEnv('MESH_APPS_DIR', dir.file('apps'));
  fs.mkdirSync(dir.file('home'));
  const place = createBuildDirs(dir.file('home'), 'site');
  const print = 'echo "$VITE_API,$NODE_ENV,$NODE_OPTIONS,$DB" >> seen';
  const scripts = { preinstall: print, build: print };
  put(place.files, {
    'package.json': JSON.stringify({ scripts, dependencies: { a: 'file:a' } }),
    'a/package.json': '{}',
  });

  const others = { NODE_ENV: 'production', NODE_OPTIONS: '-x', PATH: '/', DB: '{address:db}' };
  await build({}, place, undefined, { VITE_API: '/api', ...others });
  expect(fs.readFileSync(join(place.files, 'seen'), 'utf8')).toBe(',,,\n/api,,,\n');
});
