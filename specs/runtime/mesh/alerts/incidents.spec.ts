import { describe, expect, it } from 'vitest';
import {
  INCIDENTS_MAX,
  hasOutage,
  pendingAlerts,
  markNotified,
  applyObservation,
  withoutFinished,
  withoutChannel,
  type Incident,
  type Problem,
} from '../../../../runtime/mesh/alerts/incidents.ts';
import { seeded } from '../../../support/seeded.ts';

const POLL_MS = 5_000;
/** Looks that a crash loop has to be away for, before it is over. */
const CALM_POLLS = 30_000 / POLL_MS;

const crashOf = (app: string, more: Partial<Problem> = {}): Problem => ({
  key: `crash ${app}`,
  kind: 'crash',
  app,
  text: `${app} fails: it ends`,
  command: `mesh logs ${app}`,
  isShared: true,
  ...more,
});
const found = (problems: readonly Problem[], unsure: readonly string[] = []) => ({
  problems,
  unsure: new Set(unsure),
  ends: new Map(problems.map(({ key, app }) => [key, `${app} serves again`])),
});
const ops = { name: 'ops', addedMs: 0 };
const whatOf = (incidents: readonly Incident[], nowMs: number, subscription = ops): string[] =>
  pendingAlerts(subscription, incidents, nowMs).map(
    ({ incident, what }) => `${what} ${incident.key}`,
  );

describe('applyObservation', () => {
  it('reports each incident and each recovery once, even if deliveries fail', () => {
    for (let seed = 1; seed <= 30; seed++) {
      const random = seeded(seed);
      const apps = ['a', 'b', 'c', 'd'];
      const channels = ['x', 'y', 'z'].map((name) => ({ name, addedMs: 0, isUp: true }));
      const isOn = new Map(apps.map((app) => [app, false]));
      const absent = new Map(apps.map((app) => [app, Infinity]));
      /** How often each has begun anew, by its own count. */
      const begun = new Map(apps.map((app) => [app, 0]));
      const received: string[] = [];
      let incidents: readonly Incident[] = [];
      for (let poll = 0; poll < 300; poll++) {
        const nowMs = poll * POLL_MS;
        // At the end all is well, and everybody is reached.
        const isOver = poll > 250;
        for (const app of apps) {
          if (random() < 0.1 || isOver) isOn.set(app, !isOver && random() < 0.5);
          if (isOn.get(app) !== true) {
            absent.set(app, (absent.get(app) ?? 0) + 1);
            continue;
          }
          if ((absent.get(app) ?? 0) > CALM_POLLS) begun.set(app, (begun.get(app) ?? 0) + 1);
          absent.set(app, 0);
        }
        const problems = apps.filter((app) => isOn.get(app)).map((app) => crashOf(app));
        incidents = withoutFinished(
          applyObservation(incidents, found(problems), nowMs),
          channels,
          nowMs,
        );
        for (const channel of channels) {
          if (random() < 0.1 || isOver) channel.isUp = isOver || random() < 0.5;
          if (!channel.isUp) continue;
          const alerts = pendingAlerts(channel, incidents, nowMs);
          for (const { incident, what } of alerts) {
            if (what !== 'ended') received.push(`${channel.name} begun ${incident.id}`);
            if (what !== 'begun') received.push(`${channel.name} ended ${incident.id}`);
          }
          incidents = markNotified(incidents, alerts, [channel.name]);
        }
        // A runtime that is killed here goes on from its file.
        if (random() < 0.1)
          incidents = JSON.parse(JSON.stringify(incidents)) as readonly Incident[];
      }
      const expected = [...begun.values()].reduce((sum, count) => sum + count, 0);
      const about = `seed ${seed}`;
      expect(new Set(received).size, about).toBe(received.length);
      for (const { name } of channels)
        for (const what of ['begun', 'ended'])
          expect(
            received.filter((one) => one.startsWith(`${name} ${what} `)),
            about,
          ).toHaveLength(expected);
      expect(incidents, about).toEqual([]);
    }
  });

  it('leaves an incident unchanged if its state is unknown, such as between two starts of an app', () => {
    const begun = applyObservation([], found([crashOf('shop')]), 0);
    for (const unsure of ['crash shop', 'crash'])
      expect(applyObservation(begun, found([], [unsure]), 900_000)).toBe(begun);
  });

  it('withholds the alert for a problem that has disappeared, until it is resolved or returns', () => {
    const begun = applyObservation([], found([crashOf('shop')]), 0);
    const gone = applyObservation(begun, found([]), 10_000);
    expect(whatOf(gone, 10_000)).toEqual([]);
    expect(whatOf(applyObservation(gone, found([crashOf('shop')]), 20_000), 20_000)).toEqual([
      'begun crash shop',
    ]);
    expect(whatOf(applyObservation(gone, found([]), 40_000), 40_000)).toEqual(['both crash shop']);
  });

  it('alerts on a new occurrence without announcing a recovery from the previous one', () => {
    const deployment = { kind: 'deployment', key: 'deployment shop' } as const;
    const first = applyObservation(
      [],
      found([crashOf('shop', { ...deployment, occurrence: '1' })]),
      0,
    );
    const notified = markNotified(first, pendingAlerts(ops, first, 0), ['ops']);
    const second = applyObservation(
      notified,
      found([crashOf('shop', { ...deployment, occurrence: '2' })]),
      POLL_MS,
    );
    expect(whatOf(second, POLL_MS)).toEqual(['begun deployment shop']);
    expect(withoutFinished(second, [ops], POLL_MS)).toHaveLength(1);
  });

  it('sends no alert for a problem that disappears within its grace period', () => {
    const unreachable = crashOf('beta', { kind: 'machine', key: 'machine beta', app: null });
    const begun = applyObservation([], found([unreachable]), 0);
    expect(whatOf(begun, 29_000)).toEqual([]);
    expect(whatOf(begun, 30_000)).toEqual(['begun machine beta']);
    const gone = applyObservation(begun, found([]), 20_000);
    expect(applyObservation(gone, found([]), 80_000)).toEqual([]);
  });

  it('retains only the first INCIDENTS_MAX incidents', () => {
    const many = Array.from({ length: INCIDENTS_MAX + 10 }, (_, at) => crashOf(`app-${at}`));
    const noted = applyObservation([], found(many), 0);
    expect(noted).toHaveLength(INCIDENTS_MAX);
    expect(applyObservation(noted, found(many), POLL_MS)).toBe(noted);
  });

  it('does not resolve an incident early if the clock is set back', () => {
    const begun = applyObservation([], found([crashOf('shop')]), 3_500_000);
    const gone = applyObservation(begun, found([]), 3_600_000);
    const back = applyObservation(gone, found([]), 0);
    expect(back[0]).toMatchObject({ goneMs: 0, endedMs: null });
    expect(applyObservation(back, found([]), 30_000)[0]).toMatchObject({ endedMs: 0 });
  });
});

describe('pendingAlerts', () => {
  it('returns only the alerts that the channel subscribes to', () => {
    const disk = crashOf('disk', { kind: 'disk', key: 'disk /', app: null });
    const unreached = crashOf('notice', { kind: 'notice', key: 'notice ops', app: null });
    const noted = applyObservation(
      [],
      found([crashOf('shop'), crashOf('blog'), disk, unreached]),
      0,
    );
    const late = 3_600_000;
    expect(whatOf(noted, late)).toEqual(['begun crash shop', 'begun crash blog', 'begun disk /']);
    expect(whatOf(noted, late, { ...ops, apps: ['shop'] })).toEqual([
      'begun crash shop',
      'begun disk /',
    ]);
    expect(whatOf(noted, late, { ...ops, only: ['disk'] })).toEqual(['begun disk /']);
    expect(whatOf(noted, late, { ...ops, name: 'others' })).toContain('begun notice ops');
  });

  it('omits incidents that ended before the channel was added', () => {
    const begun = applyObservation([], found([crashOf('shop'), crashOf('blog')]), 0);
    const gone = applyObservation(begun, found([crashOf('blog')]), 10_000);
    const ended = applyObservation(gone, found([crashOf('blog')]), 60_000);
    expect(whatOf(ended, 60_000)).toEqual(['both crash shop', 'begun crash blog']);
    expect(whatOf(ended, 60_000, { ...ops, addedMs: 20_000 })).toEqual(['begun crash blog']);
  });
});

describe('withoutChannel', () => {
  it('lets a new channel with the same name receive all open incidents', () => {
    const begun = applyObservation([], found([crashOf('shop')]), 0);
    const notified = markNotified(begun, pendingAlerts(ops, begun, 0), ['ops']);
    expect(whatOf(notified, 0)).toEqual([]);
    expect(whatOf(withoutChannel(notified, 'ops'), 0)).toEqual(['begun crash shop']);
  });
});

describe('an outage whose cause changes', () => {
  const downOn = (cause: string) =>
    crashOf('shop', { key: 'down shop', text: `is down: ${cause}`, cause, graceMs: 30_000 });
  const [alpha, gamma] = [downOn('alpha'), downOn('gamma')];
  const starting = crashOf('shop', { key: 'down shop', text: 'is not running', graceMs: 60_000 });

  /** Polls through phases of `[seconds, problem]`, and returns what the channel receives. */
  function received(...phases) {
    const polls = phases.flatMap(([seconds, ...problems]) =>
      Array((seconds * 1_000) / POLL_MS).fill(found(problems)),
    );
    let incidents = [];
    return polls.flatMap((observation, at) => {
      const nowMs = at * POLL_MS;
      incidents = applyObservation(incidents, observation, nowMs);
      const alerts = pendingAlerts(ops, incidents, nowMs);
      incidents = markNotified(incidents, alerts, ['ops']);
      return alerts.map(({ incident: { id, text }, what }) => [nowMs / 1_000, what, id, text]);
    });
  }

  it('is reported again if another server fails before the recovery is announced', () => {
    expect(received([45, alpha], [25], [180, gamma], [60])).toEqual([
      [30, 'begun', 'down shop@0', 'is down: alpha'],
      [100, 'begun', 'down shop@0', 'is down: gamma'],
      [280, 'ended', 'down shop@0', 'is down: gamma'],
    ]);
  });

  it('is reported again if an app that cannot start loses its server', () => {
    expect(received([70, starting], [90, gamma]).map(([seconds]) => seconds)).toEqual([60, 100]);
  });

  it.each([
    ['the same server fails again', [45, alpha], [5, starting], [10], [90, alpha]],
    ['the new cause is brief', [45, alpha], [20, gamma], [90, alpha]],
    ['the new cause is interrupted', [45, alpha], [20, gamma], [20], [20, gamma]],
    ['the first alert names the new cause', [20, alpha], [90, gamma]],
    ['an earlier release stored no cause', [45, { ...alpha, cause: undefined }], [90, alpha]],
  ])('is reported only once if %s', (_, ...phases) => {
    expect(received(...phases)).toHaveLength(1);
  });

  it('bypasses the hourly limit although the previous recovery is unsent', () => {
    const isUrgent = (next) =>
      hasOutage([
        { what: 'ended', incident: { ...alpha, endedMs: 1 } },
        { what: 'begun', incident: { ...next, endedMs: null } },
      ]);
    expect([alpha, starting, gamma].filter(isUrgent)).toEqual([gamma]);
  });
});
