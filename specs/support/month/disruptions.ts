/** The days of the month that no visitor should notice, or only for seconds. */
import { readFileSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { fileURLToPath } from 'node:url';
import { execa } from 'execa';
import { expect } from 'vitest';
import { SEAT_CENTS } from '../../examples/ticket-shop/machines.ts';
import { eventually } from '../until.ts';
import { RENAMED } from './apps.ts';
import { pollUntil } from './poll-until.ts';
import type { Tools } from './month.ts';
import { PROJECT } from './office.ts';
import { controlOf } from './truth.ts';

const CRASH = fileURLToPath(new URL('crash.ts', import.meta.url));
/** On each server. The root supervisor gives up after five restarts in five seconds. */
const CRASHES = 3;

const pathsBelow = ({ children }): string[] =>
  children.flatMap((one) => [...(one.status === 'running' ? [one.path] : []), ...pathsBelow(one)]);

export const disruptionsOf = (tools: Tools) => {
  const { office, books, pick, any, nameOf, release } = tools;
  return {
    async 'a link breaks'() {
      const servers = office.serving();
      const views = await controlOf(any()).machines();
      const { name } = views.find(({ data }) => data.some(({ app }) => app === 'uploads'));
      const far = office.members.get(name);
      const near = pick(servers.filter((one) => one !== far));
      const { notices: alerts } = await office.tell();
      const apps = [...(await tools.appsOn(near)), ...(await tools.appsOn(far))];
      // Requests are excused only until the link is reported, by when it must be relayed.
      await tools.excused([near, far], apps, async () => {
        // Packets to an unknown hardware address are lost without an error.
        await office.on(near, `ip neigh replace ${far.address} dev eth0 lladdr 02:00:00:00:00:99`);
        for (const server of servers)
          await pollUntil(async () => {
            const all = await controlOf(server).machines();
            return all.flatMap(({ brokenLinks }) => brokenLinks).length === 2;
          }, `${server.name} reports the link`);
      });
      const id = `relayed${books.version}`;
      await office.visit(near, 'uploads', `/put/${id}`, 'POST');
      expect(await office.visit(far, 'uploads', '/all')).toContain(id);
      const { exitCode, stdout } = await near.sh('MESH_DOCTOR_HOST=localhost mesh doctor 2>&1');
      expect(exitCode, stdout).not.toBe(0);
      expect(stdout).toContain('cannot connect to');
      await release('web', near);
      await tools.isTold('machine', /cannot connect to/, alerts.length);
      await office.on(near, `ip neigh del ${far.address} dev eth0`);
    },

    async 'a server is drained'() {
      const server = any();
      const name = nameOf(server);
      const url = `http://${server.address}/.well-known/mesh-health`;
      const health = () => office.laptop.ok(`curl -so /dev/null -w '%{http_code}' ${url}`);
      const { data } = (await controlOf(server).machines()).find(({ isHere }) => isHere);
      const staying = data.map(({ app }) => app);
      const movable = async () =>
        (await tools.appsOn(server)).filter((app) => !staying.includes(app));
      await office.mesh(any(), `node drain ${name}`);
      await pollUntil(async () => (await health()) === '503', 'its health endpoint fails');
      await eventually(async () => expect(await movable()).toEqual([]));
      await release('site', server);
      expect(await movable()).toEqual([]);
      for (const app of ['wiki', 'gallery'].filter((one) => !staying.includes(one)))
        await expect(controlOf(server).moveData(app, name)).rejects.toMatchObject({
          code: 'MESH_ERR_MACHINE_DATA',
        });
      await office.mesh(any(), `node drain ${name} --off`);
      await pollUntil(async () => (await health()) === '200', 'its health endpoint passes');
    },

    async 'actors crash'() {
      for (const server of office.serving()) {
        const control = controlOf(server);
        const { pid } = await control.info();
        const all = pathsBelow(await control.describe());
        const paths = Array.from({ length: CRASHES }, () => pick(all));
        await office.on(server, `kill -USR1 ${pid} # to crash ${paths.join(' ')}`);
        const [ip, ...args] = [...server.inside, process.execPath, CRASH, ...paths];
        expect(Number((await execa(ip, args)).stdout)).toBeGreaterThan(0);
        await office.allWell();
        expect((await control.info()).pid).toBe(pid);
      }
      await release('site', any());
    },

    /** Old and new processes of the ticket shop share the stored orders while the release rolls out. */
    async 'a release renames states'() {
      const order = async (path: string, method?: string) =>
        JSON.parse(await office.visit(any(), 'tickets', `/orders/${path}`, method)).state;
      const expectState = (id: string, state: string) =>
        eventually(async () => expect(await order(id)).toBe(state));
      const pay = (id: string) => order(`${id}/pay?payment=first&cents=${SEAT_CENTS}`, 'POST');
      for (const id of ['early', 'late']) {
        await eventually(() => order(`${id}?show=tosca&seats=1&email=a@example.com`, 'PUT'));
        await expectState(id, 'unpaid');
      }
      await eventually(() => pay('early'));
      await expectState('early', 'confirmed');

      const file = join(office.laptop.root, PROJECT, 'tickets/machines.ts');
      const meta = `meta: { renamed: { states: ${JSON.stringify(RENAMED)} } },`;
      const source = readFileSync(file, 'utf8').replaceAll(/\w+/g, (word) => RENAMED[word] ?? word);
      writeFileSync(file, source.replace("id: 'order',", `$& ${meta}`));
      await release('tickets', any());

      await expectState('early', RENAMED.confirmed);
      await expectState('late', RENAMED.unpaid);
      await eventually(() => pay('late'));
      await expectState('late', RENAMED.confirmed);
    },
  };
};
