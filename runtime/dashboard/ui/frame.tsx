/** What the dashboard adds to the header of every page. */
import { Icon } from '../../library/inspector/ui/parts/icon.tsx';
import { SERVER_PAGES } from '../../library/inspector/ui/route.ts';
import { canChange, go, isLive, recording, route } from '../../library/inspector/ui/store.ts';
import { Account, PasskeyOffer } from './login/account.tsx';
import { hasLogins } from './login/login.ts';
import { serverList } from './store.ts';

/**
 * Selects the server to inspect. Apps and servers are mesh-wide, but actors are shown per server.
 */
export function ServerSelect() {
  const { here, machines: servers = [] } = serverList.value ?? {};
  if (servers.length < 2 || recording.value || !SERVER_PAGES.includes(route.value.page))
    return null;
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

export const AccountTools = () => (
  <>
    {!canChange.value && <span class="mode">read-only</span>}
    <Account />
  </>
);

export const Banners = () => (
  <>
    {isLive.value && hasLogins && <PasskeyOffer />}
    {serverList.value?.notes.map((text) => (
      <p key={text} class="offer bad" role="status">
        <Icon name="warning" />
        <span>{text}</span>
      </p>
    ))}
  </>
);
