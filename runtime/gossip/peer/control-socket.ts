/** Gives a command access to a peer's API, whether or not the peer is running. */
import { existsSync } from 'node:fs';
import type * as zod from 'zod';
import type { FeedKind } from '../../../actors/gossip/ports/peer-store.ts';
import { BODY_BYTES_MAX, TTL_SECONDS_MAX } from '../../../machines/gossip/limits.ts';
import { codeOf } from '../../../machines/kernel/coded-error.ts';
import { everyCase } from '../../../machines/kernel/every-case.ts';
import { systemClock } from '../../system/clock.system.ts';
import { isListening } from '../../system/socket/is-listening.ts';
import type { Operation, SocketApi } from '../../system/socket/operation.ts';
import { connectSocket } from '../../system/socket/socket-client.ts';
import { peerError } from '../errors.ts';
import { importGroupFiles } from '../groups/import-files.ts';
import { MESSAGES_MAX } from './find.ts';
import { refuseOlderMesh } from './older-mesh.ts';
import { createPeerApi, groupPartsOf } from './peer-api.ts';
import type { GroupRequest, PeerApi, RunningPeer } from './peer-control.ts';
import { peerPaths, ensurePeerFolder, openOwnKeys } from './peer-home.ts';

/** Another command locks the store for milliseconds, and a starting peer for about a second. */
const STORE_WAIT_MS = 5_000;
const PAUSE_MS = 25;

/**
 * Runs `act` against the peer running in `home`, or directly against its store if none is running.
 * Rejects with the errors of `act`, the key or the store, or with MESH_ERR_DATABASE_LOCKED if
 * another process holds the store and does not respond.
 */
export async function withPeerApi<Value>(
  home: string,
  meshId: string,
  act: (api: PeerApi) => Promise<Value>,
): Promise<Value> {
  const deadlineMs = systemClock.monotonicNow() + STORE_WAIT_MS;
  for (;;) {
    const running = await runningPeer(home);
    if (running !== undefined) return act(running);
    let opened: Awaited<ReturnType<typeof openPeerApi>>;
    try {
      opened = await openPeerApi(home, meshId);
    } catch (error) {
      const isLocked = codeOf(error) === 'MESH_ERR_DATABASE_LOCKED';
      if (!isLocked || systemClock.monotonicNow() > deadlineMs) throw error;
      await new Promise((resolve) => setTimeout(resolve, PAUSE_MS));
      continue;
    }
    try {
      return await act(opened.api);
    } finally {
      await opened.close();
    }
  }
}

/**
 * Opens the API of a peer that is not running. It uses only the key and the store, and starts no
 * actors.
 */
export async function openPeerApi(
  home: string,
  meshId: string,
  // A leftover WAL means that the last process was killed. After a clean exit, the integrity check is skipped.
  { isChecked = existsSync(`${peerPaths(home).store}-wal`) } = {},
): Promise<{ readonly api: PeerApi; close(): Promise<void> }> {
  const { openPeerStore } = await import('../store/peer-store.sqlite.ts');
  const paths = ensurePeerFolder(home);
  await refuseOlderMesh(home);
  const own = await openOwnKeys(home, meshId);
  const store = await openPeerStore({ path: paths.store, clock: systemClock, isChecked });
  const parts = { store, own, clock: systemClock, home, paths };
  const api = createPeerApi(parts);
  try {
    await importGroupFiles(groupPartsOf(parts));
    if (existsSync(paths.nextKey)) await api.rotateKey();
  } catch (error) {
    await store.close();
    throw error;
  }
  return { api, close: () => store.close() };
}

/** Connects to the peer running in `home`; undefined if there is none. */
export async function runningPeer(home: string): Promise<RunningPeer | undefined> {
  const { socket } = peerPaths(home);
  return (await isListening(socket)) ? connectPeer(socket) : undefined;
}

/** Like `runningPeer`, but rejects with MESH_ERR_PEER_NOT_RUNNING if there is none. */
export async function needRunningPeer(home: string): Promise<RunningPeer> {
  const peer = await runningPeer(home);
  if (peer !== undefined) return peer;
  throw peerError('MESH_ERR_PEER_NOT_RUNNING', `No peer is running in ${home}.`);
}

/** A client for a running peer's control socket; see `connectSocket`. */
export const connectPeer = (socket: string): RunningPeer => connectSocket(socket, PEER_API);

/*
 * The peer's control API as a table, from which both the socket server and the client are
 * generated.
 */

/** A contact name in any script. Some scripts need joiner characters. */
export const PEER_NAME = /^[\p{L}\p{N}][\p{L}\p{M}\p{N}\p{Join_Control} ._'’-]{0,62}$/u;
const NAME_OR_ID_CHARS_MAX = 128;
const ID_CHARS_MAX = 256;
const SEARCH_CHARS_MAX = 1_000;
/** Timeout for a query or a single-transaction change. */
const TIMEOUT_MS = 30_000;

type Z = typeof zod;
const ref = (z: Z) => z.string().max(NAME_OR_ID_CHARS_MAX);
/** A feed row number. Rows stay far below the safe integer limit. */
const row = (z: Z) => z.int().min(0);
const filtered = (z: Z) => z.strictObject({ after: row(z), isContact: z.boolean().optional() });
const message = (z: Z) => ({
  id: z.string().min(1).max(ID_CHARS_MAX).exactOptional(),
  text: z.string().max(BODY_BYTES_MAX),
  ttlSeconds: z.int().min(1).max(TTL_SECONDS_MAX).exactOptional(),
  replyTo: ref(z).exactOptional(),
  isKept: z.boolean().exactOptional(),
});

const operation = (name: string, more: Partial<Operation> = {}): Operation => ({
  method: 'POST',
  path: `/v1/peer/${name}`,
  timeoutMs: TIMEOUT_MS,
  ...more,
});

/** Version 1. */
export const PEER_API: SocketApi<RunningPeer> = {
  program: 'peer',
  // Enough for a 64 KiB text with every character escaped, plus the other fields.
  requestBytesMax: 6 * BODY_BYTES_MAX + 4_096,
  operations: {
    info: operation('info', { takes: [] }),
    peers: operation('peers', { takes: [] }),
    deadLetters: operation('deadLetters', { takes: [] }),
    addPeer: operation('add', {
      input: (z) =>
        z.strictObject({
          publicKey: ref(z),
          name: z
            .string()
            .regex(PEER_NAME, 'must be at most 63 letters, digits, spaces, dots or hyphens')
            .exactOptional(),
        }),
    }),
    removePeer: operation('remove', {
      takes: ['who'],
      input: (z) => z.strictObject({ who: ref(z) }),
    }),
    rotateKey: operation('rotate', { takes: [] }),
    replacePeer: operation('replace', {
      input: (z) => z.strictObject({ who: ref(z), publicKey: ref(z) }),
    }),
    post: operation('post', { input: (z) => z.strictObject(message(z)) }),
    send: operation('send', {
      input: (z) =>
        z.strictObject({
          ...message(z),
          to: ref(z).exactOptional(),
          group: ref(z).exactOptional(),
        }),
    }),
    reply: operation('reply', { input: (z) => z.strictObject({ ...message(z), id: ref(z) }) }),
    keep: operation('keep', {
      input: (z) => z.strictObject({ id: ref(z), isKept: z.boolean() }),
    }),
    setRule: operation('rule', {
      input: (z) => z.strictObject({ who: ref(z), rule: z.enum(['muted', 'blocked']).nullable() }),
    }),
    group: operation('group', {
      input: (z) =>
        z.strictObject({
          name: ref(z),
          change: z.enum(
            everyCase<GroupRequest['change']>()('create', 'invite', 'join', 'rotate', 'leave'),
          ),
          peer: ref(z).exactOptional(),
        }),
    }),
    markRead: operation('read', {
      takes: ['row'],
      input: (z) => z.strictObject({ row: row(z) }),
    }),
    resend: operation('resend', {
      takes: ['id'],
      input: (z) => z.strictObject({ id: ref(z) }),
    }),
    messages: operation('messages', {
      input: (z) =>
        z.strictObject({
          after: row(z).exactOptional(),
          limit: z.int().min(1).max(MESSAGES_MAX).exactOptional(),
          isUnread: z.boolean().exactOptional(),
          search: z.string().max(SEARCH_CHARS_MAX).exactOptional(),
          from: ref(z).exactOptional(),
          kind: z.enum(everyCase<FeedKind>()('public', 'direct', 'group')).exactOptional(),
          group: ref(z).exactOptional(),
        }),
    }),
    feed: operation('feed', {
      input: (z) => z.strictObject({ port: z.int().min(0).max(65_535).exactOptional() }),
    }),
    tail: operation('tail', {
      takes: ['after'],
      timeoutMs: null,
      input: (z) =>
        z.strictObject({
          after: z.union([row(z), filtered(z)], 'expected a row or { after, isContact }'),
        }),
    }),
    sync: operation('sync', {
      timeoutMs: null,
      input: (z) => z.strictObject({ peer: ref(z).exactOptional() }),
    }),
    syncNow: operation('syncNow', {
      timeoutMs: null,
      input: (z) => z.strictObject({ peer: ref(z).exactOptional() }),
    }),
  },
};
