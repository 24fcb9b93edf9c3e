import { appendFileSync, readdirSync } from 'node:fs';
import { join } from 'node:path';
import { describe, expect, it } from 'vitest';
import { recordIssued, readIssued } from '../../../../runtime/coordinator/client/issued.fs.ts';
import { scratch } from '../../../support/scratch.ts';

const issued = (serialNumber: string, spiffeId = '') => ({
  serialNumber,
  spiffeId,
  app: 'shop',
  instance: 'shop-1',
  machine: 'local',
  root: 'aa',
  issuedAt: '2026-01-01T00:00:00.000Z',
  notAfter: '2026-01-02T00:00:00.000Z',
});

describe('recordIssued', () => {
  it('loses no entry after a truncated line, and keeps the newest entries in two files', async () => {
    using home = scratch();
    const serials = async () => (await readIssued(home.path)).map((one) => one.serialNumber);
    expect(await serials()).toEqual([]);
    await recordIssued(home.path, issued('1'));
    appendFileSync(join(home.path, 'issued', 'certificates.jsonl'), '\n{"serialNum');
    await recordIssued(home.path, issued('2'));
    expect(await serials()).toEqual(['1', '2']);
    for (const serial of ['3', '4', '5', '6', '7'])
      await recordIssued(home.path, issued(serial, 'x'.repeat(600_000)));
    expect(await serials()).toEqual(['5', '6', '7']);
    expect(readdirSync(join(home.path, 'issued'))).toHaveLength(2);
  });
});
