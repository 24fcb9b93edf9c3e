import { describe, expect, it } from 'vitest';
import { Logins } from '../../../../../runtime/mesh/team-page/logins.ts';
import { TeamDoor } from '../../../../../runtime/mesh/team-page/team-door.ts';
import { scratch } from '../../../../support/scratch.ts';

describe('TeamDoor', () => {
  it('applies a demotion to a session that is already open', async () => {
    using folder = scratch();
    const logins = await Logins.open(folder.file('logins.json'));
    const door = new TeamDoor('mesh.example.com', logins);
    const { secret } = await logins.begin({ name: 'alice', isOperator: false });
    for (const [may, apps, rights] of [
      ['deploy', ['site', 'shop'], [true, true, true]],
      ['look', ['site', 'shop'], [false, false, true]],
      ['deploy', ['site'], [true, false, false]],
    ]) {
      await logins.setPeople([{ name: 'alice', apps, may }]);
      const {
        canChange,
        mayChange,
        mayView: mayLook,
      } = door.userOf({ cookie: `__Host-mesh=${secret}` });
      expect([canChange, mayChange('shop'), mayLook('shop')]).toEqual(rights);
    }
  });
});
