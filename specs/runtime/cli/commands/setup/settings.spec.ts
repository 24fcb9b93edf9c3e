import { describe, expect, it } from 'vitest';
import { changedSettings } from '../../../../../runtime/cli/commands/setup/settings.ts';
import { codeThrownBy } from '../../../../support/thrown-code.ts';

const change = (before: string, values: Record<string, string | number | readonly string[]>) =>
  changedSettings(before, { values, isBehindProxy: false });

describe('changedSettings', () => {
  it('preserves comments, order and the other settings', () => {
    const before =
      '# ours\nport = 9000 # taken\nlisten = ":80"\n\n[node_capacity]\nmemory_mb = 100\n';
    expect(change(before, { port: 9001, access_log: 'off' })).toBe(
      '# ours\nport = 9001\nlisten = ":80"\n\naccess_log = "off"\n[node_capacity]\nmemory_mb = 100\n',
    );
  });

  it('replaces a multi-line value', () => {
    expect(change('listen = [\n  ":80",\n]\nport = 9000\n', { listen: [':81'] })).toBe(
      'port = 9000\nlisten = [ ":81" ]\n',
    );
  });

  it('adds port 443 when certificates are enabled, unless the listen addresses are custom', () => {
    expect(change('listen = [":80"]\n', { acme_email: 'a@example.com' })).toContain(
      '":80", ":443"',
    );
    expect(change('listen = ["10.0.0.1:80"]\n', { acme_email: 'a@example.com' })).toContain(
      'listen = ["10.0.0.1:80"]\n',
    );
  });

  it('closes all public ports behind another web server, and trusts it', () => {
    const before = 'listen = [":80", ":443"]\nacme_email = "a@example.com"\nport = 9000\n';
    expect(changedSettings(before, { values: {}, isBehindProxy: true })).toBe(
      'port = 9000\ntrusted_proxies = "127.0.0.1, ::1"\n',
    );
  });

  it("keeps the user's own trusted proxies behind another web server", () => {
    const before = 'port = 9000\ntrusted_proxies = ["127.0.0.1", "10.0.0.9"]\n';
    expect(changedSettings(before, { values: {}, isBehindProxy: true })).toBe(before);
  });

  it.each(['colour = 1\n', 'port = \n'])('refuses to change %j', (before) => {
    expect(codeThrownBy(() => change(before, {}))).toBe('MESH_ERR_CLI_CONFIG_INVALID');
  });
});
