import { expect, it } from 'vitest';
import { TerminalError } from '../../../../../machines/kernel/coded-error.ts';
import { limitedControl } from '../../../../../runtime/mesh/access/limited-control.ts';

const ALICE = { name: 'alice', apps: ['site', 'blog'], may: 'deploy' };

it.each([
  ['MESH_ERR_FABRIC_HOST_TAKEN', 'other', 'blog', true],
  ['MESH_ERR_FABRIC_HOST_TAKEN', 'other', 'blog-2', false],
  ['MESH_ERR_FABRIC_NAME_MISMATCH', 'name', 'blog', true],
  ['MESH_ERR_FABRIC_NAME_MISMATCH', 'name', 'blog-2', false],
  ['MESH_ERR_FABRIC_INVALID', 'name', 'blog-2', true],
])(
  'limitedControl decides whether the error %s may reveal its field %s = %s',
  async (code, field, value, isShown) => {
    const error = new TerminalError(code, `It is ${value}.`, {
      details: { app: 'site', [field]: value },
    });
    const control = limitedControl({ history: () => Promise.reject(error) }, ALICE);
    const seen = await control.history('site').catch((thrown) => thrown);
    expect([seen.code, JSON.stringify(seen).includes(value)]).toEqual([code, isShown]);
  },
);
