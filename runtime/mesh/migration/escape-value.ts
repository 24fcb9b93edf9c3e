/**
 * Rewrites a variable or secret of 0.2.0 or 0.3.0 so that `withAddresses` gives it the meaning that it had then.
 * 0.2.0 replaced no addresses. 0.3.0 replaced them but had no escapes, so `$$MESH_SERVICE_DB` was a dollar sign
 * and an address.
 */
import { serviceVariable } from '../../workload/services.fs.ts';

export interface ValueOrigin {
  /** `0.2.0` also stands for the releases before it. */
  readonly release: '0.2.0' | '0.3.0';
  /** The names that have an address. */
  readonly services: readonly string[];
}

const APP = /\{address:[a-z0-9-]+\}/g;
const VARIABLE = /\$\{?MESH_SERVICE_/g;
const APP_IN_BRACES = /\{\{address:([a-z0-9-]+)\}\}/g;
const VARIABLE_AFTER_DOLLAR = /\$\$(?:\{(MESH_SERVICE_\w+)\}|(MESH_SERVICE_\w+)|\{?MESH_SERVICE_)/g;

/** A secret file expands only `{address:APP}`, so an address in braces cannot be written there, and stays text. */
export function escapeValue(value: string, isFile: boolean, origin: ValueOrigin): string {
  if (origin.release === '0.2.0') {
    const escaped = value.replaceAll(APP, (text) => `{${text}}`);
    return isFile ? escaped : escaped.replaceAll(VARIABLE, (text) => `$${text}`);
  }

  if (isFile) return value.replaceAll(APP_IN_BRACES, (text) => `{${text}}`);
  // Each form of an address can follow the character that would escape the other form.
  const { services } = origin;
  return value
    .replaceAll(APP_IN_BRACES, (text, name: string) =>
      services.includes(name) ? `{\${${serviceVariable(name)}}}` : `{${text}}`,
    )
    .replaceAll(VARIABLE_AFTER_DOLLAR, (text, braced?: string, plain?: string) => {
      const name = services.find((one) => serviceVariable(one) === (braced ?? plain));
      return name === undefined ? `$${text}` : `\${address:${name}}`;
    });
}
