/** Stepping through a machine that is not running, in Chromium. */
import { spawn } from 'node:child_process';
import { existsSync, writeFileSync } from 'node:fs';
import { describe, expect, it, onTestFinished } from 'vitest';
import { createMachine } from 'xstate';
import { inspectMachine } from '../../runtime/actors.ts';
import { openPage } from '../support/browser.ts';
import { faultsOf } from '../support/inspector/page-world.ts';
import { needs } from '../support/needs.ts';
import { scratch } from '../support/scratch.ts';
import { until } from '../support/until.ts';

const ACTORS = new URL('../../runtime/actors.ts', import.meta.url);
const light = (redMs: number, more = '', above = '') => `
${above && "import 'absent';"}
import { writeFileSync } from 'node:fs';
import { createMachine } from '${import.meta.resolve('xstate')}';
export const light = createMachine({ id: 'light', initial: 'red', states: {
  red: { entry: () => writeFileSync(new URL('started', import.meta.url), ''), after: { ${redMs}: 'green' } },
  green: { on: { slow: [${above}{ guard: ({ event }) => event.cars < 3, target: 'yellow' }] } },
  yellow: { after: { 1000: 'red' }, ${more} },
} });`;
// After a failed import, the loader would compile all of the library's sources.
const BUILT = new URL('../../dist/runtime/actors.js', import.meta.url);
const script = (call: string, library = ACTORS) => `
import { light } from './light.mjs';
import { inspectMachine, startTree } from '${library}';
${call}`;

describe('inspectMachine', needs('chromium'), () => {
  it("steps through a script's machine without starting its tree, and keeps the position after an edit", async () => {
    using dir = scratch();
    writeFileSync(dir.file('light.mjs'), light(3_000));
    writeFileSync(
      dir.file('app.mjs'),
      script(
        `await startTree({ id: 'street', children: [{ id: 'light', logic: light }] });`,
        BUILT,
      ),
    );
    const inspector = await inspectMachine(dir.file('app.mjs'));
    onTestFinished(() => inspector.close());
    await using opened = await openPage(inspector.url);
    const { page } = opened;
    const click = (name: string) => page.locator('svg.chart').getByRole('button', { name }).click();
    const litIs = (id: string) => page.locator(`.state.lit[data-state=${id}]`).waitFor();
    await click('after 3 s');
    await click('slow');
    await litIs('yellow');
    await page.getByText('forced; the guard returned false').waitFor();
    await page.getByLabel('Event data').fill('{"cars": 1}');
    await page.getByText('forced;').waitFor({ state: 'detached' });
    expect(await faultsOf(page)).toEqual([]);

    writeFileSync(dir.file('light.mjs'), light(5_000, 'on: {'));
    await page.getByRole('alert').getByText('SyntaxError').waitFor();
    writeFileSync(dir.file('light.mjs'), light(5_000, "on: { hurry: 'green' }"));
    await page.getByRole('button', { name: 'hurry' }).waitFor();
    await litIs('yellow');
    writeFileSync(
      dir.file('light.mjs'),
      light(5_000, 'on: { honk: {} }', "{ guard: () => false, target: 'red' },"),
    );
    await page.getByText("'absent' in").waitFor();
    await page.getByRole('checkbox', { name: /slow .2/, checked: true }).waitFor();
    expect(await page.getByLabel('Event data').inputValue()).toContain('"cars": 1');

    await page.getByRole('button', { name: 'honk' }).dblclick();
    expect(await page.getByRole('list', { name: 'Steps' }).getByText('honk').count()).toBe(1);
    await click('after 1 s');
    await litIs('red');
    await page.getByRole('button', { name: 'Back' }).click();
    await page.reload();
    await litIs('yellow');
    expect(existsSync(dir.file('started'))).toBe(false);
    expect((await fetch(`http://127.0.0.1:${inspector.port}/api/stepper`)).status).toBe(401);
  });

  it('follows a restart of a script that passes the machine itself', async () => {
    using dir = scratch();
    writeFileSync(dir.file('light.mjs'), light(3_000));
    writeFileSync(dir.file('app.mjs'), script('console.log((await inspectMachine(light)).url);'));
    const child = spawn(process.execPath, ['--watch', 'app.mjs'], {
      cwd: dir.path,
      stdio: ['ignore', 'pipe', 'inherit'],
    });
    onTestFinished(() => void child.kill());
    let printed = '';
    child.stdout.on('data', (chunk) => (printed += chunk));
    await until(() => /http\S+\n/.test(printed), 'the link');
    await using opened = await openPage(/http\S+/.exec(printed)[0]);
    await opened.page.getByRole('button', { name: 'after 3 s' }).click();
    writeFileSync(dir.file('light.mjs'), light(5_000));
    await opened.page.locator('svg.chart text', { hasText: 'after 5 s' }).waitFor();
    await opened.page.locator('.state.lit[data-state=green]').waitFor();
  });

  it('marks a guessed input, and lets the user edit it', async () => {
    const parcel = createMachine({
      context: ({ input }) => ({ town: input.town, note: undefined }),
    });
    const inspector = await inspectMachine(parcel);
    onTestFinished(() => inspector.close());
    await using opened = await openPage(inspector.url);
    const { page } = opened;

    await page.getByText('guessed', { exact: true }).waitFor();
    expect(await page.getByLabel('Input').inputValue()).toContain('"town"');
    await page.getByLabel('Input').fill('{"town": "Oslo"}');
    await page.getByText('guessed', { exact: true }).waitFor({ state: 'detached' });
    expect(await page.locator('.json .text').allTextContents()).toEqual(['"Oslo"']);
  });

  it('begins with the events of startWith, and says how to reconnect after a restart', async () => {
    const states = { idle: { on: { skip: 'lost', connect: 'ready' } }, ready: {}, lost: {} };
    const inspector = await inspectMachine(createMachine({ initial: 'idle', states }), {
      startWith: ['connect'],
    });
    onTestFinished(() => inspector.close());
    await using opened = await openPage(inspector.url);

    await opened.page.locator('.state.lit[data-state=ready]').waitFor();
    await inspector.close();
    await opened.page.getByRole('alert').getByText('open the new link').waitFor();
  });

  it('rejects a file that cannot be loaded', async () => {
    using dir = scratch();
    writeFileSync(dir.file('exits.mjs'), 'process.exit(3)');
    for (const name of ['absent.mjs', 'exits.mjs'])
      await expect(inspectMachine(dir.file(name))).rejects.toMatchObject({
        code: 'MESH_ERR_CHART_MODULE',
      });
  });
});
