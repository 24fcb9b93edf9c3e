import { stripVTControlCharacters } from 'node:util';
import { paint } from './output.ts';

const widthOf = (cell: string): number => Array.from(stripVTControlCharacters(cell)).length;

/** Formats a borderless table with a dim header and two spaces between columns. */
export function table(
  head: readonly string[],
  rows: readonly (readonly (string | number)[])[],
): string {
  const lines = [
    head.map((title) => paint(process.stdout, 'dim', title.toUpperCase())),
    ...rows.map((row) => row.map((cell) => String(cell).replaceAll('\n', ' '))),
  ];
  const widths = head.map((_, column) =>
    lines.reduce((widest, line) => Math.max(widest, widthOf(line[column] ?? '')), 0),
  );
  const padded = (cell: string, column: number): string =>
    cell + ' '.repeat(Math.max(0, (widths[column] ?? 0) - widthOf(cell)));
  return lines.map((line) => line.map(padded).join('  ').trimEnd()).join('\n');
}
