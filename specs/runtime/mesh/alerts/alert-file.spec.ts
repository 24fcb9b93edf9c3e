import { existsSync, readFileSync, writeFileSync } from 'node:fs';
import { describe, expect, it } from 'vitest';
import { NO_ATTEMPTS } from '../../../../runtime/mesh/alerts/delivery-retry.ts';
import {
  EMPTY_ALERT_STATE,
  readAlertState,
  writeAlertState,
  type AlertState,
} from '../../../../runtime/mesh/alerts/alert-file.ts';
import { applyObservation } from '../../../../runtime/mesh/alerts/incidents.ts';
import { scratch } from '../../../support/scratch.ts';

const never = (): never => {
  throw new Error('nothing is wrong');
};

describe('readAlertState', () => {
  it('returns the stored state, or an empty state if there is no file', async () => {
    using dir = scratch();
    const paths = { home: dir.path };
    expect(readAlertState(paths, never)).toEqual(EMPTY_ALERT_STATE);
    const problem = {
      key: 'down shop',
      kind: 'crash',
      app: 'shop',
      text: 'shop does not run',
      command: 'mesh status shop',
      isShared: true,
      graceMs: 60_000,
      cause: 'no reachable server has room for it',
    } as const;
    const found = { problems: [problem], unsure: new Set<string>(), ends: new Map() };
    const state: AlertState = {
      channels: [
        { name: 'ops', kind: 'json', address: 'a', sealed: 'b', only: ['disk'], addedMs: 1 },
      ],
      incidents: applyObservation([], found, 0).map((one) => ({ ...one, changedMs: 5 })),
      retries: { ops: NO_ATTEMPTS },
    };
    await writeAlertState(paths, state);
    expect(readAlertState(paths, never)).toEqual(state);
  });

  it.each(['', '{"format":1}', '{"format":99}'])(
    'quarantines a file that contains "%s"',
    (text) => {
      using dir = scratch();
      const file = dir.file('notices.json');
      writeFileSync(file, text);
      const warned: string[] = [];
      expect(readAlertState({ home: dir.path }, (about) => warned.push(about))).toEqual(
        EMPTY_ALERT_STATE,
      );
      expect(warned).toEqual([expect.stringContaining('notices.json.unreadable')]);
      expect(existsSync(file)).toBe(false);
      expect(readFileSync(`${file}.unreadable`, 'utf8')).toBe(text);
    },
  );
});
