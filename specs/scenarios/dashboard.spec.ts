/** The page of a team as three people use it: real Chromium, by HTTPS, with passkeys of a virtual authenticator. */
import { once } from 'node:events';
import { writeFileSync } from 'node:fs';
import { text } from 'node:stream/consumers';
import { connect } from 'node:tls';
import { beforeAll, describe, expect, it } from 'vitest';
import { changeUsers } from '../../runtime/mesh/access/users.ts';
import { theAuthority } from '../runtime/edge/edge-certificates.ts';
import { startPebble } from '../runtime/edge/pebble.ts';
import { launchBrowser } from '../support/browser.ts';
import { faultsOf } from '../support/inspector/page-world.ts';
import { freePort } from '../support/mesh/free-port.ts';
import { deploymentOf, meshWorld } from '../support/mesh/world.ts';
import { needs } from '../support/needs.ts';
import { scratch } from '../support/scratch.ts';
import { eventually } from '../support/until.ts';

const HOST = 'mesh.test';
const PHONE = { width: 390, height: 844 };
const SINCE = '2026-01-01T00:00:00.000Z';
const user = (name, may) => ({ name, apps: ['hello'], may, since: SINCE, keys: [], signers: [] });

/** A mesh with its page, two apps, and the people who may look at one of them. */
async function dashboardWorld(browser) {
  const world = await meshWorld();
  const { issue, intermediate } = theAuthority();
  const { cert, key } = issue(`DNS:${HOST}`);
  const certificateFiles = [{ cert: world.file('cert.pem'), key: world.file('key.pem') }];
  writeFileSync(certificateFiles[0].cert, cert + intermediate);
  writeFileSync(certificateFiles[0].key, key);
  await changeUsers(world.home, () => [user('alice', 'look'), user('bob', 'deploy')]);
  const listen = [{ host: '127.0.0.1', port: await freePort() }];
  const start = () => world.start({ nodes: 1, edge: { listen, certificateFiles, pageHost: HOST } });
  const mesh = await start();
  for (const name of ['hello', 'other']) {
    const digest = await world.spore({ name, version: '1.0.0' });
    const { generation } = await mesh.run({ app: name, digest });
    await deploymentOf(mesh, name, generation);
  }
  const contexts = [];
  return {
    home: world.home,
    mesh,
    start,
    /** A profile of his own, where he opens his login link. */
    async open(request, viewport = { width: 1400, height: 900 }) {
      const context = await browser.newContext({ viewport, ignoreHTTPSErrors: true });
      contexts.push(context);
      const page = await context.newPage();
      const { url } = await mesh.pageLink(request);
      await page.goto(url);
      return page;
    },
    async [Symbol.asyncDispose]() {
      for (const context of contexts) await context.close();
      await world[Symbol.asyncDispose]();
    },
  };
}

const appIn = (page, name = 'hello') => page.getByRole('link', { name, exact: true });

describe("the dashboard's host name", needs('pebble', 'openssl'), () => {
  it('gets a certificate like the host name of an app', async () => {
    using folder = scratch();
    await using world = await meshWorld();
    const port = await freePort();
    await using pebble = await startPebble(folder, port);
    const { directoryUrl } = pebble;
    const acme = { email: 'me@example.com', directoryUrl };
    const listen = [{ host: '127.0.0.1', port }];
    await pebble.lead(HOST, '127.0.0.9');
    const mesh = await world.start({ nodes: 1, edge: { listen, acme, pageHost: HOST } });
    const problem = async () => (await mesh.pageLink({})).problem;
    await eventually(async () =>
      expect(await problem()).toMatch(/^There is no certificate for mesh\.test: .*127\.0\.0\.9/),
    );
    await pebble.lead(HOST, '127.0.0.1');
    await eventually(async () => expect(await problem()).toBeNull());
    const socket = connect({ port, host: '127.0.0.1', servername: HOST, ca: await pebble.root() });
    await once(socket, 'secureConnect');
    socket.write(`GET /api/session HTTP/1.1\r\nHost: ${HOST}\r\nConnection: close\r\n\r\n`);
    expect(await text(socket)).toMatch(/^HTTP\/1\.1 200 .*null$/s);
  });
});

describe('the team dashboard in Chromium', needs('chromium', 'openssl'), () => {
  let browser;

  beforeAll(async () => {
    const resolve = `--host-resolver-rules=MAP ${HOST} 127.0.0.1`;
    browser = await launchBrowser(resolve, '--ignore-certificate-errors');
    return () => browser.close();
  });

  it('signs a user in with a link, then with a passkey, and signs the user out', async () => {
    await using at = await dashboardWorld(browser);
    const page = await at.open({ operator: 'root' });
    await appIn(page, 'other').waitFor();
    expect(page.url()).not.toContain('login');
    const devices = await page.context().newCDPSession(page);
    await devices.send('WebAuthn.enable');
    await devices.send('WebAuthn.addVirtualAuthenticator', {
      options: {
        protocol: 'ctap2',
        transport: 'internal',
        hasResidentKey: true,
        hasUserVerification: true,
        isUserVerified: true,
        automaticPresenceSimulation: true,
      },
    });
    await page.getByRole('button', { name: 'Add a passkey' }).click();
    await page.getByText('Passkey added. You can now use it to log in.').waitFor();
    await page.getByRole('button', { name: 'root' }).click();
    await page.getByText('You can view and change everything.').waitFor();
    await page.getByRole('button', { name: 'Log out' }).click();
    const byPasskey = page.getByRole('button', { name: 'Log in with a passkey' });
    await byPasskey.waitFor();
    expect(await faultsOf(page)).toEqual([]);
    await byPasskey.click();
    await appIn(page).waitFor();
    expect(await at.mesh.pageLogOut({ operator: 'root' })).toEqual({ ended: 2 });
    await byPasskey.click();
    await page.getByText('This passkey is not registered here').waitFor();
  });

  it('shows users their app, with buttons only for those who may change it', async () => {
    await using at = await dashboardWorld(browser);
    const bob = await at.open({ person: 'bob' }, PHONE);
    await appIn(bob).click();
    expect(await appIn(bob, 'other').count()).toBe(0);
    const changes = bob.getByRole('region', { name: 'Actions' });
    await changes.getByLabel('Number of instances').fill('2');
    await changes.getByText('One more instance starts.').waitFor();
    expect(await faultsOf(bob)).toEqual([]);
    await changes.getByRole('button', { name: 'Scale' }).press('Enter');
    await changes.getByText('Scaled: 1.0.0 is running.').waitFor();
    await changes.getByText(/get a 503 error until the app is started again/).waitFor();
    await changes.getByRole('button', { name: 'Stop' }).click();
    await changes.getByText('Stopped.').waitFor();
    await changes.getByRole('button', { name: 'Start' }).click();
    await changes.getByText('Started: 1.0.0 is running.').waitFor();
    const history = await at.mesh.history('hello');
    expect(history.slice(0, 3).map(({ origin }) => origin?.by)).toEqual(['bob', 'bob', 'bob']);

    const alice = await at.open({ person: 'alice' });
    await appIn(alice).click();
    await alice.getByRole('region', { name: 'Deployments' }).getByText('by bob').first().waitFor();
    expect(await alice.getByRole('button', { name: /Restart|Roll back|Scale|Stop/ }).count()).toBe(
      0,
    );
    const stop = `fetch('/api/workloads/hello/stop', { method: 'POST', body: '{}' })`;
    expect(await alice.evaluate(`${stop}.then(({ status }) => status)`)).toBe(403);
    await changeUsers(at.home, (users) => users.filter(({ name }) => name !== 'alice'));
    await alice.getByText('Your session has expired.').waitFor();
    await alice.getByText('mesh access link NAME').waitFor();
    expect(await alice.getByText('hello').count()).toBe(0);
    await bob.getByRole('button', { name: 'bob' }).waitFor();
  });

  it('reports a lost connection to the mesh, and resumes with the same login', async () => {
    await using at = await dashboardWorld(browser);
    const page = await at.open({ person: 'bob' });
    await appIn(page).waitFor();
    await at.mesh.stop();
    await page.getByText(`${HOST} is not responding.`).waitFor();
    await appIn(page).waitFor();
    const again = await at.start();
    await page.getByText(`${HOST} is not responding.`).waitFor({ state: 'detached' });
    await eventually(async () => expect(await page.locator('.pulse.live').count()).toBe(1));
    const used = await again.pageLink({ person: 'bob' });
    // Only the fragment changes, so the old page stays visible until it reloads and uses the link.
    await Promise.all([
      page.waitForResponse(
        (response) =>
          response.url().endsWith('/api/session') && response.request().method() === 'POST',
      ),
      page.goto(used.url),
    ]);
    await appIn(page).waitFor();
    const context = await browser.newContext({ ignoreHTTPSErrors: true });
    const stranger = await context.newPage();
    await stranger.goto(used.url);
    await stranger.getByText('This login link has already been used or has expired.').waitFor();
    await context.close();
  });
});
