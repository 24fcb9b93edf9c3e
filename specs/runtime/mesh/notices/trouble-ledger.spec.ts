import { describe, expect, it } from 'vitest';
import {
  EPISODES_MAX,
  newsFor,
  noteTold,
  noteTroubles,
  withoutKnown,
  withoutReceiver,
  type Incident,
  type Problem,
} from '../../../../runtime/mesh/notices/trouble-ledger.ts';
import { seeded } from '../../../support/seeded.ts';

const POLL_MS = 5_000;
/** Looks that a crash loop has to be away for, before it is over. */
const CALM_LOOKS = 30_000 / POLL_MS;

const crashOf = (app: string, more: Partial<Problem> = {}): Problem => ({
  key: `crash ${app}`,
  kind: 'crash',
  app,
  text: `${app} fails: it ends`,
  command: `mesh logs ${app}`,
  isShared: true,
  ...more,
});
const found = (troubles: readonly Problem[], unsure: readonly string[] = []) => ({
  troubles,
  unsure: new Set(unsure),
  ends: new Map(troubles.map(({ key, app }) => [key, `${app} serves again`])),
});
const ops = { name: 'ops', addedMs: 0 };
const whatOf = (episodes: readonly Incident[], nowMs: number, interest = ops): string[] =>
  newsFor(interest, episodes, nowMs).map(({ episode, what }) => `${what} ${episode.key}`);

describe('noteTroubles', () => {
  it('tells each trouble once and each end once, whatever fails in between', () => {
    for (let seed = 1; seed <= 30; seed++) {
      const random = seeded(seed);
      const apps = ['a', 'b', 'c', 'd'];
      const receivers = ['x', 'y', 'z'].map((name) => ({ name, addedMs: 0, isUp: true }));
      const isOn = new Map(apps.map((app) => [app, false]));
      const away = new Map(apps.map((app) => [app, Infinity]));
      /** How often each has begun anew, by its own count. */
      const begun = new Map(apps.map((app) => [app, 0]));
      const heard: string[] = [];
      let episodes: readonly Incident[] = [];
      for (let look = 0; look < 300; look++) {
        const nowMs = look * POLL_MS;
        // At the end all is well, and everybody is reached.
        const isOver = look > 250;
        for (const app of apps) {
          if (random() < 0.1 || isOver) isOn.set(app, !isOver && random() < 0.5);
          if (isOn.get(app) !== true) {
            away.set(app, (away.get(app) ?? 0) + 1);
            continue;
          }
          if ((away.get(app) ?? 0) > CALM_LOOKS) begun.set(app, (begun.get(app) ?? 0) + 1);
          away.set(app, 0);
        }
        const troubles = apps.filter((app) => isOn.get(app)).map((app) => crashOf(app));
        episodes = withoutKnown(noteTroubles(episodes, found(troubles), nowMs), receivers, nowMs);
        for (const receiver of receivers) {
          if (random() < 0.1 || isOver) receiver.isUp = isOver || random() < 0.5;
          if (!receiver.isUp) continue;
          const news = newsFor(receiver, episodes, nowMs);
          for (const { episode, what } of news) {
            if (what !== 'ended') heard.push(`${receiver.name} begun ${episode.id}`);
            if (what !== 'begun') heard.push(`${receiver.name} ended ${episode.id}`);
          }
          episodes = noteTold(episodes, news, [receiver.name]);
        }
        // A runtime that is killed here goes on from its file.
        if (random() < 0.1) episodes = JSON.parse(JSON.stringify(episodes)) as readonly Incident[];
      }
      const expected = [...begun.values()].reduce((sum, count) => sum + count, 0);
      const about = `seed ${seed}`;
      expect(new Set(heard).size, about).toBe(heard.length);
      for (const { name } of receivers)
        for (const what of ['begun', 'ended'])
          expect(
            heard.filter((one) => one.startsWith(`${name} ${what} `)),
            about,
          ).toHaveLength(expected);
      expect(episodes, about).toEqual([]);
    }
  });

  it('leaves as it was what nothing can be said of, such as an app between two starts', () => {
    const begun = noteTroubles([], found([crashOf('shop')]), 0);
    for (const unsure of ['crash shop', 'crash'])
      expect(noteTroubles(begun, found([], [unsure]), 900_000)).toBe(begun);
  });

  it('tells nothing of what may be over, until it is or comes back', () => {
    const begun = noteTroubles([], found([crashOf('shop')]), 0);
    const gone = noteTroubles(begun, found([]), 10_000);
    expect(whatOf(gone, 10_000)).toEqual([]);
    expect(whatOf(noteTroubles(gone, found([crashOf('shop')]), 20_000), 20_000)).toEqual([
      'begun crash shop',
    ]);
    expect(whatOf(noteTroubles(gone, found([]), 40_000), 40_000)).toEqual(['both crash shop']);
  });

  it('tells again what has happened anew, and no end of what was before', () => {
    const deployment = { kind: 'deployment', key: 'deployment shop' } as const;
    const first = noteTroubles([], found([crashOf('shop', { ...deployment, occurrence: '1' })]), 0);
    const told = noteTold(first, newsFor(ops, first, 0), ['ops']);
    const second = noteTroubles(
      told,
      found([crashOf('shop', { ...deployment, occurrence: '2' })]),
      POLL_MS,
    );
    expect(whatOf(second, POLL_MS)).toEqual(['begun deployment shop']);
    expect(withoutKnown(second, [ops], POLL_MS)).toHaveLength(1);
  });

  it('tells nothing of what went away by itself before it was worth a word', () => {
    const silent = crashOf('beta', { kind: 'machine', key: 'machine beta', app: null });
    const begun = noteTroubles([], found([silent]), 0);
    expect(whatOf(begun, 29_000)).toEqual([]);
    expect(whatOf(begun, 30_000)).toEqual(['begun machine beta']);
    const gone = noteTroubles(begun, found([]), 20_000);
    expect(noteTroubles(gone, found([]), 80_000)).toEqual([]);
  });

  it('keeps a bounded number of them, the first ones', () => {
    const many = Array.from({ length: EPISODES_MAX + 10 }, (_, at) => crashOf(`app-${at}`));
    const noted = noteTroubles([], found(many), 0);
    expect(noted).toHaveLength(EPISODES_MAX);
    expect(noteTroubles(noted, found(many), POLL_MS)).toBe(noted);
  });

  it('ends nothing sooner where the clock was set back', () => {
    const begun = noteTroubles([], found([crashOf('shop')]), 3_500_000);
    const gone = noteTroubles(begun, found([]), 3_600_000);
    const back = noteTroubles(gone, found([]), 0);
    expect(back[0]).toMatchObject({ goneMs: 0, endedMs: null });
    expect(noteTroubles(back, found([]), 30_000)[0]).toMatchObject({ endedMs: 0 });
  });
});

describe('newsFor', () => {
  it('has only what somebody wants to be told of', () => {
    const disk = crashOf('disk', { kind: 'disk', key: 'disk /', app: null });
    const unreached = crashOf('notice', { kind: 'notice', key: 'notice ops', app: null });
    const noted = noteTroubles([], found([crashOf('shop'), crashOf('blog'), disk, unreached]), 0);
    const late = 3_600_000;
    expect(whatOf(noted, late)).toEqual(['begun crash shop', 'begun crash blog', 'begun disk /']);
    expect(whatOf(noted, late, { ...ops, apps: ['shop'] })).toEqual([
      'begun crash shop',
      'begun disk /',
    ]);
    expect(whatOf(noted, late, { ...ops, only: ['disk'] })).toEqual(['begun disk /']);
    expect(whatOf(noted, late, { ...ops, name: 'others' })).toContain('begun notice ops');
  });

  it('has nothing that was over before somebody was added', () => {
    const begun = noteTroubles([], found([crashOf('shop'), crashOf('blog')]), 0);
    const gone = noteTroubles(begun, found([crashOf('blog')]), 10_000);
    const ended = noteTroubles(gone, found([crashOf('blog')]), 60_000);
    expect(whatOf(ended, 60_000)).toEqual(['both crash shop', 'begun crash blog']);
    expect(whatOf(ended, 60_000, { ...ops, addedMs: 20_000 })).toEqual(['begun crash blog']);
  });
});

describe('withoutReceiver', () => {
  it('lets another one have the name, and hear of all', () => {
    const begun = noteTroubles([], found([crashOf('shop')]), 0);
    const told = noteTold(begun, newsFor(ops, begun, 0), ['ops']);
    expect(whatOf(told, 0)).toEqual([]);
    expect(whatOf(withoutReceiver(told, 'ops'), 0)).toEqual(['begun crash shop']);
  });
});
