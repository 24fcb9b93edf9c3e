/** Decides which of the keys that are not converted the user must know about before deploying. */
import type { Keys } from './keys.ts';

/** What a draft says about a service, or about the whole project. */
export interface Report {
  /** Comments. */
  readonly notes: string[];
  /** Whatever changes data or access. `mesh apply` refuses the project while it has these. */
  readonly unconverted: string[];
}

const keysIn = (list: string): RegExp =>
  new RegExp(
    String.raw`^(?:${list.replaceAll('.', '\\.').replaceAll('*', '.+').replaceAll(' ', '|')})(?:\.|$)`,
  );

const OF_SERVICE =
  // Scheduling, limits and diagnostics.
  'restart healthcheck depends_on stop_signal stop_grace_period scale init logging ulimits shm_size ' +
  'cpu* mem* oom_* pids_limit blkio_config deploy.mode deploy.replicas deploy.restart_policy ' +
  'deploy.placement deploy.update_config deploy.rollback_config deploy.resources.limits ' +
  'deploy.resources.reservations.cpus deploy.resources.reservations.memory ' +
  // Settings for Docker's own tools. Labels that restrict access are reported with the hosts.
  'build develop platform pull_policy labels deploy.labels annotations attach stdin_open tty ' +
  // Every app can connect to every other app, and the files of an instance are as temporary as a tmpfs.
  'networks hostname domainname tmpfs volumes.*.tmpfs volumes.*.bind volumes.*.consistency ' +
  'volumes.*.nocopy secrets configs';

/** The keys that change neither data nor access. Any other key may, including one that is added to Compose later. */
const HARMLESS = {
  image: keysIn(OF_SERVICE),
  folder: keysIn(`${OF_SERVICE} user working_dir`),
  project: keysIn(
    'volumes.*.labels networks.*.driver networks.*.driver_opts networks.*.ipam networks.*.external ' +
      'networks.*.attachable networks.*.enable_ipv6 networks.*.labels secrets configs',
  ),
};

/** Reports the keys that nothing has taken, without their values. */
export function reportRest(keys: Keys, kind: keyof typeof HARMLESS, report: Report): void {
  const { harmless = [], others = [] } = Object.groupBy(keys.rest(), (key) =>
    HARMLESS[kind].test(key) ? 'harmless' : 'others',
  );
  if (harmless.length > 0) report.notes.push(`Not converted: ${harmless.join(', ')}.`);
  report.unconverted.push(...others.map((key) => `${key} is not applied.`));
}
