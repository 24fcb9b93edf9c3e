import { account, changeSession, connectRun } from './api.ts';
import { Form } from './form.tsx';
import { useSnapshot } from './hooks.ts';
import { Avatar } from './people.tsx';

const LABELS = { working: 'Working', waiting: 'Needs approval', suspended: 'Suspended', idle: '' };

type Status = keyof typeof LABELS;

function Badge({ status }: { status: Status }) {
  return <span class={`badge ${status}`}>{LABELS[status]}</span>;
}

/** A suspended run cannot report to its account. Only the open run is followed, because that shows the user as present. */
function LiveBadge({ id, status }: { id: string; status: Status }) {
  const { isSuspended } = useSnapshot(connectRun(id));
  return <Badge status={isSuspended ? 'suspended' : status} />;
}

export function Sidebar({ user, selected }: { user: string; selected: string }) {
  const { runs = [], spent = 0, reserved = 0, budget = 0 } = useSnapshot(account).context ?? {};

  return (
    <aside>
      <strong class="brand">
        <img src="logo.svg" alt="" width="28" /> Order Desk
      </strong>
      <a class="button" href="#">
        New run
      </a>

      <nav aria-label="Your runs">
        <small>{runs.length > 0 ? 'Your runs' : 'No runs yet'}</small>
        {runs.toReversed().map(({ id, title, status }) => (
          <a key={id} href={`#${id}`} aria-current={id === selected}>
            <div class="clipped">{title}</div>
            {id === selected ? <LiveBadge id={id} status={status} /> : <Badge status={status} />}
          </a>
        ))}
      </nav>

      {reserved > 0 && <small>{reserved.toLocaleString()} tokens reserved by active runs</small>}
      <label>
        <small>
          {spent.toLocaleString()} of {budget.toLocaleString()} daily tokens
        </small>
        <progress value={spent} max={budget} />
      </label>
      <Form class="row" action={() => changeSession('sign-out')}>
        <Avatar name={user} />
        <span class="clipped">{user}</span>
        <button class="quiet">Sign out</button>
      </Form>
    </aside>
  );
}
