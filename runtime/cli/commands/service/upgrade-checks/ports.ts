import { readUsers } from '../../../../mesh/access/users.ts';
import { listPids } from '../../../../workload/process/proc.ts';
import { readMark } from '../../../../workload/process/process-mark.ts';
import { portsAmong, publicListeners } from '../../../../workload/process/tcp-listeners.ts';
import { isLimitedDeployer, isolatesApps } from '../../access/isolation.ts';
import type { Check } from './check.ts';

/** The processes of an instance share its mark. */
function processesWith(pid: number): number[] {
  const { token } = readMark(pid) ?? {};
  return token === undefined ? [pid] : listPids().filter((one) => readMark(one)?.token === token);
}

const publicPorts: Check = ({ instances, manifest }) => {
  const listeners = manifest.port === undefined ? publicListeners() : [];
  if (listeners.length === 0) return [];
  const pids = instances.flatMap(({ pid }) => (pid === null ? [] : processesWith(pid)));
  const ports = portsAmong(pids, listeners);
  if (ports.length === 0) return [];
  return [
    `Other computers can reach port ${ports.join(', ')}, past the proxy. The next instance is closed to them. Unless it is a Node app, make it listen on 127.0.0.1 or install passt, or its next version is refused. For direct access, set "port" in mesh.json.`,
  ];
};

const deployers: Check = async ({ app, mesh }) =>
  (isolatesApps(mesh.isolation) ? [] : await readUsers(mesh.home))
    .filter((user) => isLimitedDeployer(user) && user.apps?.includes(app))
    .map(
      ({ name }) =>
        `Its deployer ${name} will be refused, because this mesh cannot isolate apps. Install bubblewrap, or run: mesh access set ${name} --all-apps`,
    );

export const PORTS_CHECKS: readonly Check[] = [publicPorts, deployers];
