import { Form } from './form.tsx';

interface Props {
  onSend: (text: string) => Promise<void>;
  /** Set while the agent is busy. */
  onStop?: () => Promise<void>;
}

export const Composer = ({ onSend, onStop }: Props) => (
  <div class="card row composer">
    <Form class="row" action={({ text = '' }) => onSend(text)}>
      <textarea
        name="text"
        aria-label="Message"
        placeholder="Ask about an order…"
        rows={1}
        required
        onKeyDown={(event) => {
          if (event.key !== 'Enter' || event.shiftKey || event.isComposing) return;
          event.preventDefault();
          if (!onStop) event.currentTarget.form?.requestSubmit();
        }}
      />
      {!onStop && <button class="primary">Send</button>}
    </Form>
    {onStop && (
      <Form action={onStop}>
        <button>Stop</button>
      </Form>
    )}
  </div>
);
