import { Registry } from 'prom-client';
import { describe, expect, it } from 'vitest';
import { coordinatorMetrics } from '../../../runtime/coordinator/coordinator-metrics.ts';
import {
  CoordinatorFarm,
  meshApiOf,
  setFirst,
} from '../../support/coordinator/real-coordinators.ts';

describe('coordinatorMetrics', () => {
  it('reports state, generation, issued certificates and refusals by reason', async () => {
    await using farm = new CoordinatorFarm();
    const coordinator = await farm.start({ name: 'one' });
    const registry = new Registry();
    for (const metric of coordinatorMetrics(coordinator.view)) registry.registerMetric(metric);
    expect(await registry.metrics()).toContain('mesh_coordinator_state{state="empty"} 1');
    const { nodeKeys } = await setFirst(coordinator);
    await using workload = await meshApiOf(coordinator, nodeKeys);
    await workload.meshApi.newMeshCert({});
    await using unknown = await meshApiOf(coordinator, nodeKeys, { spore: 'ee'.repeat(32) });
    await expect(unknown.meshApi.newMeshCert({})).rejects.toMatchObject({
      code: 'MESH_ERR_COORDINATOR_NOT_AUTHORISED',
    });
    const text = await registry.metrics();
    for (const line of [
      'mesh_coordinator_state{state="ready"} 1',
      'mesh_coordinator_generation 1',
      'mesh_coordinator_warnings 0',
      'mesh_coordinator_certificates_issued_total 1',
      'mesh_coordinator_refusals_total{reason="MESH_ERR_COORDINATOR_NOT_AUTHORISED"} 1',
    ])
      expect(text.split('\n')).toContain(line);
  });
});
