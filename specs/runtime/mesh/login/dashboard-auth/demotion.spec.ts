import { describe, expect, it } from 'vitest';
import { Logins } from '../../../../../runtime/mesh/login/logins.ts';
import { DashboardAuth } from '../../../../../runtime/mesh/login/dashboard-auth.ts';
import { scratch } from '../../../../support/scratch.ts';

describe('DashboardAuth', () => {
  it('applies a demotion to a session that is already open', async () => {
    using folder = scratch();
    const logins = await Logins.open(folder.file('logins.json'));
    const auth = new DashboardAuth('mesh.example.com', logins);
    const { secret } = await logins.startSession({ name: 'alice', isOperator: false });
    for (const [may, apps, permissions] of [
      ['deploy', ['site', 'shop'], [true, true, true]],
      ['look', ['site', 'shop'], [false, false, true]],
      ['deploy', ['site'], [true, false, false]],
    ]) {
      await logins.setUsers([{ name: 'alice', apps, may }]);
      const { canChange, mayChange, mayView } = auth.userOf({ cookie: `__Host-mesh=${secret}` });
      expect([canChange, mayChange('shop'), mayView('shop')]).toEqual(permissions);
    }
  });
});
