import { useEffect, useState } from 'preact/hooks';
import {
  endedTree,
  hasOnlyApps,
  isOver,
  sending,
  lastSeenMs,
  isHelpOpen,
  isLive,
  toast,
  route,
  title,
  ui,
  currentPage,
} from '../store.ts';
import { reconnectAdvice } from '../live.ts';
import { timeOfDay } from '../names.ts';
import { login } from '../session.ts';
import { Header } from './header.tsx';
import { Icon, IconButton } from './icon.tsx';
import { KeyHelp, useKeys } from './keys.tsx';
import { Hint } from './panel.tsx';
import { SendDialog } from './send-dialog.tsx';

function Toast() {
  const current = toast.value;
  return (
    <output class="notices" role="status">
      {current && (
        <div class={current.isBad ? 'notice bad' : 'notice'}>
          <Icon name={current.isBad ? 'warning' : 'check'} />
          <span>
            <Hint text={current.text} />
          </span>
          <IconButton
            icon="cross"
            class="bare"
            onClick={() => (toast.value = null)}
            name="Dismiss"
          />
        </div>
      )}
    </output>
  );
}

/** The warning is delayed because most dropped connections recover quickly. */
const WARNING_DELAY_MS = 2_500;

/** The banner shown when the connection is lost. */
function ConnectionLost() {
  const [isLate, setLate] = useState(false);
  useEffect(() => {
    const timer = setTimeout(() => setLate(true), WARNING_DELAY_MS);
    return () => clearTimeout(timer);
  }, []);
  return isLate ? (
    <p class="offer bad" role="alert">
      <Icon name="warning" />
      <span>
        {route.value.server ?? (hasOnlyApps.value ? 'The inspector' : title.value)} is not
        responding. Showing data from {timeOfDay(lastSeenMs.value)}. Retrying every second.
        {!login.value && route.value.server === undefined && (
          <Hint text={` ${reconnectAdvice()}`} />
        )}
      </span>
    </p>
  ) : null;
}

function TreeEnded() {
  const [dismissed, dismiss] = useState<number>();
  const exit = endedTree.value;
  if (!exit || (exit.atMs === dismissed && !isOver.value)) return null;
  const { path, atMs, detail } = exit;
  return (
    <p class={detail ? 'offer bad' : 'offer'} role="alert">
      <Icon name={detail ? 'warning' : 'minus'} />
      <span>
        <b>
          The tree {path} ended at {timeOfDay(atMs)}.
        </b>{' '}
        <Hint text={detail ?? 'It was stopped.'} />
        {isOver.value && !login.value && (
          <small>
            <Hint text={reconnectAdvice()} />
          </small>
        )}
      </span>
      {!isOver.value && (
        <IconButton icon="cross" class="bare" name="Dismiss" onClick={() => dismiss(atMs)} />
      )}
    </p>
  );
}

/** The root component. */
export function Page() {
  useKeys();
  const { page, subject } = route.value;
  const className = currentPage.value?.className?.(subject) ?? page;
  return (
    <>
      <Header />
      <TreeEnded />
      {!isLive.value && !isOver.value && <ConnectionLost />}
      {ui.value.banners?.()}
      <main class={`${className} ${isLive.value || isOver.value ? '' : 'stale'}`}>
        {currentPage.value?.content()}
      </main>
      <Toast />
      {sending.value && <SendDialog {...sending.value} />}
      {isHelpOpen.value && <KeyHelp />}
    </>
  );
}
