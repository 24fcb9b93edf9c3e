/** Formats metrics as Prometheus text, without adding a dependency to the actor library. */

export type Sample = readonly [value: number, labels?: Record<string, string>, suffix?: string];

const escaped = (text: string): string => text.replaceAll(/["\\]/g, '\\$&').replaceAll('\n', '\\n');

export function formatMetric(
  name: string,
  type: 'counter' | 'gauge' | 'histogram',
  help: string,
  samples: readonly Sample[],
): string {
  const lines = samples.map(([value, labels = {}, suffix = '']) => {
    const pairs = Object.entries(labels).map(([label, text]) => `${label}="${escaped(text)}"`);
    return `${name}${suffix}${pairs.length > 0 ? `{${pairs.join()}}` : ''} ${value}\n`;
  });
  return `# HELP ${name} ${help}\n# TYPE ${name} ${type}\n${lines.join('')}`;
}
