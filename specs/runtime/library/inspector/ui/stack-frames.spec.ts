import { expect, it } from 'vitest';
import { frameOf } from '../../../../../runtime/library/inspector/ui/stack-frames.ts';

it.each([
  ['pay (file:///my%20app/a.ts:1:2)', '/my app/a.ts:1:2', 'vscode://file/my%20app/a.ts:1:2'],
  ['async file:///a.ts?v=3:1:2', '/a.ts:1:2', 'vscode://file/a.ts:1:2'],
  [
    'Object.pay (/a (old)/#1.cjs:1:2)',
    '/a (old)/#1.cjs:1:2',
    'vscode://file/a%20(old)/%231.cjs:1:2',
  ],
  ['send (/a/node_modules/xstate/b.js:1:2)', '/a/node_modules/xstate/b.js:1:2', undefined],
  ['run (node:internal/timers:1:2)', 'node:internal/timers:1:2', undefined],
  ['Array.map (<anonymous>)', '<anonymous>', undefined],
  ['a (javascript:alert(1):1:2)', 'javascript:alert(1):1:2', undefined],
])("frameOf links only to the user's own files: %s", (text, place, href) => {
  expect([frameOf(text).location, frameOf(text).href]).toEqual([place, href]);
});

it("frameOf tells a web page's own code from its dependencies, and links to neither", () => {
  const frames = ['src/cart.ts?t=1', 'node_modules/.vite/deps/xstate.js?v=2'].map((path) =>
    frameOf(`pay (http://localhost:5173/${path}:1:2)`),
  );
  expect(frames.map(({ isOwn, href }) => [isOwn, href])).toEqual([
    [true, undefined],
    [false, undefined],
  ]);
});

it('frameOf uses a custom editor URL prefix', () => {
  expect(frameOf('/a.ts:1:2', 'zed://file/').href).toBe('zed://file/a.ts:1:2');
});
