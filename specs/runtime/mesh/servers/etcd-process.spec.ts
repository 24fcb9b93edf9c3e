import { mkdirSync, writeFileSync } from 'node:fs';
import { describe, expect, it, onTestFinished, vi } from 'vitest';
import { EtcdProcess, argumentsOf } from '../../../../runtime/mesh/servers/etcd-process.ts';
import { foundMesh } from '../../../../runtime/mesh/servers/join-mesh.ts';
import { scratchPerSpec } from '../../../support/scratch-per-spec.ts';

const folder = scratchPerSpec();
const START = { members: [], isNew: true };
const found = (advertise?: string) =>
  foundMesh({ home: folder.path, name: 'a', advertise, nodesOf: () => ['a'] }, '127.0.0.1');

describe('etcd of a machine', () => {
  it.each([
    ['3.4.23', '--experimental-initial-corrupt-check=true'],
    ['3.5.26', '--experimental-initial-corrupt-check=true'],
    ['3.6.0', '--feature-gates=InitialCorruptCheck=true'],
    ['3.7.1', '--feature-gates=InitialCorruptCheck=true'],
  ])('gets the flags that %s knows', async (version, flag) => {
    const flags = argumentsOf(await found(), START, version);
    expect(flags.filter((one) => /experimental|feature-gates/.test(one))).toEqual([flag]);
  });

  it('listens at its own address behind NAT, and tells the other', async () => {
    const identity = await found('203.0.113.7');
    expect(argumentsOf(identity, START, '3.5.0')).toEqual(
      expect.arrayContaining([
        '--listen-peer-urls=https://127.0.0.1:7402',
        '--initial-advertise-peer-urls=https://203.0.113.7:7402',
      ]),
    );
    expect(identity.etcdUrls()).toEqual(['https://127.0.0.1:7401']);
    expect(identity.certificate.subjectAltName).toMatch(/203\.0\.113\.7.*127\.0\.0\.1/);
  });

  it('goes on alone where its process cannot be written down', async () => {
    const identity = await found();
    writeFileSync(folder.file('etcd'), '#!/bin/sh\necho etcd Version: 3.5.0', { mode: 0o755 });
    vi.stubEnv('PATH', folder.path);
    onTestFinished(() => void vi.unstubAllEnvs());
    const spawn = vi.fn(async () => {
      mkdirSync(`${identity.folder}/etcd.json`);
      return { pid: 1 };
    });
    const warned = [];
    const processes = { spawn, watchExit: () => () => undefined };
    const etcd = new EtcdProcess(identity, processes, (about) => warned.push(about));
    await etcd.start(START);
    etcd.detach();
    expect(spawn).toHaveBeenCalledOnce();
    expect(warned).toEqual(['writing down the process of etcd']);
  });
});
