import { describe, expect, it } from 'vitest';
import { COORDINATOR_IDENTITY } from '../../../machines/coordinator/identities.ts';
import { checkManifestRules } from '../../../machines/coordinator/manifest-rules.ts';
import {
  amend,
  manifestOf,
  manifestText,
  withCoordinator,
} from '../../../runtime/coordinator/manifest-template.ts';

const template = {
  trustDomain: 'mesh.local',
  coordinatorKeys: ['aa'.repeat(32)],
  nodeKeys: ['bb'.repeat(32)],
  workloads: [],
  workloadOwner: Buffer.alloc(120),
  seedShareOwner: Buffer.alloc(422),
};
const version = (number: number) => number.toString(16).padStart(64, '0');

describe('amend', () => {
  it('lists only the newest versions of an app, and keeps every other app', () => {
    let manifest = manifestOf({
      ...template,
      workloads: [{ digest: 'cc'.repeat(32), app: 'shop' }],
    });
    for (let number = 1; number <= 1_000; number++) {
      const workloads = [{ digest: version(number), app: 'hello' }];
      manifest = amend(manifest, { ...template, workloads }) ?? manifest;
    }
    const named = Object.keys(manifest.policies);
    expect(named).toContain('cc'.repeat(32));
    expect(named.slice(-2)).toEqual([version(999), version(1_000)]);
    expect(manifestText(manifest).length).toBeLessThan(10_000);
    expect(() => checkManifestRules(manifest)).not.toThrow();
  });
});

describe('withCoordinator', () => {
  it('adds a node key to the policy and the reference values, but only once', () => {
    const key = 'dd'.repeat(32);
    const next = withCoordinator(manifestOf(template), key);
    expect(next?.policies[COORDINATOR_IDENTITY]?.nodeKeys).toEqual(['aa'.repeat(32), key]);
    expect(next?.referenceValues.process?.nodeKeys).toContain(key);
    expect(next && withCoordinator(next, key)).toBeUndefined();
  });
});
