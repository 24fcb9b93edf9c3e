// Runs in a browser, on React's development build, which starts every actor twice.
import { useMachine } from '@xstate/react';
import { connectInspector } from 'mycelium-actors/client';
import { StrictMode, useState } from 'react';
import { createRoot } from 'react-dom/client';
import { createMachine } from 'xstate';

const inspect = connectInspector({ name: 'web', url: location.hash.slice(1), allowSend: true });

const bulb = createMachine({ id: 'bulb' });
const lamp = createMachine({
  id: 'lamp',
  initial: 'off',
  invoke: { id: 'bulb', src: bulb },
  states: {
    off: { on: { press: 'on', dim: { guard: () => false } } },
    on: { on: { press: 'off' } },
  },
});

function Lamp() {
  const [state, send] = useMachine(lamp, { inspect });
  return <button onClick={(click) => send({ type: 'press', click })}>{state.value}</button>;
}

function Room() {
  const [hasLamp, setHasLamp] = useState(true);
  return (
    <>
      {hasLamp && <Lamp />}
      <button onClick={() => setHasLamp(false)}>Remove</button>
    </>
  );
}

createRoot(document.getElementById('root')).render(
  <StrictMode>
    <Room />
  </StrictMode>,
);
