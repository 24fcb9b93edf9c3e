import { describe, expect, it } from 'vitest';
import { type ServerFacts } from '../../../../../runtime/cli/commands/setup/facts.ts';
import { planSetup } from '../../../../../runtime/cli/commands/setup/plan.ts';
import { TOOLS, parseTools } from '../../../../../runtime/cli/commands/setup/tools.ts';
import { errorWith } from '../../../../support/thrown-code.ts';

const HOST = 'me@server';
const RELEASE = 'mycelium-mesh-1.2.0-0123abcd';
const FRESH = {
  system: 'Linux',
  platform: 'linux-x64',
  architecture: 'x86_64',
  name: 'Debian GNU/Linux 12 (bookworm)',
  glibc: '2.36',
  hasLibatomic: true,
  clockSkewS: 0,
  user: 'root',
  root: 'is',
  hasSystemd: true,
  hasTar: true,
  missingTools: [],
  unavailableTools: [],
  packageManager: 'apt-get',
  freeBytes: 4e9,
  homeFreeBytes: 4e9,
  releases: [],
  current: null,
  command: null,
  isCommandManaged: false,
  package: null,
  isServing: false,
  isAtBoot: false,
  start: '',
  hasSudoRule: false,
  isPending: false,
  settings: null,
  ports: new Map(),
} as const satisfies ServerFacts;
const SET_UP = {
  ...FRESH,
  releases: [RELEASE],
  current: RELEASE,
  command: '/usr/local/bin/mesh',
  isCommandManaged: true,
  isServing: true,
  isAtBoot: true,
  start: `"/opt/mycelium-mesh/${RELEASE}/bin/node" "main.js" "up" "--home" "/var/lib/mesh"`,
  settings: 'listen = [ ":80" ]\n',
  ports: new Map([[80, 'node']]),
} as const satisfies ServerFacts;
const OPTIONS = {
  host: HOST,
  version: '1.2.0',
  values: {},
  isBehindProxy: false,
  isReplaced: false,
  hasService: true,
  canPrompt: false,
} as const;

const whatOf = ({ changes }: ReturnType<typeof planSetup>) => changes.map(([what]) => what);

describe('planSetup', () => {
  it('plans a full installation on a fresh server', () => {
    const plan = planSetup(FRESH, { ...OPTIONS, values: { acme_email: 'me@example.com' } });
    expect(plan).toMatchObject({
      platform: 'linux-x64',
      switchTo: null,
      service: 'install',
      rule: false,
    });
    expect(plan.settings).toMatch(
      /^# .*\nacme_email = "me@example.com"\nlisten = \[ ":80", ":443" \]\n$/s,
    );
    expect(plan.changes).toHaveLength(4);
  });

  it('installs bubblewrap and passt unless told not to, and offers the other tools', () => {
    const bare = { ...SET_UP, missingTools: TOOLS };
    const tools = parseTools('bubblewrap,passt');
    const offered = TOOLS.filter((tool) => !tools.includes(tool));
    expect(planSetup(bare, OPTIONS)).toMatchObject({ tools, offered });
    expect(planSetup(bare, { ...OPTIONS, tools: parseTools('none') })).toMatchObject({
      changes: [],
      offered: [],
    });
    const plan = planSetup(bare, { ...OPTIONS, tools: parseTools('npm,git') });
    expect([whatOf(plan), plan.service]).toEqual([['bubblewrap', 'git', 'npm', 'passt'], null]);
    expect(whatOf(planSetup(SET_UP, { ...OPTIONS, tools: parseTools('all') }))).toEqual([]);
    expect(() => parseTools('git,gti')).toThrow(errorWith('MESH_ERR_CLI_USAGE', 'gti'));
  });

  it('lists the tools that it cannot install without a package manager', () => {
    const facts = { ...SET_UP, missingTools: TOOLS, packageManager: null };
    const plan = planSetup(facts, { ...OPTIONS, tools: parseTools('bubblewrap,npm') });
    expect(whatOf(plan)).toEqual(['npm']);
    expect(plan.notes).toContainEqual(expect.stringContaining('bubblewrap'));
  });

  it('plans no changes on a server that is already set up', () => {
    expect(planSetup(SET_UP, OPTIONS)).toMatchObject({
      changes: [],
      platform: null,
      switchTo: null,
      settings: null,
      service: null,
    });
  });

  it.each([
    [
      'an upgrade to a newer release',
      SET_UP,
      { version: '1.3.0' },
      { platform: 'linux-x64', service: 'renew' },
    ],
    [
      'a release that is already uploaded',
      { ...SET_UP, releases: [RELEASE, 'mycelium-mesh-1.3.0-00000000'] },
      { version: '1.3.0' },
      { platform: null, switchTo: 'mycelium-mesh-1.3.0-00000000' },
    ],
    [
      'an interrupted setup',
      { ...SET_UP, isPending: true },
      {},
      { platform: null, service: 'renew' },
    ],
    [
      'a service that has stopped',
      { ...SET_UP, isServing: false, ports: new Map() },
      {},
      { service: 'install' },
    ],
    [
      'a changed setting',
      SET_UP,
      { values: { hsts_seconds: 60 } },
      { platform: null, service: 'renew', settings: 'listen = [ ":80" ]\nhsts_seconds = 60\n' },
    ],
    [
      'a reinstall of the same release',
      SET_UP,
      { isReplaced: true },
      { platform: 'linux-x64', service: 'renew' },
    ],
    [
      'a user who needs a sudo password',
      { ...SET_UP, user: 'ada', root: 'password' },
      { canPrompt: true },
      { rule: true, service: null },
    ],
    [
      'a mesh from a Debian package',
      { ...FRESH, package: '1.2.0', command: '/usr/bin/mesh' },
      {},
      { platform: null, service: 'install' },
    ],
  ] as const)('plans only the missing steps for %s', (_, facts, options, expected) => {
    expect(planSetup(facts, { ...OPTIONS, ...options })).toMatchObject(expected);
  });

  it('announces a restart if a listen address is removed', () => {
    const plan = planSetup(SET_UP, { ...OPTIONS, isBehindProxy: true });
    expect(whatOf(plan)).toEqual(['/etc/mycelium-mesh/mesh.toml', 'mesh.service']);
    expect(plan.changes[1]?.[1]).toContain('restarts');
  });

  it.each([
    [{ system: 'Darwin', name: 'Darwin' }, 'runs Darwin, but a mesh requires Linux'],
    [{ platform: null, architecture: 'armv7l' }, 'armv7l'],
    [{ glibc: null, name: 'Alpine Linux v3.20' }, /Alpine Linux v3\.20.*glibc/],
    [{ glibc: '2.17' }, /2\.17.*2\.28/],
    [{ hasLibatomic: false, packageManager: null }, 'libatomic'],
    [{ hasSystemd: false }, 'systemd'],
    [{ hasTar: false }, 'tar or gzip'],
    [{ freeBytes: 3e8 }, /free.*\/opt\/mycelium-mesh/],
    [{ homeFreeBytes: 1e6 }, /free.*home/],
    [{ ports: new Map([[80, 'nginx']]) }, /nginx.*port 80\b/],
    [{ ports: new Map([[8080, '?']]) }, 'port 8080'],
    [{ command: '/usr/bin/mesh' }, '/usr/bin/mesh'],
    [{ package: '1.1.0' }, /1\.1\.0.*Debian/],
    [{ user: 'ada', root: 'never' }, /ada.*sudo is not installed/],
    [{ user: 'ada', root: 'password' }, /sudo.*password.*ada/],
    [{ start: '"node" "main.js" "up" "--home" "/srv/mesh"' }, '/srv/mesh'],
  ] as const)('refuses %j', (facts, message) => {
    expect(() => planSetup({ ...FRESH, ...facts }, OPTIONS)).toThrow(
      errorWith('MESH_ERR_CLI_SETUP', message),
    );
  });

  it.each([
    ['0.5.0', false, 'install'],
    ['0.6.0', true, 'renew'],
  ])('replaces release %s if isServing is %s', (version, isServing, service) => {
    const current = `mycelium-mesh-${version}-0123abcd`;
    const facts = { ...SET_UP, current, isServing, ports: new Map() };
    expect(planSetup(facts, OPTIONS).service).toBe(service);
  });

  it('refuses to replace a running mesh that is older than 0.6.0', () => {
    const facts = { ...SET_UP, current: 'mycelium-mesh-0.5.0-0123abcd' };
    expect(() => planSetup(facts, OPTIONS)).toThrow(
      errorWith('MESH_ERR_CLI_SETUP', /0\.5\.0.*0\.6\.0/),
    );
  });

  it('refuses to downgrade to an older release', () => {
    expect(() => planSetup(SET_UP, { ...OPTIONS, version: '1.1.9' })).toThrow(
      errorWith('MESH_ERR_CLI_SETUP', /me@server.*1\.2\.0.*1\.1\.9/),
    );
  });
});

describe('a package that the distribution lacks', () => {
  const facts = {
    ...SET_UP,
    missingTools: parseTools('git,passt'),
    unavailableTools: parseTools('passt'),
  };

  it('is neither offered nor installed, and the plan has a note about it', () => {
    expect(planSetup(facts, OPTIONS).offered).toEqual(parseTools('git'));
    const { tools, notes } = planSetup(facts, { ...OPTIONS, tools: TOOLS });
    expect(tools).toEqual(parseTools('git'));
    expect(notes).toContainEqual(expect.stringContaining('no package passt'));
  });
});
