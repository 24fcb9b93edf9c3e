/** `mesh dev`, which is what `npm start` runs: from nothing to a served version, and back to nothing. */
import { describe, expect, it } from 'vitest';
import { processesIn } from '../support/docs/processes-in.ts';
import { end, mesh, startMeshCommand } from '../support/mesh/command.ts';
import { bannerOf } from '../support/mesh/dev-banner.ts';
import { scratch } from '../support/scratch.ts';
import { eventually } from '../support/until.ts';

describe('mesh dev', () => {
  it('serves the second version of its sample, and leaves no process after Ctrl-C', async () => {
    using folder = scratch();
    const options = { cwd: folder.path };
    const child = startMeshCommand(['dev', '--port', '0'], options);
    const { text, appUrl } = await bannerOf(child);
    expect(text).toContain('hello 1.0.0 is serving on 3 agents.');
    const links = text.match(/http:\S+token=[\w-]+/g);
    expect(text.indexOf(links[0])).toBeLessThan(text.indexOf('hello 1.0.0 is serving'));
    expect(links[1]).toBe(links[0]);
    const response = await fetch(`${appUrl}version`);
    expect(response.status).toBe(200);
    expect(await response.text()).toContain('2.0.0');
    // The instances of the first version may still be stopping.
    await eventually(async () => {
      const rows = JSON.parse((await mesh(['ps', '--json'], options)).stdout);
      const active = { app: 'hello', role: 'active' };
      expect(rows).toMatchObject([active, active, active]);
    });
    expect(await end(child, 'SIGINT')).toBe(130);
    expect(processesIn(folder.path)).toEqual([]);
  });
});
