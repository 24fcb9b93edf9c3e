import { startListening } from '../../inspector/inspector.ts';
import type { Run } from '../command.ts';
import { count } from '../option-values.ts';
import { onSignals, serviceExitCode } from '../signals.ts';
import { PORTS } from './open.ts';

/** Shows the actors of the apps that connect, until Ctrl-C. */
export const listen: Run = async (invocation) => {
  const { options, out } = invocation;
  const port = count(invocation, 'port', PORTS);
  const origins = options['origin'] ? String(options['origin']).split(',') : [];

  const inspector = await startListening(
    { listen: { ...(port !== undefined && { port }), origins }, allowSend: !!options['allowSend'] },
    (text) => out.note(text),
  );
  const signals = onSignals();
  try {
    const { appsUrl } = inspector;
    const url = inspector.invite();
    out.data({ url, appsUrl }, () => url);
    out.note('Open this link in a browser on this computer. It works once. Press Ctrl-C to stop.');
    out.note(`Apps that call connectInspector() report to ${appsUrl}.`);
    return serviceExitCode(await signals.first);
  } finally {
    signals.release();
    await inspector.close();
  }
};
