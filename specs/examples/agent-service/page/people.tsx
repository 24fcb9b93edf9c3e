import { command, type RunRef } from './api.ts';
import { Form } from './form.tsx';

export const Avatar = ({ name }: { name: string }) => (
  <span class="avatar" role="img" aria-label={name} title={name}>
    {name.slice(0, 2)}
  </span>
);

export const Presence = ({ online }: { online: string[] }) => (
  <div class="presence" role="group" aria-label="Here now">
    {online.map((name) => (
      <Avatar key={name} name={name} />
    ))}
  </div>
);

export const Sharing = ({ run, guests }: { run: RunRef; guests: string[] }) => (
  <>
    <button popovertarget="sharing">Share</button>
    <div id="sharing" class="card" popover="auto">
      <strong>Share this run</strong>
      <p class="muted">Add guests, and send them this page's address. They can only watch.</p>
      <Form class="row" action={({ guest = '' }) => command(run, { type: 'share', guest })}>
        <input name="guest" aria-label="Guest's name" placeholder="Name" required />
        <button class="primary">Add</button>
      </Form>

      {guests.map((guest) => (
        <Form key={guest} class="row" action={() => command(run, { type: 'unshare', guest })}>
          <Avatar name={guest} />
          <span class="clipped">{guest}</span>
          <button class="quiet">Remove</button>
        </Form>
      ))}
    </div>
  </>
);
