/** What an entry file passes to `startUi`. */
import type { ComponentChild } from 'preact';
import type { PageAddress } from './route.ts';
import type { ClusterView } from './views.types.ts';

export interface PageDefinition extends PageAddress {
  readonly title: string;
  /** The key that opens the page. */
  readonly shortcut: string;
  /** Whether the navigation offers the page to a user who may see everything. */
  readonly isListed: () => boolean;
  readonly content: () => ComponentChild;
  /** The class of `main`. Defaults to the page's name. */
  readonly className?: (subject: string | null) => string;
  /** The view that the server pushes while the page is open. */
  readonly view?: (subject: string | null) => string;
  /** The groups of actors whose rows the page needs. Defaults to all actors. */
  readonly actorGroups?: (subject: string | null) => readonly string[];
}

export interface UiDefinition {
  /** In navigation order. A mesh opens on the first page, and limited users see no other. */
  readonly pages: readonly PageDefinition[];
  /** What users run or write to get a new link. */
  readonly linkCommand: string;
  /** Whether `linkCommand` is a line for a script. */
  readonly isLinkFromScript?: boolean;
  /** What users run or write to send events to the actors of a mesh. */
  readonly allowSendCommand?: string;

  /** Shown below the header. */
  readonly banners?: () => ComponentChild;
  /** Replaces the read-only indicator in the header. */
  readonly account?: () => ComponentChild;
  /** Shown among the header's tools. */
  readonly tools?: () => ComponentChild;
  /** Shown on the Cluster page at `#/cluster/@NAME`. */
  readonly clusterTitle?: (name: string) => ComponentChild;
  readonly clusterPanels?: (view: Extract<ClusterView, { available: true }>) => ComponentChild;

  /** Receives views, and the server's messages that the inspector does not know. */
  onMessage?(message: { readonly type: string }): void;
  /** Called every two seconds, to load data that the server does not push. */
  readonly onPoll?: () => void;
  /** Clears the user's data after a logout or a change of permissions. */
  readonly onForget?: () => void;
}
