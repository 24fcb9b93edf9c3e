/** Keeps the dashboard's state up to date. The inspector owns the connection. */
import { effect } from '@preact/signals';
import { session } from '../../library/inspector/ui/session.ts';
import { hasMesh, isLive, seesAll } from '../../library/inspector/ui/store.ts';
import type { ViewMessage } from '../../library/inspector/ui/wire.types.ts';
import { loadServers } from './api.ts';
import { withChanges, type AppsMessage } from './app-changes.ts';
import { lastChange, serverList, views } from './store.ts';

export function applyMessage(message: ViewMessage | AppsMessage): void {
  const { workloads } = views.value;
  if (message.type === 'view') views.value = { ...views.value, [message.view]: message.body };
  else if (message.type === 'apps' && workloads?.available === true)
    views.value = { ...views.value, workloads: withChanges(workloads, message.changes) };
}

export function loadServersOnConnect(): void {
  effect(() => {
    if (isLive.value && hasMesh.value && seesAll.value) void loadServers();
  });
}

export function pollServers(): void {
  if (serverList.value && session.value !== null) void loadServers();
}

export function forgetViews(): void {
  views.value = {};
  serverList.value = undefined;
  lastChange.value = null;
}
