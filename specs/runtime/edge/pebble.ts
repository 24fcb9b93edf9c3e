/** Pebble, the ACME server that Let's Encrypt tests its clients with, and a DNS server for it. */
import { spawn, type ChildProcess } from 'node:child_process';
import { once } from 'node:events';
import { writeFileSync } from 'node:fs';
import { get, globalAgent } from 'node:https';
import { connect } from 'node:net';
import { freePort } from '../../support/mesh/free-port.ts';
import type { Scratch } from '../../support/scratch.ts';
import { until } from '../../support/until.ts';
import { theAuthority } from './edge-certificates.ts';

const isOpen = (port: number): Promise<boolean> =>
  new Promise((resolve) => {
    const socket = connect(port, '127.0.0.1')
      .on('connect', () => (socket.destroy(), resolve(true)))
      .on('error', () => resolve(false));
  });

async function end(child: ChildProcess): Promise<void> {
  child.kill('SIGKILL');
  if (child.exitCode === null && child.signalCode === null) await once(child, 'exit');
}

/** `port`: of the edge, where its challenges come, with and without TLS. `more`: of its configuration. */
export async function startPebble(folder: Scratch, port: number, more: object = {}) {
  const authority = theAuthority();
  const { cert, key } = authority.issue('DNS:localhost,IP:127.0.0.1');
  const [api, management, dns, names] = [
    await freePort(),
    await freePort(),
    await freePort(),
    await freePort(),
  ];
  writeFileSync(folder.file('api.pem'), cert + authority.intermediate);
  writeFileSync(folder.file('api.key'), key);
  writeFileSync(folder.file('api-root.pem'), authority.root);
  const config = {
    listenAddress: `127.0.0.1:${api}`,
    managementListenAddress: `127.0.0.1:${management}`,
    certificate: folder.file('api.pem'),
    privateKey: folder.file('api.key'),
    httpPort: port,
    tlsPort: port,
    ...more,
  };
  writeFileSync(folder.file('pebble.json'), JSON.stringify({ pebble: config }));
  const off = ['-http01', '', '-https01', '', '-tlsalpn01', '', '-defaultIPv6', ''];
  const serve = (): ChildProcess =>
    spawn('pebble', ['-config', folder.file('pebble.json'), '-dnsserver', `127.0.0.1:${dns}`], {
      stdio: 'ignore',
      env: {
        ...process.env,
        PEBBLE_VA_NOSLEEP: '1',
        PEBBLE_WFE_NONCEREJECT: '0',
        PEBBLE_AUTHZREUSE: '0',
      },
    });
  let authorityProcess = serve();
  const nameServer = spawn(
    'pebble-challtestsrv',
    [...off, '-dns01', `127.0.0.1:${dns}`, '-management', `127.0.0.1:${names}`],
    { stdio: 'ignore' },
  );
  // The client of the edge trusts what this process trusts.
  const before = globalAgent.options.ca;
  globalAgent.options.ca = authority.root;
  for (const listening of [api, management, names]) await until(() => isOpen(listening), 'pebble');
  return {
    directoryUrl: `https://127.0.0.1:${api}/dir`,
    /** PEM file of the authority that its own API is served with. */
    apiRoot: folder.file('api-root.pem'),
    /** Of the certificates that it issues. */
    root: () =>
      new Promise((resolve, reject) => {
        get(`https://127.0.0.1:${management}/roots/0`, (response) => {
          response
            .setEncoding('utf8')
            .toArray()
            .then((parts) => resolve(parts.join('')), reject);
        }).on('error', reject);
      }),
    /** Lets a name lead to another address than 127.0.0.1. */
    async lead(host, address) {
      const body = JSON.stringify({ host: `${host}.`, addresses: [address] });
      for (const change of ['clear-a', 'add-a'])
        await fetch(`http://127.0.0.1:${names}/${change}`, { method: 'POST', body });
    },
    /** Starts it anew, without the accounts that it knew. */
    async reinstall() {
      await end(authorityProcess);
      authorityProcess = serve();
      await until(() => isOpen(api), 'pebble');
    },
    async [Symbol.asyncDispose]() {
      if (before === undefined) delete globalAgent.options.ca;
      else globalAgent.options.ca = before;
      for (const child of [authorityProcess, nameServer]) await end(child);
    },
  };
}
