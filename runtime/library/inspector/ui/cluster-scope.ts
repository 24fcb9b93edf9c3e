/** The Cluster page is also the Actors tab of an app, at `#/cluster/@APP` or `#/cluster/@APP/PATH`. */
import { computed } from '@preact/signals';
import { canSend, linkTo, mayChangeApps, route } from './store.ts';

const scope = computed(() => /^(?:@([^/]+)\/?)?(.+)?$/s.exec(route.value.subject ?? '') ?? []);
export const clusterApp = computed(() => scope.value[1]);
/** The actor whose dialog is open. */
export const clusterActor = computed(() => scope.value[2]);
export const mayCommand = computed(() => (clusterApp.value ? mayChangeApps : canSend).value);

/** A program that uses only the library has no `mesh` command. */
export const clusterCommand = (words: string): string =>
  clusterApp.value
    ? `mesh cluster ${words} --app ${clusterApp.value}`
    : `npx mycelium-actors cluster ${words}`;

export const subjectOf = (path?: string): string | null =>
  [clusterApp.value && `@${clusterApp.value}`, path].filter(Boolean).join('/') || null;

/** The actors of an app are in another process, so the dialog is all that there is to show. */
export const linkToStored = (path: string): string =>
  clusterApp.value ? linkTo('cluster', subjectOf(path)) : linkTo('actors', path);

export const withApp = (url: string, app = clusterApp.peek()): string =>
  app ? `${url}${url.includes('?') ? '&' : '?'}app=${encodeURIComponent(app)}` : url;
