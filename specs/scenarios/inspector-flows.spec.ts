/** The Flows view in Chromium, with a mesh and two Coordinators behind one URL. */
import { describe, expect, it } from 'vitest';
import { flowToMermaid, listFlows, startInspector } from '../../runtime/index.ts';
import { openPage } from '../support/browser.ts';
import { CoordinatorFarm } from '../support/coordinator/real-coordinators.ts';
import { flowMesh, recoveredPair } from '../support/inspector/flows-world.ts';
import { download, faultsOf } from '../support/inspector/page-world.ts';
import { needs } from '../support/needs.ts';

describe('the Flows view', needs('chromium'), () => {
  it('follows the newest flow, shows the statechart at a step, and exports Mermaid', async () => {
    await using world = await flowMesh();
    await using opened = await openPage((await world.mesh.inspect({ flows: 'process' })).url);
    const { page } = opened;
    const list = page.getByRole('region', { name: 'Flows', exact: true });
    await page.getByRole('link', { name: 'Flows' }).click();
    await world.deploy('1.0.0');
    await page.getByRole('button', { name: /^RegisterEndpoint .* from Agent to Fabric/ }).waitFor();

    await using farm = new CoordinatorFarm();
    const { two } = await recoveredPair(farm);
    await page
      .getByRole('button', { name: 'State, from stateguard to recovery', exact: true })
      .click();
    await page.locator('.state.lit[data-state=ready]').waitFor();
    await page.getByRole('button', { name: /^ResetState/ }).press('Enter');
    await page.locator('.state.lit[data-state=recovering]').waitFor();
    expect(await faultsOf(page)).toEqual([]);
    const file = await download(page, () => page.getByTitle('Export as a Mermaid').click());
    expect(file.text).toBe(flowToMermaid(listFlows({ kind: 'recovery' }).at(-1)));

    // Selecting a step has turned follow mode off.
    await world.mesh.restart('hello');
    await list.getByRole('link', { name: /Restart hello/ }).waitFor();
    expect(await list.locator('[aria-current]').innerText()).toContain('Recover two from one');
    await page.getByRole('button', { name: 'Follow' }).click();
    await page.getByRole('heading', { name: /Restart hello/ }).waitFor();

    // By default, an inspector lists only the flows of its own tree, including earlier ones.
    const own = await startInspector(two.tree);
    await page.goto(own.invite());
    await page.getByRole('link', { name: 'Flows' }).click();
    await page.getByRole('heading', { name: 'Recover two from one' }).waitFor();
    expect(await list.innerText()).not.toContain('hello');
    expect(opened.errors).toEqual([]);
    await own.close();
  });
});
