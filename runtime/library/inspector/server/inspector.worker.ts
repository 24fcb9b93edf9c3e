/** The worker thread of an inspector without an extension. */
import { createApp } from './app.ts';
import { serveOnLoopback } from './loopback.ts';
import { Viewers } from './viewers.ts';

await serveOnLoopback((options) => ({ app: createApp(options), viewers: new Viewers(options) }));
