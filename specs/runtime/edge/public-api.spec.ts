/**
 * The edge makes connections by parts of Node that no version promises. These are the specs of all that passes them,
 * once more by the public API.
 */
import { afterAll, beforeAll, describe } from 'vitest';
import { api } from './edge-world.ts';

beforeAll(() => {
  api.isPublic = true;
});
afterAll(() => {
  api.isPublic = false;
});

describe('the edge through the public API', { tags: ['slow'] }, async () => {
  // The query makes them modules of their own: the process may have run those files already.
  await import('./limits.spec.ts?public-api');
  await import('./client-connection/smuggling.spec.ts?public-api');
  for (const suite of ['forwarding', 'responses', 'retry', 'streaming', 'websocket'])
    await import(`./exchange/${suite}.spec.ts?public-api`);
});
