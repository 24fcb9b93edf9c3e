/** Checks the file that an option names, before a command writes to it. */
import { closeSync, existsSync, openSync, readSync, statSync } from 'node:fs';
import { extname } from 'node:path';
import { savedText } from '../../../system/saved-text.ts';
import { commandError } from '../errors.ts';

/**
 * Extensions that promise a format. Any other name is accepted, because scripts use names such as
 * `chart.old` and those of `mktemp`.
 */
const PROMISING =
  /^(a?png|jpe?g|gif|webp|avif|bmp|tiff?|ico|svgz?|e?ps|pdf|docx?|xlsx?|pptx?|zip|t?gz|tar|jar|spore|sqlite|db|jsonl?|ya?ml|toml|csv|(sc)?xml|html?|css|dot|gv|puml|drawio|mmd|mermaid|info|lcov|[cm]?[jt]sx?|vue|svelte|py|go|rs|rb|php|java|sh)$/;

/** Enough for the start of each format, even in UTF-16. */
const START_BYTES = 16 * 1024;

interface Format {
  readonly what: string;
  /** The extensions that are true of it, the usual one first. Undefined if it is not text. */
  readonly extensions?: readonly string[];
  /** Recognizes a file that may be replaced. Undefined if the command itself protects existing files. */
  readonly start?: RegExp;
}

const FORMATS = {
  mermaid: {
    what: 'a Mermaid statechart',
    extensions: ['mmd', 'mermaid'],
    start: /^(---\n[^]*?\n---\n)?\s*stateDiagram/,
  },
  svg: { what: 'an SVG image', extensions: ['svg', 'xml', 'html'], start: /^(<\?xml.*\s*)?<svg/ },
  json: {
    what: 'a JSON statechart',
    extensions: ['json'],
    start: /^\{[^]*"root":\s*\{[^]*"(key|entry)":/,
  },
  coverage: {
    what: 'JSON coverage',
    extensions: ['json'],
    start: /^\{[^]*"hash":[^]*"transitions":/,
  },
  lcov: { what: 'lcov coverage', extensions: ['info'], start: /^(TN|SF):/ },
  behaviour: { what: 'a behaviour file', extensions: ['behaviour'] },
  recording: { what: 'a recording', extensions: ['jsonl', 'json'] },
  toSign: {
    what: 'a prepared manifest',
    extensions: ['tosign', 'json'],
    start: /"ManifestToSign"/,
  },
  spore: { what: 'a package', start: /^PK[^]{0,28}manifest\.json/ },
} satisfies Record<string, Format>;

/** Throws MESH_ERR_CLI_OUTPUT if the name promises another format, or if a file of another format would be lost. */
export function assertOutputFile(path: string, format: keyof typeof FORMATS): void {
  const { what, extensions, start }: Format = FORMATS[format];
  const refusal = (why: string, hint: string) =>
    commandError('MESH_ERR_CLI_OUTPUT', `Cannot write ${what} to ${path}: ${why}.`, { hint });

  const extension = extname(path).slice(1).toLowerCase();
  if (extensions && !extensions.includes(extension) && PROMISING.test(extension))
    throw refusal(`.${extension} is another format`, `Specify a .${extensions[0]} file.`);

  const old = start && existsSync(path) && statSync(path).isFile() ? startOf(path) : '';
  if (old !== '' && !start?.test(old))
    throw refusal('the file has other content', 'Specify another file, or delete this one first.');
}

function startOf(path: string): string {
  const [fd, bytes] = [openSync(path, 'r'), Buffer.alloc(START_BYTES)];
  try {
    return savedText(bytes.subarray(0, readSync(fd, bytes)), path, { isLenient: true }).trim();
  } finally {
    closeSync(fd);
  }
}
