// @vitest-environment happy-dom
import { screen, waitFor } from '@testing-library/dom';
import { userEvent } from '@testing-library/user-event';
import { modelTests } from 'mycelium-actors/testing';
import { expect, it } from 'vitest';
import { bookshopMachine, statusOf } from './bookshop.machine.ts';
import { renderBookshop } from './page.ts';

const { cases, uncovered } = modelTests(bookshopMachine, {
  casePer: 'path',
  internal: ['confirmed'],
  sut: () => {
    const root = document.body.appendChild(document.createElement('main'));
    renderBookshop(root);
    return {
      apply: ({ type }) => userEvent.click(screen.getByRole('button', { name: type })),
      check: (state) =>
        waitFor(() => expect(screen.getByRole('status').textContent).toBe(statusOf(state))),
      dispose: () => root.remove(),
    };
  },
});

for (const { name, run } of cases) it(name, run);
it('covers every transition', () => expect(uncovered).toEqual([]));
