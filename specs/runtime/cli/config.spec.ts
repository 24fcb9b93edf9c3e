import { resolve } from 'node:path';
import { describe, expect, it } from 'vitest';
import { parse } from 'smol-toml';
import {
  mergeSettings,
  parseProjectFile,
  readProjectFile,
  type SettingInputs,
} from '../../../runtime/cli/config.schema.ts';
import { scratch } from '../../support/scratch.ts';
import { errorWith } from '../../support/thrown-code.ts';

const KEY = 'ab'.repeat(32);

const merge = (inputs: Partial<SettingInputs>) =>
  mergeSettings({
    flags: {},
    environment: {},
    project: {},
    projectFolder: '/project',
    projectFile: null,
    ...inputs,
  });

const EDGE = {
  limits: {
    connectionsMax: 500,
    bodyBytesMax: 0,
    headBytesMax: 20_000,
    fieldsMax: 50,
    responseTimeoutMs: 9_000,
    bodyIdleTimeoutMs: 90_000,
  },
  processes: 4,
  trustedProxies: ['10.0.0.0/8', '::1'],
  proxyProtocol: true,
  accessLog: false,
  listen: [
    { host: '::', port: 80 },
    { host: '::1', port: 443 },
  ],
  acme: {
    email: 'me@example.com',
    directoryUrl: 'https://acme-staging-v02.api.letsencrypt.org/directory',
    binding: { keyId: 'kid-1', keyFile: '/project/eab.key' },
  },
  certificateFiles: [{ cert: '/project/a.pem', key: '/b.key' }],
  hstsSeconds: 60,
  pageHost: 'mesh.example.com',
};

const EVERY_SETTING = [
  'host = "root@203.0.113.7"',
  'home = "state"',
  'port = 9000',
  'nodes = 5',
  'admin_port = 9090',
  'allowed_hosts = "Mesh.example, .lan"',
  'edge_threads = 4',
  'connections_max = 500',
  'body_bytes_max = 0',
  'head_bytes_max = 20000',
  'fields_max = 50',
  'response_timeout_ms = 9000',
  'trusted_proxies = "10.0.0.0/8, ::1"',
  'body_idle_timeout_ms = "90s"',
  'proxy_protocol = true',
  'access_log = false',
  'listen = ["0.0.0.0:80", ":80", "[::1]:443", "[::1]:443"]',
  'acme_email = "me@example.com"',
  'acme_directory = "staging"',
  'acme_eab_kid = "kid-1"',
  'acme_eab_key_file = "eab.key"',
  'hsts_seconds = 60',
  'page_host = "Mesh.Example.com"',
  'on_runtime_death = "kill"',
  'allow_root = "backup, vpn"',
  'visible_dirs = ["/opt/pyenv"]',
  'direct_services = "db"',
  'log = "debug"',
  'relay = "http://127.0.0.1:7000"',
  'mesh_id = "home"',
  'announce = true',
  'coordinator = "127.0.0.1:7443, c2.example:7443"',
  `coordinator_key = "${KEY}"`,
  'etcd = "https://a:2379, https://b:2379"',
  'etcd_ca = "ca.crt"',
  'etcd_cert = "mesh.crt"',
  'etcd_key = "/mesh.key"',
  'etcd_user = "mesh"',
  'etcd_password_file = "password"',
  '[node_capacity]',
  'cpu_milli = 2000',
  'memory_mb = 1024',
  '[[certificates]]',
  'cert = "a.pem"',
  'key = "/b.key"',
].join('\n');

describe('parseProjectFile', () => {
  it('reads every setting', () => {
    const keys = Object.keys(parse(EVERY_SETTING)).filter(
      (key) => !['host', 'node_capacity'].includes(key),
    );
    expect(merge({ project: parseProjectFile(EVERY_SETTING, 'mesh.toml') })).toEqual({
      home: '/project/state',
      port: 9000,
      nodes: 5,
      adminPort: 9090,
      allowedHosts: ['mesh.example', '.lan'],
      edge: EDGE,
      onRuntimeDeath: 'kill',
      rootApps: ['backup', 'vpn'],
      visibleDirs: ['/opt/pyenv'],
      directServices: ['db'],
      log: 'debug',
      relay: ['http://127.0.0.1:7000'],
      meshId: 'home',
      announce: true,
      builtInCoordinator: false,
      coordinator: { addresses: ['127.0.0.1:7443', 'c2.example:7443'], keys: [KEY] },
      nodeCapacity: { cpuMilli: 2000, memoryMb: 1024 },
      etcd: {
        urls: ['https://a:2379', 'https://b:2379'],
        ca: '/project/ca.crt',
        cert: '/project/mesh.crt',
        key: '/mesh.key',
        user: 'mesh',
        password: '/project/password',
      },
      projectFile: null,
      sources: Object.fromEntries(keys.map((key) => [key, 'project file'])),
    });
  });

  it.each([
    ['prot = 1', /prot\b.*port\?/],
    ['colour = "red"', /colour.*host, home, port, listen, acme_email,/],
    ['[node_capacity]\ncpu_mili = 1', /node_capacity\.cpu_mili.*cpu_milli\?/],
    ['host = "-oProxyCommand=x"', /host: .*USER@/],
    ['page_host = "https://mesh.example.com"', 'page_host: '],
    ['page_host = "*.example.com"', 'page_host: '],
    ['page_host = "10.0.0.1"', 'page_host: '],
    ['port = "http"', /port: .* 0 to 65535/],
    ['port = "80"', /port: .*65535.*quotes/],
    ['port = 70000', /port: .* 0 to 65535/],
    ['listen = 80', /listen: .*quotes/],
    ['listen = [80]', /listen: .*quotes/],
    ['allowed_hosts = "http://mesh.example"', 'allowed_hosts.0: '],
    ['nodes = 0', /nodes: .* 1 to 64/],
    ['trusted_proxies = "10.0.0.0/33"', 'trusted_proxies.0: '],
    ['nodes = 1.5', /nodes: .* 1 to 64/],
    ['log = "loud"', 'log: '],
    ['relay = "somewhere"', 'relay.0: '],
    ['mesh_id = "My Mesh"', 'mesh_id: '],
    ['announce = 1', 'announce: '],
    ['coordinator = "localhost"', 'coordinator.0: '],
    ['coordinator_key = "ab"', 'coordinator_key.0: '],
    ['port = ', 'TOML'],
  ])('refuses %j and names the location of the error', (text, message) => {
    expect(() => parseProjectFile(text, 'mesh.toml')).toThrow(
      errorWith('MESH_ERR_CLI_CONFIG_INVALID', message),
    );
  });

  it('names the file that cannot be read', () => {
    using dir = scratch();
    expect(() => readProjectFile(dir.file('absent.toml'))).toThrow(
      errorWith('MESH_ERR_CLI_CONFIG_UNREADABLE', 'absent.toml'),
    );
  });
});

describe('mergeSettings', () => {
  it('has a default for every setting', () => {
    expect(merge({})).toMatchObject({
      port: 8080,
      nodes: 3,
      adminPort: null,
      onRuntimeDeath: 'keep',
      log: 'info',
      relay: [],
      meshId: 'mesh',
      announce: false,
      coordinator: null,
      nodeCapacity: { cpuMilli: 0, memoryMb: 0 },
    });
  });

  it('prefers flags to environment variables, and variables to the project file', () => {
    const project = { port: 1, nodes: 1, admin_port: 1 };
    const environment = { MESH_PORT: '2', MESH_NODES: '2' };
    const { port, nodes, adminPort, sources } = merge({
      flags: { port: '3' },
      environment,
      project,
    });
    expect([port, nodes, adminPort]).toEqual([3, 2, 1]);
    expect(sources).toMatchObject({
      port: 'flag',
      nodes: 'environment',
      admin_port: 'project file',
      log: 'default',
    });
  });

  it('parses CERT:KEY pairs from a flag or variable, relative to the working directory', () => {
    const [cert, key] = [resolve('a.pem'), resolve('a.key')];
    expect(merge({ flags: { certificate: 'a.pem:a.key' } }).edge.certificateFiles).toEqual([
      { cert, key },
    ]);
    const environment = { MESH_CERTIFICATES: 'a.pem:a.key, /b.pem:/b.key' };
    expect(merge({ environment }).edge.certificateFiles).toEqual([
      { cert, key },
      { cert: '/b.pem', key: '/b.key' },
    ]);
    expect(() => merge({ flags: { certificate: 'a.pem' } })).toThrow(
      errorWith('MESH_ERR_CLI_USAGE', /--certificate.*"a.pem".*CERT:KEY/),
    );
  });

  it('accepts a body size limit above 1 GB from the command line', () => {
    const { edge } = merge({ flags: { bodyBytesMax: '10737418240' } });
    expect(edge.limits).toEqual({ bodyBytesMax: 10_737_418_240 });
  });

  it('accepts 200 trusted proxy ranges, as a CDN may need', () => {
    const ranges = Array.from({ length: 200 }, (_, at) => `10.${at}.0.0/16`);
    const { edge } = merge({ environment: { MESH_TRUSTED_PROXIES: ranges.join(',') } });
    expect(edge.trustedProxies).toEqual(ranges);
  });

  it('reads a boolean setting from a flag, or from a word such as "yes" in a variable', () => {
    expect(merge({ flags: { announce: true } }).announce).toBe(true);
    const environment = {
      MESH_ANNOUNCE: 'yes',
      MESH_ID: 'home',
      MESH_RELAY: 'http://[::1]:7/mesh, https://relay.example',
    };
    expect(merge({ environment })).toMatchObject({
      announce: true,
      meshId: 'home',
      relay: ['http://[::1]:7/mesh', 'https://relay.example'],
    });
  });

  it.each([
    [{ flags: { port: '70000' } }, /--port.*"70000"/],
    [{ flags: { adminPort: 'x' } }, /--admin-port.*"x".* 0 to 65535/],
    [{ environment: { MESH_NODES: '-1' } }, /MESH_NODES.*"-1".* 1 to 64/],
    [{ environment: { MESH_LOG: 'loud' } }, /MESH_LOG.*"loud"/],
    [{ flags: { coordinator: 'c:1' } }, /coordinator\b.*coordinator_key/],
    [{ environment: { MESH_COORDINATOR_KEY: KEY } }, /coordinator_key.*coordinator\b/],
  ])('names the invalid setting in %j', (inputs, message) => {
    expect(() => merge(inputs)).toThrow(errorWith('MESH_ERR_CLI_USAGE', message));
  });
});
