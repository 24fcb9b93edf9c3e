import { describe, expect, it } from 'vitest';
import { PROJECTS_CHECKS } from '../../../../../../runtime/cli/commands/service/upgrade-checks/projects.ts';

const SWITCH = expect.stringContaining('MESH_SERVICE_DB changes from db to staging-db');

describe('PROJECTS_CHECKS', () => {
  it.each([
    [{ nameClashes: ['db'] }, [{ refusal: SWITCH }]],
    [{ nameClashes: ['db'], plan: { intent: 'stop' } }, [SWITCH]],
    [{ env: { KEY: '${KEY}' } }, [expect.stringContaining('KEY under secrets')]],
    [{ env: { URL: '${MESH_SERVICE_DB}' } }, []],
  ])('finds what changes for %j', async ({ env = {}, ...status }, findings) => {
    const deployed = {
      app: 'shop',
      plan: { intent: 'run' },
      deployments: [{ origin: { project: 'staging' } }],
      control: { settings: async () => ({ env }) },
      ...status,
    };
    const found = await Promise.all(PROJECTS_CHECKS.map(async (check) => check(deployed)));
    expect(found.flat()).toEqual(findings);
  });
});
