import { DatabaseSync } from 'node:sqlite';
import { describe, expect, it } from 'vitest';
import { diagnoseProbe, probeText } from '../../../machines/workload/diagnosis.ts';
import { RELEASE_REFUSED } from '../../../machines/workload/errors.ts';
import { reasonOf } from '../../../machines/workload/instance-rules.ts';
import { hintFor } from '../../../runtime/deploy/deployment-error.ts';
import { missingData } from '../../../runtime/workload/data/errors.ts';
import { inMemory, join, planRequest, slotReport } from '../../support/fabric-world.ts';
import { scratch } from '../../support/scratch.ts';
import { playedFiles, playedWorkload } from '../../support/workload-tree.ts';

const NOT_HEALTHY = 'MESH_ERR_INSTANCE_NOT_HEALTHY';

const rewordedHint = (reason, isImage = false) =>
  hintFor({ ...reason, message: 'Reworded.', lastProbe: 'reworded' }, isImage).hint;

describe('the advice for a reworded reason', () => {
  it.each([
    ['refused', undefined, '"type": "worker"'],
    ['other_port', '4173, 4174', '"port": 4173'],
    ['reset', undefined, 'not speak plain HTTP'],
    ['tls_reset', undefined, 'TLSv1.3'],
    ['tls_only', undefined, 'Turn TLS off'],
    ['invalid_response', 'ERR_SSL_WRONG_VERSION_NUMBER', 'remove serve.tls'],
    ['unfinished_body', 200, 'never finishes'],
    ['http_status', 302, 'redirects'],
  ])('follows the health check result %s', (code, value, hint) => {
    const diagnosis = diagnoseProbe(`${probeText(code, value)} at port 81`);
    expect(rewordedHint({ code: NOT_HEALTHY, diagnosis })).toContain(hint);
  });

  it.each([
    [RELEASE_REFUSED, 'stranded', /=stranded$/],
    [RELEASE_REFUSED, 'orphans', /formerPath.*=orphans$/],
    [RELEASE_REFUSED, 'unkept', /without the actors.*=orphans$/],
    [RELEASE_REFUSED, 'of_a_later_release', /=misfits$/],
    ['MESH_ERR_INSTANCE_EXITED', 'no_network', /passt/],
    ['MESH_ERR_CERTIFICATE_NO_COORDINATOR', undefined, /--coordinator/],
  ])('follows %s and %s', (code, detail, hint) => {
    expect(rewordedHint({ code, diagnosis: detail && { code: detail } })).toMatch(hint);
  });

  it('names the missing volume of an image', () => {
    const reason = reasonOf(missingData('packages', 'it is gone'));
    expect(rewordedHint(reason, true)).toContain('mesh restore --app packages');
  });
});

describe('a diagnosis', () => {
  it('travels from a health check to the history', async () => {
    const result = { ok: false, status: 404, message: probeText('http_status', 404) };
    await using world = await playedWorkload(['node-1'], {
      files: playedFiles({ startTimeoutMs: 500 }),
      health: { probe: async () => result },
    });
    await world.ports.fabric.publishPlan(planRequest({ max: 1 }));
    await world.clock.advance(20_000);

    const [{ reason }] = await world.ports.fabric.history('hello');
    expect(reason.diagnosis).toEqual({ code: 'http_status', value: '404' });
    expect(reason.message).toContain('returned HTTP 404');
  });

  it("is stored in a slot's report, and also read in the form of 0.6.0", async () => {
    using folder = scratch();
    const path = folder.file('fabric.sqlite');
    const diagnosis = { code: 'http_status', value: '404' };
    const reason = { code: NOT_HEALTHY, message: 'Two},\nlines.', diagnosis };
    {
      await using world = inMemory({ path });
      await join(world, 'node-1');
      await world.fabric.publishPlan(planRequest());
      await world.fabric.reportSlot(slotReport({ state: 'failed', reason }));
      expect(await world.fabric.slotReports('hello')).toMatchObject([{ reason }]);
    }
    {
      using db = new DatabaseSync(path);
      db.prepare('UPDATE slotReports SET reason = ?').run(
        `{"code":${JSON.stringify(diagnosis)},\n"code":"${NOT_HEALTHY}","message":"Old."}`,
      );
    }

    await using world = inMemory({ path });
    expect(await world.fabric.slotReports('hello')).toMatchObject([
      { reason: { ...reason, message: 'Old.' } },
    ]);
  });
});
