import { describe, expect, it } from 'vitest';
import type { Settings } from '../../../runtime/cli/config.ts';
import { checkListen } from '../../../runtime/cli/serving-options.ts';
import { errorWith } from '../../support/thrown-code.ts';

describe('checkListen', () => {
  it.each([
    [{ acme: { email: 'me@a.test', directoryUrl: 'https://a.test' } }, '--listen :80'],
    [{ proxyProtocol: true, trustedProxies: [] }, '--trusted-proxies'],
  ])('refuses %j', (edge, message) => {
    expect(() => checkListen({ edge } as Settings)).toThrow(
      errorWith('MESH_ERR_CLI_USAGE', message),
    );
  });

  it('allows the PROXY protocol for local proxies, which are trusted by default', () => {
    expect(() => checkListen({ edge: { proxyProtocol: true } } as Settings)).not.toThrow();
  });
});
