import { expect, it } from 'vitest';
import { linkIncidents } from '../../../../runtime/mesh/alerts/link-incidents.ts';

const server = (name, to, isHeard = true) => ({
  name,
  isHeard,
  brokenLinks: to === undefined ? [] : [{ to, via: 'c' }],
});

it('linkIncidents reports a link once if both directions are broken', () => {
  const { problems } = linkIncidents([server('b', 'a'), server('a', 'b'), server('c')]);
  expect(problems).toMatchObject([{ key: 'link a b', kind: 'machine', isShared: true }]);
});

it('linkIncidents neither reports nor resolves the link to a server that is down', () => {
  const { problems, unsure, ends } = linkIncidents([server('a', 'b'), server('b', 'a', false)]);
  expect([problems, unsure.has('link a b'), ends.has('link a b')]).toEqual([[], true, false]);
});
