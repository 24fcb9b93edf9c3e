/** A single etcd key in memory, with compare-and-swap, for specs that must run without etcd. */
export function etcdKey() {
  let records = [];
  return {
    foreign: new Map(),
    get: () => records[0]?.value,
    read: async () => ({ records }),
    async transact({ unchanged, write: [record] }) {
      const revision = records[0]?.revision ?? 0;
      const isDone = (unchanged[record.key] ?? revision) === revision;
      if (isDone) records = [{ ...record, revision: revision + 1 }];
      return { isDone, found: records };
    },
  };
}
