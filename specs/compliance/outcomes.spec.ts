import { beforeEach, describe, onTestFinished } from 'vitest';
import { startTree } from '../../runtime/index.ts';
import { journalInMemory, shopOf } from '../support/keyed/shop.ts';
import { outcomesSuite, tillMachine } from './outcomes.suite.ts';

let journal;
beforeEach(() => {
  journal = journalInMemory();
  return () => journal.close();
});

async function start(spec) {
  const tree = await startTree(spec, { journal, logger: () => {} });
  onTestFinished(() => tree.stop());
  return tree;
}

const shopWith = (resume) => ({
  id: 'shop',
  type: 'supervisor',
  children: [{ id: 'till', logic: tillMachine, resume, restart: 'transient' }],
});

describe('the outcomes of a durable actor', () =>
  outcomesSuite('shop/till', () => start(shopWith('snapshot'))));

describe('the outcomes of a keyed actor in SQLite', () =>
  outcomesSuite('shop/order/42', () => start(shopOf({ logic: tillMachine }))));
