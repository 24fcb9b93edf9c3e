import { expect, test, type Page } from '@playwright/test';
import { modelTests } from 'mycelium-actors/testing';
import { bookshopMachine, statusOf } from './bookshop.machine.ts';

const { cases, uncovered } = modelTests(bookshopMachine, {
  casePer: 'journey',
  journeys: { 'buys two books': ['Add', 'Add', 'Check out', 'Pay'] },
  internal: ['confirmed'],
  sendIgnored: false,
  sut: async (page: Page) => {
    await page.goto('/');
    return {
      apply: ({ type }) => page.getByRole('button', { name: type }).click(),
      check: (state) => expect(page.getByRole('status')).toHaveText(statusOf(state)),
    };
  },
});

for (const { name, run } of cases) test(name, ({ page }) => run(page));
test('covers every transition', () => expect(uncovered).toEqual([]));
