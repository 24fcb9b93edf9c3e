import { execa } from 'execa';
import { expect, it } from 'vitest';
import { needs } from '../../support/needs.ts';

const RUNTIME = new URL('../../../runtime', import.meta.url).href;

it('a UID without a passwd entry has a name, and no subordinate IDs', needs('root'), async () => {
  const program = `
    import { userName } from '${RUNTIME}/system/user-name.ts';
    import { hasSubIds } from '${RUNTIME}/workload/image/users.ts';
    const before = userName();
    process.setuid(48901);
    console.log(JSON.stringify([before, userName(), hasSubIds()]));`;
  const { stdout } = await execa(process.execPath, ['--input-type=module', '-e', program]);
  expect(JSON.parse(stdout)).toEqual(['root', '48901', false]);
});
