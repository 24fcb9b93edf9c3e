/** The edit, restart, look loop: a script under `node --watch`, and one tab in Chromium. */
import { spawn } from 'node:child_process';
import { once } from 'node:events';
import { readdirSync, statSync, writeFileSync } from 'node:fs';
import { describe, expect, it } from 'vitest';
import { openPage } from '../support/browser.ts';
import { faultsOf } from '../support/inspector/page-world.ts';
import { bearer } from '../support/inspector/session.ts';
import { needs } from '../support/needs.ts';
import { scratch } from '../support/scratch.ts';
import { until } from '../support/until.ts';

const script = (state: string, editor = ''): string => `
import { startTree } from '${new URL('../../runtime/library/start-tree.ts', import.meta.url)}';
import { createMachine } from '${import.meta.resolve('xstate')}';
const drop = () => { throw new Error('It fell.'); };
const logic = createMachine({
  id: 'order', context: { parcel: 'parcel-4711' }, initial: '${state}',
  states: { ${state}: { on: { deliver: 'delivered', drop: { actions: drop } } }, delivered: { type: 'final' } },
});
process.env.MESH_EDITOR_URL = '${editor}';
const children = [{ id: 'till', logic }, { id: 'first', logic, restart: 'temporary' }];
const tree = await startTree({ id: 'shop', type: 'supervisor', children }, { inspect: { allowSend: true }, logger() {} });
console.log(tree.inspector.url);`;

describe('the inspector under node --watch', needs('chromium'), () => {
  it('shows ended actors and a crash, and follows an edit with nothing that can be replayed', async () => {
    using folder = scratch();
    const file = folder.file('my app.mjs');
    writeFileSync(file, script('firstDraft'));
    const env = { ...process.env, TMPDIR: folder.file('') };
    const watcher = spawn(process.execPath, ['--watch', file], { env });
    await using stack = new AsyncDisposableStack();
    stack.defer(async () => void (watcher.kill() && (await once(watcher, 'exit'))));
    let printed = '';
    watcher.stdout.on('data', (data) => (printed += data));
    const links = () => printed.match(/http:\S+/g) ?? [];
    await until(() => links().length === 1);
    const { page } = stack.use(await openPage(`${links()[0]}#/actors/shop/first`));
    const send = async (event: string) => {
      await page.getByRole('button', { name: event, exact: true }).click();
      await page.getByRole('button', { name: `Send ${event}` }).click();
    };

    await send('deliver');
    await page.getByRole('treeitem', { name: /Ended \(1\)/ }).waitFor();
    await page.locator('.state.lit[data-state=delivered]').waitFor();
    await page.getByText('parcel-4711').waitFor();

    await page.getByRole('treeitem', { name: /till/ }).click();
    await send('drop');
    const banner = page.locator('[data-fact=last-error]');
    await banner.getByRole('link', { name: 'Previous incarnation' }).click();
    await banner.getByText(/Crashed .* on drop in state firstDraft/).waitFor();
    const href = () => banner.getByRole('link', { name: 'my app.mjs:4' }).getAttribute('href');
    const location = `${folder.file('my%20app.mjs')}:4:28`;
    expect(await href()).toBe(`vscode://file${location}`);
    expect(await faultsOf(page)).toEqual([]);

    const sent: { id: string; token: string | null }[] = [];
    page.on('request', (request) => {
      const id = request.headers()['authorization']?.replace('Bearer', '').trim();
      if (id) sent.push({ id, token: request.postData() });
    });
    const edit = async (state: string) => {
      writeFileSync(file, script(state, 'zed://file/'));
      await page.locator(`.state.lit[data-state=${state}]`).waitFor();
    };
    await edit('secondDraft');
    await page.getByText('The script restarted').waitFor();
    expect(page.url()).toMatch(/#\/actors\/shop\/till$/);
    await send('drop');
    expect(await href()).toBe(`zed://file${location}`);

    // What the page sent to one run opens neither the next run nor another session.
    const open = async (id: string, body: string | null) =>
      (
        await fetch(new URL('/api/session', links()[0]), {
          method: 'POST',
          headers: bearer(id),
          body,
        })
      ).status;
    const earlier = [...sent];
    expect(await open('f'.repeat(64), earlier.find(({ token }) => token).token)).toBe(401);
    await edit('thirdDraft');
    for (const { id, token } of earlier) expect(await open(id, token ?? '')).toBe(401);
    const kept = folder.file(`mycelium-inspector-${process.getuid()}`);
    expect(readdirSync(kept).map((name) => statSync(`${kept}/${name}`).mode & 0o777)).toEqual([
      0o600,
    ]);
  });
});
