/** The shop as the process `worker`. Run it with the URL of the database. It ends with its parent. */
import { postgresJournal, startTree } from '../../../runtime/actors.ts';
import { shopOf } from './shop.ts';

const journal = postgresJournal({ url: process.argv[2], name: 'worker', leaseMs: 60_000 });
await startTree(shopOf({ keyed: { log: { keepMs: Infinity } } }), { journal, logger: false });

process.on('disconnect', () => process.exit());
process.send('ready');
