/** The `Tracer` port on OpenTelemetry. The program registers the SDK that records the spans. */
import { codeOf, errorMessage } from '../../machines/kernel/coded-error.ts';
import { withoutPasswords } from '../../machines/kernel/secrets.ts';
import { supervisorError } from '../../supervisor/errors.ts';
import type { Tracer } from '../../supervisor/index.ts';

async function loadApi() {
  try {
    return await import('@opentelemetry/api');
  } catch (cause) {
    if (!codeOf(cause)?.endsWith('MODULE_NOT_FOUND')) throw cause;
    throw supervisorError(
      'MESH_ERR_SUPERVISOR_TRACING_MISSING',
      '`tracing: true` requires the `@opentelemetry/api` package.',
      { cause },
    );
  }
}

/** Rejects with MESH_ERR_SUPERVISOR_TRACING_MISSING. */
export async function openTelemetryTracer(): Promise<Tracer> {
  const { ROOT_CONTEXT, SpanKind, SpanStatusCode, context, propagation, trace } = await loadApi();
  const tracer = trace.getTracer('mycelium-mesh');
  return {
    current() {
      const carrier: Record<string, string> = {};
      propagation.inject(context.active(), carrier);
      return new URLSearchParams(carrier).toString() || undefined;
    },
    within(stored, run) {
      const carrier = Object.fromEntries(new URLSearchParams(stored));
      return context.with(propagation.extract(ROOT_CONTEXT, carrier), run);
    },
    bind: (run) => context.bind(context.active(), run),
    step({ path, machine, event, isRoot }, run) {
      const attributes = { 'mesh.actor.path': path, 'mesh.event.type': event };
      const options = { kind: SpanKind.CONSUMER, attributes };
      const parent = isRoot ? ROOT_CONTEXT : context.active();
      tracer.startActiveSpan(`${machine} ${event}`, options, parent, (span) => {
        try {
          const outcome = run();
          if ('state' in outcome) span.setAttribute('mesh.actor.state', outcome.state);
          else {
            const message = withoutPasswords(errorMessage(outcome.error));
            span.setStatus({ code: SpanStatusCode.ERROR, message });
            span.setAttribute('mesh.error.machine', outcome.machine ?? machine);
          }
        } finally {
          span.end();
        }
      });
    },
  };
}
