import { once } from 'node:events';
import { createServer } from 'node:http';
import type { AddressInfo } from 'node:net';
import { startTree } from 'mycelium-actors';
import { toPromise } from 'xstate';
import { crawlerMachine } from './machines/crawler.machine.ts';

const pages = new Map([
  ['/', '<a href="/news">News</a> <a href="/about">About</a>'],
  ['/news', '<a href="/">Home</a> <a href="/lost">Older</a>'],
  ['/about', '<a href="news">News</a>'],
]);
const site = createServer(({ url = '' }, response) => {
  response.writeHead(pages.has(url) ? 200 : 404).end(pages.get(url));
});
await once(site.listen(0, '127.0.0.1'), 'listening');
const url = `http://127.0.0.1:${(site.address() as AddressInfo).port}/`;

const tree = await startTree({
  id: 'search',
  type: 'supervisor',
  children: [{ id: 'crawler', logic: crawlerMachine, input: { url } }],
});
const crawler = tree.actor('search/crawler');

const { read, broken } = await toPromise(crawler);
for (const page of read) console.log(`read ${new URL(page).pathname}`);
for (const page of broken) console.log(`broken ${new URL(page).pathname}`);
site.close();
