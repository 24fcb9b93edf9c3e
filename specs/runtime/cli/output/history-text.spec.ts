import { describe, expect, it } from 'vitest';
import { formatHistory, formatServing } from '../../../../runtime/cli/output/history-text.ts';
import { DIGEST_1, EPOCH_MS, deploymentOf } from '../../../support/control/records.ts';

const request = { app: 'shop', digest: DIGEST_1, min: 1, max: 1 };
const row = (generation, over) => ({ ...deploymentOf(request, generation, 'succeeded'), ...over });

describe('formatHistory', () => {
  it('prints a row for each deployment, with the reason for a failure', () => {
    const origin = {
      by: 'ci',
      onBehalfOf: 'mona@github',
      commit: 'c0ffee1234',
      subject: 'New cart',
    };
    const text = formatHistory(
      [
        row(3, {
          version: '1.1.0',
          origin,
          changes: [{ kind: 'version', from: '1.0.0' }],
          outcome: 'reverted',
          reason: { code: 'MESH_ERR_INSTANCE_EXITED', message: 'It exited with code 3.' },
        }),
        row(2, { version: '1.0.0', changes: [{ kind: 'restart' }] }),
        row(1, { version: '1.0.0' }),
      ],
      EPOCH_MS + 5_000,
    );
    expect(text.split('\n')).toEqual([
      'GEN  VERSION  CHANGE                         BY                  OUTCOME    AGE',
      '3    1.1.0    new version: c0ffee1 New cart  ci for mona@github  reverted   5.0s',
      '    It exited with code 3.',
      '2    1.0.0    restart                        -                   succeeded  5.0s',
      '1    1.0.0    -                              -                   succeeded  5.0s',
    ]);
  });

  it('fits in 100 columns, even with long versions, authors and messages', () => {
    const long = 'Say more\n\tthan fits 💥 '.repeat(20);
    const text = formatHistory(
      [
        row(123_456, {
          version: '1.0.0-a-very-long-prerelease',
          origin: { by: long, commit: 'c0ffee1234', subject: long },
          changes: [{ kind: 'version', from: null }],
          reason: { code: 'X', message: long },
        }),
      ],
      EPOCH_MS,
    );
    for (const line of text.split('\n')) expect(Array.from(line).length).toBeLessThanOrEqual(100);
  });
});

describe('formatServing', () => {
  it('shows who deployed the serving version, and the changes since then', () => {
    const version = {
      changes: [{ kind: 'version', from: null }],
      origin: { by: 'alice', commit: 'c0ffee1' },
    };
    const scale = { changes: [{ kind: 'scale', min: 2, max: 2 }], origin: { by: 'bob' } };
    const failed = { ...version, outcome: 'reverted' };
    const at = EPOCH_MS + 5_000;
    expect(formatServing([row(3, failed), row(2, scale), row(1, version)], at)).toEqual([
      'first version: c0ffee1, by alice, 5.0s ago',
      '2 instances, by bob, 5.0s ago',
    ]);
    expect(formatServing([row(1, version)], at)).toHaveLength(1);
    expect(formatServing([row(1, {})], at)).toEqual([]);
  });
});
