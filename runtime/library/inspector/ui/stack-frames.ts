/** Parses the frames of a V8 stack trace, and links those in the user's own files to an editor. */
import { decoded } from './route.ts';

export interface Frame {
  /** The function's name, or '' for an anonymous one. */
  readonly name: string;
  /** The file, line and column, such as `/app/order.ts:12:9`. */
  readonly location: string;
  /** False for Node's own modules, for dependencies and for code without a file. */
  readonly isOwn: boolean;
  /** Absent for the code of a web page, whose files and lines are those that a server has compiled. */
  readonly href?: string;
}

/** Parses `pay (file:///app/order.ts:12:9)` or `/app/order.ts:12:9`. */
export function frameOf(text: string, editorUrl = 'vscode://file'): Frame {
  const [, name = '', where = text] = /^(.*?) \((.*)\)$/.exec(text) ?? [];
  const [, file = '', position = ''] = /^(?:async )?(.*?)(?:\?[^/]*)?(:\d+:\d+)$/.exec(where) ?? [];
  const url = file.startsWith('/')
    ? `file://${file.split('/').map(encodeURIComponent).join('/')}`
    : file;
  const path = url.startsWith('file:') ? URL.parse(url)?.pathname : undefined;
  const isOwn = /^(file|https?):/.test(url) && !url.includes('/node_modules/');
  if (path === undefined) return { name, location: where, isOwn };
  const location = decoded(path) + position;
  if (!isOwn) return { name, location, isOwn };
  return { name, location, isOwn, href: editorUrl.replace(/\/$/, '') + path + position };
}
