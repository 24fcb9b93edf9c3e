/** Pebble, the ACME server that Let's Encrypt tests its clients with, in the network of a laptop and its server. */
import type { ChildProcess } from 'node:child_process';
import { once } from 'node:events';
import { mkdirSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { theAuthority } from '../../runtime/edge/edge-certificates.ts';
import { scratch } from '../scratch.ts';
import { until } from '../until.ts';
import type { System, World } from './laptop.ts';

/** Lets the mesh of a system trust `root`, by a drop-in of its service, as somebody with an authority of his own would do. */
export function trustAcme({ root }: System, pem: string): void {
  writeFileSync(join(root, 'etc/ssl/acme.pem'), pem);
  const dropIns = join(root, 'etc/systemd/system/mesh.service.d');
  mkdirSync(dropIns, { recursive: true });
  writeFileSync(
    join(dropIns, 'authority.conf'),
    '[Service]\nEnvironment=NODE_EXTRA_CA_CERTS=/etc/ssl/acme.pem\n',
  );
}

/** Certificates for every name, as all lead to the server. Call this before the mesh is started there. */
export async function startAcme({ laptop, server }: World) {
  const pebble = await startPebble(laptop, server.address);
  trustAcme(server, theAuthority().root);
  return pebble;
}

/** Pebble in the network of `laptop`, for which all names lead to `server`. Its own certificate is of `theAuthority`. */
export async function startPebble(laptop: System, server: string, validSeconds = 90 * 86_400) {
  using stack = new DisposableStack();
  const folder = stack.use(scratch());
  const authority = theAuthority();
  const { cert, key } = authority.issue(`IP:${laptop.address}`);
  writeFileSync(folder.file('api.pem'), cert + authority.intermediate);
  writeFileSync(folder.file('api.key'), key);
  const pebble = {
    listenAddress: `${laptop.address}:14000`,
    managementListenAddress: `${laptop.address}:15000`,
    certificate: folder.file('api.pem'),
    privateKey: folder.file('api.key'),
    httpPort: 80,
    tlsPort: 443,
    certificateValidityPeriod: validSeconds,
  };
  writeFileSync(folder.file('pebble.json'), JSON.stringify({ pebble }));
  const off = ['-http01', '', '-https01', '', '-tlsalpn01', '', '-defaultIPv6', ''];
  const names = ['-defaultIPv4', server, '-dns01', '127.0.0.1:5353', '-management', ''];
  const children: readonly ChildProcess[] = [
    laptop.spawn('pebble-challtestsrv', ...off, ...names),
    laptop.spawn(
      'env',
      'PEBBLE_VA_NOSLEEP=1',
      'PEBBLE_WFE_NONCEREJECT=0',
      'pebble',
      '-config',
      folder.file('pebble.json'),
      '-dnsserver',
      '127.0.0.1:5353',
    ),
  ];
  // A pipe that nobody reads would stop them.
  for (const { stdout, stderr } of children) for (const one of [stdout, stderr]) one?.resume();
  const ask = async (path: string): Promise<string> => {
    const curl = laptop.spawn('curl', '-sk', `https://${laptop.address}:${path}`);
    const output = (await curl.stdout?.setEncoding('utf8').toArray()) ?? [];
    return output.join('');
  };
  await until(async () => (await ask('15000/roots/0')).includes('BEGIN CERTIFICATE'), 'pebble');
  writeFileSync(join(laptop.root, 'etc/ssl/authority.pem'), await ask('15000/roots/0'));
  const all = stack.move();
  return {
    directoryUrl: `https://${laptop.address}:14000/dir`,
    /** PEM file on the laptop, of who signs the certificates that it issues. */
    root: '/etc/ssl/authority.pem',
    async [Symbol.asyncDispose]() {
      for (const child of children) {
        child.kill('SIGKILL');
        if (child.exitCode === null && child.signalCode === null) await once(child, 'exit');
      }
      all.dispose();
    },
  };
}
