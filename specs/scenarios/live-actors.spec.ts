/**
 * Follows the tutorial in docs/live-actors.md with three pages in Chromium. Its mesh then goes through kills and
 * releases while the pages keep writing, and each page must show every message once and in order.
 */
import { mkdirSync, readFileSync, writeFileSync } from 'node:fs';
import { once } from 'node:events';
import { connect as connectHttp2 } from 'node:http2';
import { dirname } from 'node:path';
import { Readable } from 'node:stream';
import { execa } from 'execa';
import { describe, expect, it } from 'vitest';
import { connect } from '../../runtime/library/live/client.ts';
import { launchBrowser } from '../support/browser.ts';
import { ROOT, builtPackage, needsRegistry } from '../support/built-package.ts';
import { postgresImage } from '../support/debian-images.ts';
import { blocksOf } from '../support/docs/markdown.ts';
import { processesIn } from '../support/docs/processes-in.ts';
import { runDocument } from '../support/docs/run-document.ts';
import { MESH_MAIN, mesh } from '../support/mesh/command.ts';
import { freePort } from '../support/mesh/free-port.ts';
import { needs } from '../support/needs.ts';
import { repetitions } from '../support/repetitions.ts';
import { minimalEnv } from '../support/run-folder.ts';
import { put, scratch } from '../support/scratch.ts';
import { eventually, until } from '../support/until.ts';

const tools = needs('root', 'runc', 'skopeo', 'umoci', 'pasta', 'postgres', 'chromium');
const registry = await needsRegistry();
const tutorial = readFileSync(`${ROOT}docs/live-actors.md`, 'utf8');
const sourceOf = (name) => blocksOf(tutorial).find(({ path }) => path === name).text;
const PINNED = {
  'xstate hono @hono/node-server zod pg':
    '--no-audit xstate@5.33.5 hono@5.0.9 @hono/node-server@2.2.0 zod@4.7.4 pg@8.23.1',
  'esbuild react react-dom @xstate/react':
    '--no-audit esbuild@0.28.2 react@19.3.1 react-dom@19.3.1 @xstate/react@6.1.0',
};
const USERS = ['manager', 'ann', 'bob'];
const REPLY = 'agent: I am sorry about that. I will ask a manager.';

/** Runs in the page. It loses every fifth answer, and records what the page ever shows. */
function instrument() {
  const real = fetch;
  const seen = { posts: 0, lost: 0, drafts: [], notices: [], rewrites: [], messages: [] };
  globalThis.seen = seen;
  globalThis.fetch = async (url, init) => {
    const response = await real(url, init);
    if (init.method !== 'POST' || ++seen.posts % 5 > 0) return response;
    seen.lost++;
    throw new TypeError('The answer was lost.');
  };
  const note = (list, text) => text && !list.includes(text) && list.push(text);
  new MutationObserver(() => {
    const now = Array.from(document.querySelectorAll('li'), (item) => item.textContent);
    if (seen.messages.some((text, at) => now[at] !== text)) seen.rewrites.push(now.length);
    seen.messages = now;
    note(seen.drafts, document.querySelector('blockquote')?.textContent);
    note(seen.notices, document.querySelector('output')?.textContent);
  }).observe(document, { subtree: true, childList: true, characterData: true });
}

/** Runs in the page. It writes numbered messages until `isOver` is set, and resolves with their count. */
async function keepWriting(user) {
  const input = document.querySelector('input');
  let count = 0;
  // Painting would take most of the browser's time.
  document.body.hidden = true;
  while (!globalThis.isOver) {
    input.value = String(count);
    input.form.requestSubmit();
    while (!globalThis.seen.messages.includes(`${user}: ${count}`) || input.value)
      await new Promise((resolve) => setTimeout(resolve, 1500));
    count++;
  }
  document.body.hidden = false;
  return count;
}

const seenBy = (page) => page.evaluate('seen');
/** Polls inside the page, which costs far less than a call from here. */
const untilPage = (page, condition) => page.waitForFunction(condition, null, { polling: 200 });
const untilShown = (pages, text) =>
  eventually(async () => {
    for (const page of pages) expect((await seenBy(page)).messages.at(-1)).toBe(text);
  });

async function openPages(browser, origin) {
  const pages = [];
  for (const user of USERS) {
    const page = await browser.newPage({ viewport: { width: 300, height: 100 } });
    page.setDefaultTimeout(0);
    await page.addInitScript(instrument);
    await page.goto(`${origin}/?user=${user}`);
    await untilPage(page, `seen.notices.includes('live')`);
    pages.push(page);
  }
  return pages;
}

async function askForRefund(pages) {
  const [manager, ann] = pages;
  await ann.fill('input', 'I want a refund');
  await ann.press('input', 'Enter');
  await untilShown(pages, REPLY);
  const labels = [await manager.textContent('button'), await ann.textContent('button')];
  expect(labels).toEqual(['Approve $20', 'Approve ']);
}

async function approve(pages) {
  await pages[0].click('button');
  await untilShown(pages, 'agent: Refunded $20.');
}

/** Follows the room with ten streams on one HTTP/2 connection to the proxy. */
function followOverHttp2(port) {
  const session = connectHttp2(`http://127.0.0.1:${port}`).on('error', () => {});
  async function fetch(path, { method = 'GET', headers, body, signal }) {
    const head = { ':method': method, ':path': path, ':authority': `chat.localhost:${port}` };
    const stream = session.request({ ...head, ...headers }, { signal }).end(body);
    const [{ ':status': status }] = await once(stream, 'response');
    return new Response(Readable.toWeb(stream), { status });
  }
  const refs = Array.from({ length: 10 }, () => connect('/rooms/lobby?user=eve', { fetch }));
  const subscriptions = refs.map((ref) => ref.subscribe(() => {}));
  const dispose = () => (subscriptions.forEach((one) => one.unsubscribe()), session.destroy());
  return { refs, fetch, [Symbol.dispose]: dispose };
}

/** Continues where the tutorial ends, after its refused release. */
async function killAndRelease(cwd, pages) {
  const run = (...args) => mesh(args, { cwd });
  const json = async (...args) => JSON.parse((await run(...args, '--json')).stdout);
  async function untilWritten() {
    const before = await pages[0].evaluate('seen.messages.length');
    for (const page of pages) await untilPage(page, `seen.messages.length > ${before + 3}`);
  }

  const killed = new Set();
  while (killed.size < repetitions(1, 3)) {
    let pid;
    await until(
      async () => {
        const instances = (await json('ps')).filter(({ app }) => app === 'chat');
        if (instances.filter((one) => one.pid && !killed.has(one.pid)).length !== 2) return false;
        await untilWritten();
        const [{ process: owner }] = await json(
          'cluster',
          'ls',
          '--find',
          'lobby',
          '--app',
          'chat',
        );
        pid = instances.find(({ node }) => owner?.includes(`/${node}/`))?.pid;
        return pid > 0;
      },
      'the owner of the room',
      120_000,
    );
    process.kill(pid, 'SIGKILL');
    killed.add(pid);
    await untilWritten();
  }

  const [room, server] = [sourceOf('room.js'), sourceOf('server.js')];
  async function release(files, refusal, args = ['run', 'chat', '.']) {
    put(cwd, { 'room.js': room, 'server.js': server, 'mesh.json': '{}', ...files });
    const { exitCode, stderr } = await run(...args);
    expect(exitCode, stderr).toBe(refusal ? 1 : 0);
    expect(stderr).toMatch(refusal ?? '2 of 2 instances');
    await untilWritten();
    return stderr;
  }
  const second = room.replace("version: '1'", "version: '2'");
  const faulty = (route, health) => ({
    'room.js': second,
    'server.js': server.replace('new Hono()', `new Hono().${route}`),
    'mesh.json': JSON.stringify({ health }),
  });
  const renamed = "meta: { renamed: { states: { approval: 'review' } } }, initial:";
  // The two releases after these also cover a success and a revert during the trial.
  if (repetitions(0, 1) > 0) {
    await release({ 'room.js': room.replace('Thank you', 'Thanks') });
    await release(
      faulty("get('/', (c) => c.text('', 500))", { startTimeoutMs: '8s' }),
      /health check/,
    );
  }
  await release(
    faulty("post('*', () => process.exit(7))", { stableMs: '40s' }),
    /exited with code 7/,
  );
  // The view fails only for the stored room that nobody follows.
  const output = await release({
    'server.js': server.replace(
      '=> ({ messages,',
      `=> (messages[0] === 'eve: old' && draft.lines.length, { messages,`,
    ),
    'room.js': second.replaceAll('approval', 'review').replace('initial:', renamed),
  });
  expect(output).toMatch(/The view of room throws for stored actors, such as room\/old/);
  await release({}, /version 2/, ['rollback', 'chat']);
}

describe('the tutorial for live actors', () => {
  it('has a server of at most 15 lines', () => {
    expect(sourceOf('server.js').split('\n').length).toBeLessThanOrEqual(15);
  });

  it(
    'works, and shows every message once and in order through kills, good releases and refused ones',
    { ...tools, ...registry },
    async () => {
      using folder = scratch();
      await using browser = await launchBrowser();
      const [cwd, bin] = [folder.file('chat'), folder.file('bin')];
      for (const path of [cwd, bin]) mkdirSync(path);
      const script = `#!/bin/sh\nexec '${process.execPath}' '${MESH_MAIN}' "$@"\n`;
      writeFileSync(`${bin}/mesh`, script, { mode: 0o755 });
      const packing = ['pack', '--silent', (await builtPackage()).actors];
      const { stdout: tarball } = await execa('npm', packing, { cwd: folder.path });
      const [appPort, meshPort] = [await freePort(), await freePort()];
      // npm needs the developer's settings for the registry.
      const inherited = Object.entries(process.env).filter(
        ([name]) =>
          !/^(MESH_|DATABASE_URL$|PORT$|npm_(?!config_(prefer_offline|registry)))/.test(name),
      );
      const PATH = [bin, dirname(process.execPath), process.env['PATH']].join(':');
      const env = { ...Object.fromEntries(inherited), ...minimalEnv(), PATH, NO_COLOR: '1' };
      const replace = {
        ...PINNED,
        3000: String(appPort),
        8080: String(meshPort),
        '$(npm run -s --prefix ../mycelium-mesh pack:actors)': folder.file(tarball),
        '$ mesh db add postgres': `$ mesh db add postgres --image ${await postgresImage(folder.file('postgres'))}`,
      };
      const follow = async (text, steps) => {
        const afterBlock = async (block) => {
          const step = Object.keys(steps).find((command) => block.text.includes(command));
          await steps[step]?.();
        };
        expect((await runDocument(text, { cwd, env, replace, afterBlock })).join('\n')).toBe('');
      };
      const [local, deployed] = tutorial.split('## Deploy it on two instances');

      await follow(local, {
        async 'npm start'() {
          const pages = await openPages(browser, `http://127.0.0.1:${appPort}`);
          await askForRefund(pages);
          const { drafts } = await seenBy(pages[2]);
          expect(drafts.length).toBeGreaterThan(0);
          expect(drafts.filter((draft) => !REPLY.startsWith(`agent: ${draft}`))).toEqual([]);
          await pages[1].click('button');
          await until(async () => (await seenBy(pages[1])).notices.includes('Not allowed.'));
          await approve(pages);
          for (const page of pages) await page.close();
        },
      });

      let pages, writing;
      await follow(deployed, {
        async '--min 2'() {
          pages = await openPages(browser, `http://chat.localhost:${meshPort}`);
          await askForRefund(pages);
          writing = Promise.all(pages.map((page, at) => page.evaluate(keepWriting, USERS[at])));
          writing.catch(() => {
            // If the spec fails earlier, closing the browser rejects this promise.
          });
        },
        async 'still serving'() {
          using http2 = followOverHttp2(meshPort);
          await connect('/rooms/old?user=eve', { fetch: http2.fetch }).send({
            type: 'say',
            text: 'old',
          });
          await killAndRelease(cwd, pages);
          for (const page of pages) await page.evaluate('globalThis.isOver = true');
          const counts = await writing;
          expect(await http2.refs[0].send({ type: 'approve' })).toEqual({ isHandled: false });
          await approve(pages);

          const { messages } = await seenBy(pages[0]);
          expect(messages).toHaveLength(3 + counts.reduce((sum, one) => sum + one));
          for (const [at, user] of USERS.entries()) {
            const own = messages.slice(1).filter((text) => text.startsWith(user));
            expect(own).toEqual(Array.from({ length: counts[at] }, (_, n) => `${user}: ${n}`));
            const seen = await seenBy(pages[at]);
            expect(seen).toMatchObject({ messages, rewrites: [] });
            expect(seen.lost).toBeGreaterThan(0);
            expect(seen.notices.filter((text) => text !== 'offline')).toEqual([
              'connecting',
              'live',
            ]);
          }
          await eventually(() => {
            for (const ref of http2.refs)
              expect(ref.getSnapshot().context.messages).toEqual(messages);
          });
          for (const page of pages) await page.close();
        },
      });
      expect(processesIn(folder.path)).toEqual([]);
    },
  );
});
