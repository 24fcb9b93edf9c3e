import { useState } from 'preact/hooks';
import { account, addPasskey, canUsePasskeys, logOut, removePasskey } from './login.ts';
import { day } from '../../../library/inspector/ui/names.ts';
import { showToast } from '../../../library/inspector/ui/store.ts';
import type { LoggedIn } from '../views.types.ts';
import { Dialog } from '../../../library/inspector/ui/parts/panel.tsx';
import { Icon } from '../../../library/inspector/ui/parts/icon.tsx';

/** The localStorage key that records that the user declined the passkey offer. */
const DECLINED = 'mesh-no-passkey';

async function add(): Promise<void> {
  const fault = await addPasskey();
  if (fault === null) showToast('Passkey added. You can now use it to log in.');
  else showToast(fault, true);
}

/** Offers a passkey to a user who has none and would otherwise need a new link to log in again. */
export function PasskeyOffer() {
  const [isDeclined, setDeclined] = useState(localStorage.getItem(DECLINED) !== null);
  const known = account.value;
  if (!known || known.passkeys.length > 0 || !canUsePasskeys || isDeclined) return null;
  const decline = (): void => {
    localStorage.setItem(DECLINED, '');
    setDeclined(true);
  };
  return (
    <section class="offer" aria-label="Passkey">
      <Icon name="key" />
      <span>Add a passkey to log in without a link next time.</span>
      <button type="button" class="primary" onClick={() => void add()}>
        Add a passkey
      </button>
      <button type="button" onClick={decline}>
        Not now
      </button>
    </section>
  );
}

/** Describes the user's permissions. */
function permissionsText({ apps, seesAll }: LoggedIn): string {
  if (seesAll) return 'You can view and change everything.';
  return apps === null
    ? 'You can view all apps.'
    : `You can view ${new Intl.ListFormat('en').format(apps)}.`;
}

/** The account button and its dialog, with the user's passkeys and the logout button. */
export function Account() {
  const [isOpen, setOpen] = useState(false);
  const known = account.value;
  if (!known) return null;
  return (
    <>
      <button type="button" class="account" onClick={() => setOpen(true)}>
        <Icon name="person" />
        <span>{known.name}</span>
      </button>
      {isOpen && (
        <Dialog name={known.name} onClose={() => setOpen(false)}>
          <p>{permissionsText(known)}</p>
          {known.passkeys.length > 0 && (
            <table class="plain-table">
              <thead class="sr">
                <tr>
                  <th scope="col">passkey</th>
                  <th scope="col">action</th>
                </tr>
              </thead>
              <tbody>
                {known.passkeys.map(({ id, createdAtMs }) => (
                  <tr key={id}>
                    <th scope="row">Passkey added {day(createdAtMs)}</th>
                    <td class="num">
                      <button
                        type="button"
                        aria-label={`Remove the passkey added ${day(createdAtMs)}`}
                        onClick={() => void removePasskey(id)}
                      >
                        Remove
                      </button>
                    </td>
                  </tr>
                ))}
              </tbody>
            </table>
          )}
          <form method="dialog" class="choices">
            {canUsePasskeys && (
              <button type="button" onClick={() => void add()}>
                <Icon name="key" />
                Add a passkey
              </button>
            )}
            <button type="button" onClick={() => void logOut()}>
              Log out
            </button>
            <button type="submit" class="primary">
              Close
            </button>
          </form>
        </Dialog>
      )}
    </>
  );
}
