/** The feed as a person uses it: real Chromium, a peer's real store. */
import type { Browser, Locator, Page, WebSocketRoute } from 'playwright-core';
import { beforeAll, describe, expect, it } from 'vitest';
import { launchBrowser, openPage } from '../support/browser.ts';
import { feedWorld } from '../support/gossip/feed-world.ts';
import { faultsOf } from '../support/inspector/page-world.ts';
import { needs } from '../support/needs.ts';
import { eventually, until } from '../support/until.ts';

const shown = (page: Page): Promise<string[]> => page.locator('li .text').allInnerTexts();

/** The stream can show a message before the response to its post clears the draft. */
const untilPosted = (box: Locator): Promise<void> =>
  eventually(async () => expect(await box.inputValue()).toBe(''));

describe('the feed in Chromium', needs('chromium'), () => {
  let browser: Browser;

  beforeAll(async () => {
    browser = await launchBrowser();
    return () => browser.close();
  });

  it('shows existing and arriving messages, newest first', async () => {
    await using at = await feedWorld();
    await at.source.post({ text: 'before' });
    await using open = await openPage(at.feed.invite(), browser);
    const { page } = open;
    await page.getByText('before').waitFor();
    await page.getByText('live', { exact: true }).waitFor();
    await at.source.post({ text: 'after\nin two lines' });
    await page.getByText('in two lines').waitFor();
    expect(await shown(page)).toEqual(['after\nin two lines', 'before']);
    expect(new URL(page.url()).search).toBe('');
    expect(open.errors).toEqual([]);
  });

  it("posts as the peer, also by keyboard, and renders a stranger's message as plain text", async () => {
    await using at = await feedWorld();
    await using open = await openPage(at.feed.invite(), browser);
    const { page } = open;
    const box = page.getByLabel('Post to everyone');
    expect(await page.getByRole('button', { name: 'Post' }).isDisabled()).toBe(true);
    await box.fill('hello');
    await page.getByRole('button', { name: 'Post' }).click();
    await page.locator('li .text', { hasText: 'hello' }).waitFor();
    await untilPosted(box);
    await box.fill('by keyboard');
    await box.press('Control+Enter');
    await page.locator('li .text', { hasText: 'by keyboard' }).waitFor();
    await untilPosted(box);
    await at.hear('<img src=x onerror="document.title=1"> \u202Eesrever');
    const strange = page.locator('li.unverified');
    await strange.waitFor();
    expect(await strange.locator('.text').innerText()).toContain('<img src=x');
    expect(await page.locator('li img').count()).toBe(0);
    expect(await page.locator('li .author').allInnerTexts()).toContain('this peer');
    expect(open.errors).toEqual([]);
  });

  it('searches all messages, including unloaded ones, and keeps matching new ones', async () => {
    await using at = await feedWorld();
    await at.source.post({ text: 'the Door is open' });
    await Promise.all(
      Array.from({ length: 210 }, (_, n) => at.source.post({ text: `noise ${n}` })),
    );
    await at.hear('which door?');
    await using open = await openPage(at.feed.invite(), browser);
    const { page } = open;
    const shows = (...texts: string[]) =>
      until(async () => String(await shown(page)) === String(texts), texts.join(', '));
    await page.getByText('live', { exact: true }).waitFor();
    await page.getByLabel('Search').fill('door');
    await page.getByLabel('Author').selectOption('me');
    await shows('the Door is open');
    await at.source.post({ text: 'the door is shut' });
    await shows('the door is shut', 'the Door is open');
    await page.getByLabel('Kind').selectOption('direct');
    await page.getByText('No messages match.').waitFor();
    expect(open.errors).toEqual([]);
  });

  it('marks a message as unverified until its author is known', async () => {
    await using at = await feedWorld();
    await using open = await openPage(at.feed.invite(), browser);
    const { page } = open;
    const received = await at.hear('who am I?');
    await page.getByText('unverified').waitFor();
    await at.meet(received);
    await page.getByText('unverified').waitFor({ state: 'detached' });
    expect(await shown(page)).toEqual(['who am I?']);
  });

  it('sends to one peer or to a group, even one joined while the page is open', async () => {
    await using at = await feedWorld();
    await at.meet(await at.hear('I am Ann'));
    await at.source.addPeer({ publicKey: at.strangerKey, name: 'ann' });
    await using open = await openPage(at.feed.invite(), browser);
    const { page } = open;
    const whom = page.getByLabel('Recipient');
    await whom.selectOption('ann only');
    await page.getByLabel('Send a message').fill('for your eyes');
    await page.getByRole('button', { name: 'Post' }).click();
    const sent = page.locator('li', { hasText: 'for your eyes' });
    await sent.getByText('to ann').waitFor();
    await untilPosted(page.getByLabel('Send a message'));
    await at.source.group({ name: 'family', change: 'create' });
    await whom.getByRole('option', { name: 'group family' }).waitFor({ state: 'attached' });
    await whom.selectOption('group family');
    await page.getByLabel('Send a message').fill('dinner at eight');
    await page.getByLabel('Send a message').press('Control+Enter');
    const dinner = page.locator('li', { hasText: 'dinner at eight' });
    await dinner.getByText('group family').waitFor();
    for (const [message, label] of [
      [sent, 'Reply to ann only'],
      [dinner, 'Reply to the group family'],
    ] as const) {
      await message.getByRole('button', { name: 'Reply' }).click();
      await page.getByLabel(label).waitFor();
      await page.getByRole('button', { name: 'Cancel' }).click();
    }
    await whom.selectOption('everyone');
    await page.getByLabel('Post to everyone').waitFor();
    expect(open.errors).toEqual([]);
  });

  it('replies to a message in its original conversation', async () => {
    await using at = await feedWorld();
    await at.meet(await at.hear('who is there?'));
    await using open = await openPage(at.feed.invite(), browser);
    const { page } = open;
    await page.locator('li', { hasText: 'who is there?' }).getByText('Reply').click();
    await page.getByLabel('Reply to everyone, in public').fill('it is me');
    await page.getByRole('button', { name: 'Post' }).click();
    const reply = page.locator('li', { hasText: 'it is me' });
    await reply.getByText('in reply to who is there?').waitFor();
    await page.getByLabel('Post to everyone').waitFor();
  });

  it('marks messages that arrived since the last visit', async () => {
    await using at = await feedWorld();
    await at.meet(await at.hear('new to you'));
    const mark = (page: Page) =>
      page.locator('li', { hasText: 'new to you' }).getByText('new', { exact: true });
    await using first = await openPage(at.feed.invite(), browser);
    await mark(first.page).waitFor();
    await until(async () => (await at.source.info()).unread === 0);
    await using second = await openPage(at.feed.invite(), browser);
    await second.page.getByText('new to you').waitFor();
    expect(await mark(second.page).count()).toBe(0);
  });

  it('mutes and blocks an author, and undoes both', async () => {
    await using at = await feedWorld();
    await at.source.post({ text: 'hello' });
    await at.meet(await at.hear('buy now'));
    const viewport = { width: 390, height: 844 };
    await using open = await openPage(at.feed.invite(), browser, { viewport });
    const { page } = open;
    const advert = page.locator('li', { hasText: 'buy now' });
    await advert.getByLabel('Actions for').click();
    expect(await faultsOf(page)).toEqual([]);
    expect(await page.evaluate('document.documentElement.scrollWidth')).toBe(390);
    await advert.getByRole('button', { name: 'Mute' }).click();
    await advert.waitFor({ state: 'detached' });
    expect(await shown(page)).toEqual(['hello']);
    await page.getByRole('button', { name: 'Unmute' }).click();
    await advert.getByLabel('Actions for').click();
    await advert.getByRole('button', { name: 'Block…' }).click();
    const dialog = page.getByRole('dialog');
    await dialog.getByText('rejects new ones').waitFor();
    await dialog.getByRole('button', { name: 'Block' }).click();
    await page.getByText('is blocked').waitFor();
    await advert.waitFor({ state: 'detached' });
    expect(await shown(page)).toEqual(['hello']);
    await page.getByRole('button', { name: 'Unblock' }).click();
    await page.getByText('is blocked').waitFor({ state: 'detached' });
    expect(open.errors).toEqual([]);
  });

  it('misses no message while its stream is disconnected', async () => {
    await using at = await feedWorld();
    await at.source.post({ text: 'one' });
    const context = await browser.newContext();
    const page = await context.newPage();
    const asked: string[] = [];
    const streams: WebSocketRoute[] = [];
    await page.routeWebSocket(/\/live/, (stream) => {
      asked.push(new URL(stream.url()).search);
      streams.push(stream);
      stream.connectToServer();
    });
    await page.goto(at.feed.invite());
    await page.getByText('live', { exact: true }).waitFor();
    await streams[0]?.close();
    await page.getByText('reconnecting').waitFor();
    for (const text of ['two', 'three']) await at.source.post({ text });
    await page.getByText('three').waitFor();
    expect(await shown(page)).toEqual(['three', 'two', 'one']);
    expect(asked).toEqual(['?after=1', '?after=1']);
    await context.close();
  });

  it('has no accessibility violations in axe, in light and dark mode', async () => {
    await using at = await feedWorld();
    await at.source.post({ text: 'hello' });
    await at.hear('a stranger');
    for (const colorScheme of ['light', 'dark'] as const) {
      await using open = await openPage(at.feed.invite(), browser, { colorScheme });
      const { page } = open;
      await page.getByText('unverified').waitFor();
      expect(await faultsOf(page)).toEqual([]);
    }
  });
});
