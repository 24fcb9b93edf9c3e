import { etcdChildSpec } from '../../../actors/servers/etcd.actor.ts';
import { etcdMachine } from '../../../machines/servers/etcd.machine.ts';
import { etcdModel } from '../../../runtime/built-in-machines/models/etcd-model.ts';
import { modelWalk } from '../../support/model/model-walk.suite.ts';

modelWalk(etcdMachine, {
  models: [etcdModel],
  bind: (gates) => {
    let onWanted, onExit;
    const etcd = {
      watchWanted: (listener) => void (onWanted = listener),
      launch: () => gates.wait('launchProcess'),
      watchExit: (listener) => void (onExit = listener),
      setHealth: () => undefined,
    };
    return {
      logic: etcdChildSpec(etcd, () => undefined).logic,
      facts: {
        'etcd.wanted': () => onWanted(true),
        'etcd.released': () => onWanted(false),
        'process.exited': (exit) => onExit?.(exit),
      },
    };
  },
});
