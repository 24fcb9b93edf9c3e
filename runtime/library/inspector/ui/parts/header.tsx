import {
  canSend,
  canChange,
  frozen,
  go,
  hasMesh,
  togglePause,
  isPaused,
  isHelpOpen,
  isLive,
  linkTo,
  liveLog,
  serverList,
  recording,
  route,
  pages,
  title,
} from '../store.ts';
import { ACTOR_PAGES, SERVER_PAGES, type PageName } from '../route.ts';
import { hasLogins } from '../../../../dashboard/ui/login/login.ts';
import { Account } from '../../../../dashboard/ui/login/account.tsx';
import { Icon, IconButton, Mark } from './icon.tsx';
import { switchTheme } from './theme.ts';

const NAMES: Readonly<Record<PageName, string>> = {
  apps: 'Apps',
  nodes: 'Servers',
  messages: 'Messages',
  actors: 'Actors',
  machines: 'Machines',
  events: 'Events',
  cluster: 'Cluster',
  flows: 'Flows',
};

/** The connection indicator: live, paused, recording or connecting. */
function Pulse() {
  const [kind, text] = !isLive.value
    ? ['lost', 'connecting…']
    : recording.value
      ? ['recorded', 'recording']
      : isPaused.value
        ? ['held', 'paused']
        : ['live', 'live'];
  return (
    <span class={`pulse ${kind}`} role="status">
      <i aria-hidden="true" />
      {text}
    </span>
  );
}

/** Returns the number of log rows that have arrived since the view was paused. */
const newRowCount = (): number =>
  (liveLog.value.at(-1)?.seq ?? 0) - (frozen.value?.log.at(-1)?.seq ?? 0);

function PauseButton() {
  const count = isPaused.value ? newRowCount() : 0;
  return (
    <button
      type="button"
      aria-pressed={isPaused.value}
      onClick={togglePause}
      title="Pause or resume the view (space)"
    >
      <Icon name={isPaused.value ? 'play' : 'pause'} />
      {isPaused.value ? `Resume${count > 0 ? ` · ${count} new` : ''}` : 'Pause'}
    </button>
  );
}

/**
 * Selects the server to inspect. Apps and servers are mesh-wide, but actors are shown per server.
 */
function ServerSelect() {
  const { here, machines: servers = [] } = serverList.value ?? {};
  if (servers.length < 2) return null;
  return (
    <select
      aria-label="Server to inspect"
      value={route.value.server ?? here}
      onChange={({ currentTarget: { value } }) =>
        go({ server: value === here ? undefined : value, subject: null, pins: [] })
      }
    >
      {servers.map(({ name }) => (
        <option key={name} value={name}>
          {name}
        </option>
      ))}
    </select>
  );
}

/** The title, connection indicator, navigation and tools. */
export function Header() {
  const { page: present } = route.value;
  const isOfActors = ACTOR_PAGES.includes(present);
  // A mesh has many pages, so the inspector's pages get their own submenu.
  const inner = hasMesh.value ? pages.value.filter((page) => ACTOR_PAGES.includes(page)) : [];
  return (
    <header>
      <a class="brand" href={linkTo(hasMesh.value ? 'apps' : 'actors')}>
        <Mark />
        <h1>{title.value}</h1>
      </a>
      <Pulse />
      <nav aria-label="Pages">
        {pages.value
          .filter((page) => page === 'actors' || !inner.includes(page))
          .map((page) => (
            <a
              key={page}
              href={linkTo(page)}
              aria-current={
                present === page
                  ? 'page'
                  : page === 'actors' && inner.includes(present)
                    ? 'true'
                    : undefined
              }
            >
              {NAMES[page]}
            </a>
          ))}
      </nav>
      {inner.includes(present) && (
        <nav class="views" aria-label="Inspector views">
          {inner.map((page) => (
            <a key={page} href={linkTo(page)} aria-current={present === page ? 'page' : undefined}>
              {page === 'actors' ? 'Tree' : NAMES[page]}
            </a>
          ))}
        </nav>
      )}
      <div class="tools">
        {hasLogins ? (
          <>
            {!canChange.value && <span class="mode">read-only</span>}
            <Account />
          </>
        ) : (
          <span
            class="mode"
            title={
              canSend.value ? 'Started with --allow-send' : 'This session cannot change anything'
            }
          >
            {canSend.value ? 'read + send' : 'read-only'}
          </span>
        )}
        {recording.value && route.value.recording !== null && (
          <button type="button" onClick={() => go({ recording: null, at: null })}>
            <Icon name="cross" />
            Close recording
          </button>
        )}
        {!recording.value && SERVER_PAGES.includes(present) && <ServerSelect />}
        {!recording.value && isOfActors && <PauseButton />}
        <IconButton
          icon="keys"
          class="square keys-button"
          name="Keyboard shortcuts"
          title="Keyboard shortcuts (?)"
          onClick={() => (isHelpOpen.value = true)}
        />
        <IconButton
          icon="theme"

          name="Toggle theme"

          onClick={switchTheme}
        />
      </div>
    </header>
  );
}
