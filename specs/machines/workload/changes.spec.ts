import { describe, expect, it } from 'vitest';
import {
  formatDeployer,
  changesOf,
  formatChanges,
  formatCommit,
  goodDeployments,
} from '../../../machines/workload/changes.ts';
import { DIGEST_A, DIGEST_B } from '../../../runtime/built-in-machines/models/workload-samples.ts';

const plan = { digest: DIGEST_B, version: '2.0.0', min: 1, max: 1, intent: 'run' };
const last = { ...plan, digest: DIGEST_A, version: '1.0.0' };
const shop = { host: 'shop.example.com', path: '/' };
const none = { env: {}, secrets: {} };

const textFor = (over) =>
  formatChanges(
    changesOf({
      last,
      plan,
      hosts: null,
      before: undefined,
      after: undefined,
      isRestart: false,
      rollback: undefined,
      ...over,
    }),
  );

describe('changesOf and formatChanges', () => {
  it.each([
    ['the first version', { last: undefined }, 'first version'],
    ['another digest', {}, 'new version'],
    ['the same digest', { last: plan }, 'no changes'],
    ['an app that was stopped', { last: { ...plan, intent: 'stop' } }, 'start'],
    ['a restart', { last: plan, isRestart: true }, 'restart'],
    ['fewer instances', { last: { ...plan, max: 3 } }, '1 instance'],
    ['a range', { last: plan, plan: { ...plan, max: 3 } }, '1 to 3 instances'],
    ['a host', { last: plan, hosts: [shop] }, 'at shop.example.com'],
    ['the host that it has', { last: { ...plan, hosts: [shop] }, hosts: [shop] }, 'no changes'],
    ['no host any more', { last: { ...plan, hosts: [shop] }, hosts: [] }, 'no host'],
    [
      'code and settings at once',
      {
        before: { env: { A: '1', B: '1' }, secrets: {} },
        after: { env: { B: '2' }, secrets: { C: 'x' } },
      },
      'new version, B set, A removed, C set',
    ],
    [
      'a variable for one run',
      { last: plan, before: { ...none, once: { A: '1' } }, after: none },
      'A removed',
    ],
  ])('describe %s', (_, over, text) => {
    expect(textFor(over)).toBe(text);
  });

  it('list the variables that a rollback keeps, except those set for one run', () => {
    const after = { env: { A: '2', B: '1' }, secrets: {}, once: { C: '1' } };
    const rollback = { generation: 3, settings: { env: { A: '1', B: '1' }, secrets: { D: 'x' } } };
    const changes = changesOf({
      last,
      plan,
      hosts: null,
      before: after,
      after,
      isRestart: false,
      rollback,
    });
    expect(changes).toEqual([{ kind: 'rollback', generation: 3, kept: ['A', 'D'] }]);
    expect(formatChanges(changes)).toBe('back to 3');
  });

  it('describe no changes for deployments that were stored without them', () => {
    expect(formatChanges(undefined)).toBeUndefined();
  });
});

describe('formatDeployer and formatCommit', () => {
  it.each([
    [{ by: 'alice' }, 'alice', undefined],
    [{ by: 'ci', onBehalfOf: 'mona@github' }, 'ci for mona@github', undefined],
    [{ commit: '0123456789', subject: 'Mend it' }, undefined, '0123456 Mend it'],
    [{ commit: '0123456789', isChanged: true }, undefined, '0123456+'],
    [undefined, undefined, undefined],
  ])('format %j', (origin, by, commit) => {
    expect([formatDeployer(origin), formatCommit(origin)]).toEqual([by, commit]);
  });
});

describe('goodDeployments', () => {
  /** Oldest first: a letter is a version, `a<1` a rollback to generation 1, and `?` what is still pending. */
  const historyOf = (text) =>
    text.split(' ').map((one, at) => ({
      generation: at + 1,
      digest: one[0],
      outcome: one.endsWith('?') ? 'pending' : one.endsWith('!') ? 'reverted' : 'succeeded',
      changes: one[1] === '<' ? [{ kind: 'rollback', generation: Number(one[2]) }] : [],
    }));

  it.each([
    ['a b c', [3, 2, 1]],
    ['a b c b<2', [4, 2, 1]],
    ['a b c b<2 a<1', [5, 1]],
    ['a b a<1 c', [4, 3, 1]],
    ['b a b a<2', [4, 2]],
    ['a b a<1?', [1]],
    ['a b a<1!', [2, 1]],
    ['a b a<1 b<2', [4, 2]],
  ])('for the history %s returns the generations %j', (text, generations) => {
    const good = goodDeployments(historyOf(text).toReversed());
    expect(good.map(({ generation }) => generation)).toEqual(generations);
  });
});
