import { describe, expect, it } from 'vitest';
import { launchBrowser } from '../support/browser.ts';
import { pageWorld } from '../support/inspector/page-world.ts';
import { needs } from '../support/needs.ts';

describe('the inspector in Chromium', needs('chromium'), () => {
  it('shows the selected actor, and highlights its states and its last transition', async () => {
    await using browser = await launchBrowser();
    await using at = await pageWorld(browser);
    await at.select('door');
    expect(await at.lit()).toEqual(['closed']);
    at.tree.send('house/door', { type: 'knock' });
    at.tree.send('house/door', { type: 'open' });
    await at.litIs('open');
    expect(await at.lit()).toEqual(['open']);
    const taken = at.page.locator('.edge.taken');
    expect(await taken.getAttribute('data-transition')).toBe('closed|open|0');
    expect(await taken.locator('.flow').count()).toBe(1);
    expect(at.page.url()).toMatch(/#\/actors\/house\/door$/);
    expect(await at.page.locator('.field.changed').allInnerTexts()).toEqual(['opened 1']);
    expect(await at.page.locator('.json .secret').count()).toBe(1);
    expect(at.errors).toEqual([]);
  });
});
