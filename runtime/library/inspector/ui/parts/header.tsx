import {
  canSend,
  frozen,
  go,
  hasMesh,
  togglePause,
  isOver,
  paused,
  pastSeq,
  shownAtMs,
  isHelpOpen,
  isLive,
  linkTo,
  liveLog,
  recording,
  route,
  pages,
  title,
  ui,
  homePage,
} from '../store.ts';
import { timeOfDay } from '../names.ts';
import { ACTOR_PAGES, type PageName } from '../route.ts';
import { Icon, IconButton, Mark } from './icon.tsx';
import { switchTheme } from './theme.ts';

function pulseOf(): [kind: string, text: string] {
  if (!isLive.value) return ['lost', isOver.value ? 'ended' : 'connecting…'];
  if (recording.value) return ['recorded', 'recording'];
  if (!paused.value) return ['live', frozen.value ? 'this tab is live' : 'live'];
  if (!paused.value.machines) return ['recorded', 'pausing…'];
  return ['held', `${pastSeq.value === null ? 'paused' : 'past'} · ${timeOfDay(shownAtMs.value)}`];
}

/** Says which moment the page shows. */
function Pulse() {
  const [kind, text] = pulseOf();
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
  const isPaused = frozen.value !== null;
  const count = isPaused ? newRowCount() : 0;
  return (
    <button
      type="button"
      aria-pressed={isPaused}
      onClick={togglePause}
      title="Pause or resume the view (space)"
    >
      <Icon name={isPaused ? 'play' : 'pause'} />
      {isPaused ? `Resume${count > 0 ? ` · ${count} new` : ''}` : 'Pause'}
    </button>
  );
}

function Navigation() {
  const { page: present } = route.value;
  // A mesh has many pages, so the inspector's pages get their own submenu.
  const submenu = pages.value.filter(({ name }) => hasMesh.value && ACTOR_PAGES.includes(name));
  const menu = pages.value.filter((page) => page.name === 'actors' || !submenu.includes(page));
  const isInSubmenu = submenu.some(({ name }) => name === present);
  const markOf = (name: PageName) => (name === present ? 'page' : undefined);

  return (
    <>
      <nav aria-label="Pages">
        {menu.map(({ name, title: text }) => (
          <a
            key={name}
            href={linkTo(name)}
            aria-current={markOf(name) ?? (name === 'actors' && isInSubmenu ? 'true' : undefined)}
          >
            {text}
          </a>
        ))}
      </nav>
      {isInSubmenu && (
        <nav class="views" aria-label="Inspector views">
          {submenu.map(({ name, title: text }) => (
            <a key={name} href={linkTo(name)} aria-current={markOf(name)}>
              {name === 'actors' ? 'Tree' : text}
            </a>
          ))}
        </nav>
      )}
    </>
  );
}

/** The title, connection indicator, navigation and tools. */
export function Header() {
  const isOfActors = ACTOR_PAGES.includes(route.value.page);

  return (
    <header>
      <a class="brand" href={linkTo(homePage.value)}>
        <Mark />
        <h1>{title.value}</h1>
      </a>
      <Navigation />

      <div class="tools">
        <Pulse />
        {ui.value.account?.() ?? (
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
        {ui.value.tools?.()}
        {!recording.value && (isOfActors || frozen.value) && <PauseButton />}
        <IconButton
          icon="keys"
          class="square keys-button"
          name="Keyboard shortcuts"
          title="Keyboard shortcuts (?)"
          onClick={() => (isHelpOpen.value = true)}
        />
        <IconButton icon="theme" name="Toggle theme" onClick={switchTheme} />
      </div>
    </header>
  );
}
