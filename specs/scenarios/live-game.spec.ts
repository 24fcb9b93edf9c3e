/** A card game with a lobby, cookie sessions and hidden hands, in Chromium on two instances. */
import { fileURLToPath } from 'node:url';
import { build } from 'rolldown';
import { beforeAll, describe, expect, it } from 'vitest';
import { launchBrowser } from '../support/browser.ts';
import { startGameSite } from '../support/live/game-site.ts';
import { needs } from '../support/needs.ts';
import { repetitions } from '../support/repetitions.ts';
import { eventually, until } from '../support/until.ts';

/** Runs in the page. It follows the URLs in `?follow`. A headless browser hides no tab, so `show` does that. */
function followAll() {
  globalThis.show = (value) => {
    Object.defineProperty(document, 'visibilityState', { value, configurable: true });
    document.dispatchEvent(new Event('visibilitychange'));
  };
  addEventListener('load', () => {
    globalThis.seen = [];
    globalThis.refs = new URLSearchParams(location.search)
      .getAll('follow')
      .map((url) => globalThis.client.connect(url));
    for (const ref of globalThis.refs) ref.subscribe((snapshot) => globalThis.seen.push(snapshot));
  });
}

const untilPage = (page, condition) => until(() => page.evaluate(condition), condition);
/** Each ref has been live. On a busy computer, slow polls may keep them from being live together. */
const untilLive = (page) => untilPage(page, `refs.every((ref) => ref.getSnapshot().context)`);
const untilShown = (page, at, expected) =>
  eventually(async () =>
    expect(await page.evaluate(`refs[${at}].getSnapshot()`)).toMatchObject(expected),
  );
const play = (page, at) =>
  page.evaluate(`refs[${at}].send({ type: 'play' }).catch(({ code }) => code)`);
const [LOBBY, GAME] = [0, 1];
/** On a busy computer, a reconnect may outlast the grace period, so only a user's last event counts. */
const untilVisits = (page, ...expected) =>
  eventually(async () => {
    const visits = await page.evaluate(`refs[${LOBBY}].getSnapshot().context`);
    const latest = new Map(visits.map((visit) => [visit.slice(1), visit]));
    expect([...latest.values()]).toEqual(expected);
  });

describe('a live game', needs('postgres', 'chromium', 'openssl'), () => {
  let site, browser, bundle;
  beforeAll(async () => {
    const input = fileURLToPath(new URL('../../runtime/library/live/client.ts', import.meta.url));
    const output = { format: 'iife', name: 'client' };
    [{ code: bundle }] = (await build({ input, platform: 'browser', write: false, output })).output;
    site = await startGameSite();
    // Unlike localhost, this name is not a secure context over plain HTTP.
    browser = await launchBrowser(
      '--host-resolver-rules=MAP game.test 127.0.0.1',
      '--no-proxy-server',
      '--renderer-process-limit=1',
    );
    return async () => (await browser.close(), site[Symbol.asyncDispose]());
  });

  async function signIn(name, protocol = 'HTTP/1.1') {
    const viewport = { width: 100, height: 100 };
    const profile = await browser.newContext({
      baseURL: site[protocol],
      ignoreHTTPSErrors: true,
      viewport,
    });
    profile.setDefaultTimeout(120_000);
    await profile.addInitScript(`${bundle}; globalThis.client = client; (${followAll})()`);

    async function open(...urls) {
      const page = await profile.newPage();
      await page.goto(`/login?name=${name}&follow=${urls.join('&follow=')}`);
      await untilLive(page);
      return page;
    }
    return { open, profile, [Symbol.asyncDispose]: () => profile.close() };
  }

  it.each([
    [10, 'HTTP/1.1', 3],
    // Six tabs already follow more actors than one connection has streams.
    [repetitions(6, 10), 'HTTP/2', 50],
  ])('works in %i tabs with 20 actors each over %s', async (count, protocol, streams) => {
    await using ann = await signIn('ann', protocol);
    const tabs = [];
    for (let tab = count; tab > 0; tab--) {
      await tabs.at(-1)?.evaluate(`show('hidden')`);
      const games = Array.from({ length: 18 }, (_, n) => `/game/${tab}-${n}`);
      tabs.push(await ann.open(...games, `/game/shared-${streams}`, `/lobby/${streams}`));
    }
    const [first, last] = [tabs[0], tabs.at(-1)];
    expect(await last.evaluate(`'locks' in navigator`)).toBe(protocol === 'HTTP/2');
    await eventually(() => {
      expect(site.streams.size).toBe(streams);
      expect(Array.from(site.streams, ({ path }) => path)).toContain('/game/1-0');
    });

    expect(await play(first, 18)).toMatchObject({ isHandled: true });
    for (const page of [first, last]) await untilShown(page, 18, { context: { pile: ['A1'] } });
    // On a busy computer, the gap between two polls may count as an absence.
    await untilShown(last, 19, { connection: 'live', context: expect.arrayContaining(['+ann']) });
    await last.evaluate(`(refs[20] = client.connect('/game/private')).subscribe(() => {})`);
    await untilShown(last, 20, { refusal: { status: 403, message: 'This table is private.' } });

    await last.close();
    await until(() => !site.streams.values().some(({ path }) => path.startsWith('/game/1-')));
    await until(() => site.streams.size === streams);
  });

  it('continues through dead streams, a new sign-in, a kill, a release and a ban', async () => {
    await using annUser = await signIn('ann');
    await using bobUser = await signIn('bob', 'HTTP/2');
    await using eveUser = await signIn('eve');
    const ann = await annUser.open('/lobby/main', '/game/main');
    await untilShown(ann, LOBBY, { version: '1' });
    await untilVisits(ann, '+ann');
    const bob = await bobUser.open('/lobby/main', '/game/main/private');
    await untilVisits(ann, '+ann', '+bob');
    await bob.reload();
    await untilLive(bob);

    for (const stream of site.streams) if (stream.path.startsWith('/game')) stream.silence();
    await play(ann, GAME);
    await untilShown(ann, GAME, { context: { pile: ['A1'] } });
    await bobUser.profile.setOffline(true);
    await untilShown(bob, GAME, { connection: 'offline', context: { pile: [] } });
    await bobUser.profile.setOffline(false);
    await untilShown(bob, GAME, { context: { hand: ['B1', 'B2', 'B3'], pile: ['A1'] } });

    await bobUser.profile.clearCookies();
    await untilShown(bob, LOBBY, {
      refusal: { status: 200, message: expect.stringContaining('/login') },
    });
    expect(await play(bob, GAME)).toBe('MESH_ERR_LIVE_REFUSED');
    await untilVisits(ann, '+ann', '-bob');
    await bob.evaluate(
      `fetch('/login?name=bob').then(() => refs.forEach((ref) => ref.reconnect()))`,
    );
    await untilVisits(ann, '+ann', '+bob');
    await play(bob, GAME);

    // Eve's instance is killed before it can report that she has left.
    const eve = await eveUser.open('/lobby/main');
    await untilPage(ann, `refs[0].getSnapshot().context.includes('+eve')`);
    let killed;
    await until(
      () =>
        (killed = site.streams.values().find(({ cookie }) => cookie?.startsWith('session=eve'))),
    );
    await eve.close();
    await killed.instance.stop('SIGKILL');
    await play(ann, GAME);

    await Promise.all(['2', '2'].map(site.start));
    for (const instance of site.instances.slice(0, 2)) await instance.stop('SIGTERM');
    await play(bob, GAME);
    await untilPage(ann, `refs[0].getSnapshot().context.includes('-eve')`);
    const pile = ['A1', 'B1', 'A2', 'B2'];
    await untilShown(bob, GAME, { context: { pile } });

    await ann.evaluate(`refs[1].send({ type: 'ban', name: 'bob' })`);
    await untilShown(bob, GAME, { refusal: { status: 403 } });
    expect(await bob.evaluate('refs[1].getSnapshot().context')).toBeUndefined();
    expect(await play(bob, GAME)).toBe('MESH_ERR_LIVE_REFUSED');
    expect(await bob.evaluate('JSON.stringify(seen)')).not.toMatch(/A3|A4/);
    await untilShown(ann, LOBBY, { version: '2' });
    await untilVisits(ann, '+ann', '+bob', '-eve');
  });
});
