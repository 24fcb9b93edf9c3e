import { expect, it } from 'vitest';
import { visiblePrograms } from '../../../../runtime/workload/process/visible-programs.ts';
import { put, scratch } from '../../../support/scratch.ts';

it.each([
  ['home/state', false],
  ['home/state/keys', false],
  ['home', false],
  ['home/state-2', true],
  ['home/sta', true],
])(
  'if home/state is hidden, visiblePrograms exposes the allowed directory %s: %s',
  (allowed, isShown) => {
    using dir = scratch();
    put(dir.file('home'), { 'state/keys/a': '', 'state-2/a': '', 'sta/a': '' });
    const hidden = [dir.file('home/state')];
    // A sandbox covers a directory that its user cannot enter, wherever that directory is.
    const confinement = {
      user: 1,
      hidden,
      readable: [],
      writable: [],
      visible: [dir.file(allowed)],
    };
    const { needed } = visiblePrograms('/bin/sh', '', confinement);
    expect(needed).toEqual(isShown ? [dir.file(allowed)] : []);
  },
);
