/**
 * Takes errors apart for storage, and puts them together again. Errors often come from libraries and
 * hold sockets or functions, so the parts that cannot be stored are left out and listed.
 */
import { RetryableError, TerminalError, errorMessage } from '../../machines/kernel/coded-error.ts';
import { isTemporal } from '../../machines/kernel/temporal.ts';
import { areErrorClasses } from '../error-classes.ts';
import { HTTP_SECRETS, REQUEST_PART, httpDataIn, isHttpError } from './http-errors.ts';

type ErrorClass = abstract new (...args: never[]) => Error;

/** Decides what happens to a value that would not come back as it is. */
export interface LossPolicy {
  /** `resume.errors`. If it is set, an error that would change is refused. */
  readonly classes?: readonly ErrorClass[] | undefined;
  /** Set for a message, whose receiver knows which classes it restores. */
  readonly ignoresClasses?: boolean;
  /**
   * `kind` is the name of the value's class, and `lost` describes each lost part. `isListable` is
   * false for an error that would be refused even if `resume.errors` listed its classes.
   */
  onLoss?(kind: string, lost: readonly string[], isListable?: boolean): void;
}

export const LOST_CLASS = 'its class';

/** These classes are restored without being listed. A subclass precedes its parent. */
const BUILT_IN: ReadonlyMap<string, ErrorClass> = new Map(
  Object.entries({
    TypeError,
    RangeError,
    SyntaxError,
    ReferenceError,
    URIError,
    EvalError,
    AggregateError,
    DOMException,
    RetryableError,
    TerminalError,
    Error,
  }),
);

const DEPTH_MAX = 50;
/** Without `resume.errors`, a larger field is left out, so that a response body cannot make a step fail. */
const FIELD_CHARS_MAX = 256 * 1024;

type Fields = Record<string, unknown>;

/** The storable parts of an error. */
export class ErrorParts {
  /** The error's own fields, and its name, message and stack. */
  fields: Fields = {};
  /** The enumerable fields, in order. */
  keys: readonly string[] = [];
  /** The name of the nearest built-in class. */
  base = 'Error';
  /** Undefined for a built-in class. */
  className: string | undefined;
}

/** Hides a thrown value from XState, which would follow its cycles when it persists a context. */
export class Thrown {
  readonly #value: unknown;
  /** The machine has not chosen to keep an unread error, so such an error is never refused. */
  readonly isUnread: boolean;

  constructor(value: unknown, { isUnread = false } = {}) {
    this.#value = value instanceof Thrown ? value.value : value;
    this.isUnread = isUnread;
  }

  get value(): unknown {
    return this.#value;
  }
}

/** The class names of errors that were read and have not got their class back. Created on first use. */
let pendingClasses: WeakMap<object, string> | undefined;

const classNameOf = (value: object): string =>
  pendingClasses?.get(value) ?? (value.constructor?.name || 'an unnamed class');

export const isAtom = (value: unknown): boolean =>
  typeof value === 'string' ||
  typeof value === 'boolean' ||
  value === null ||
  (typeof value === 'number' && Number.isFinite(value));

export function kindOf(value: unknown): string {
  if (value === undefined) return 'undefined in an array';
  if (typeof value === 'object' && value !== null) return `an instance of ${classNameOf(value)}`;
  return typeof value === 'number' ? String(value) : `a ${typeof value}`;
}

const OMITTED = Symbol('omitted');

/** A copy of a thrown value that has only plain data and `ErrorParts`. */
export class StorableCopy {
  readonly value: unknown;
  /** The first part that the policy refuses. */
  fault: { at: string; readonly found: string } | undefined;
  readonly #policy: LossPolicy;
  readonly #isStrict: boolean;
  readonly #lost: string[] = [];
  readonly #ancestors = new Set<object>();
  #charsLeft = FIELD_CHARS_MAX;
  #isListable = true;

  constructor({ value, isUnread }: Thrown, policy: LossPolicy) {
    this.#policy = policy;
    this.#isStrict = policy.classes !== undefined && !isUnread;

    const copy = this.#copy(value, '');
    this.value = copy === OMITTED ? this.#copyError(new Error(errorMessage(value)), '') : copy;
    if (this.#lost.length > 0 && !this.fault)
      policy.onLoss?.(classNameOf(Object(value) as object), this.#lost, this.#isListable);
  }

  /** `unlisted` is the error at this location, if only its class is lost. */
  #lose(at: string, found: string, part = at || LOST_CLASS, unlisted?: Error): typeof OMITTED {
    // A program cannot choose what its HTTP client puts into an error, so that is never refused.
    const isFromClient = [...this.#ancestors].some(
      (outer) => outer !== unlisted && isHttpError(outer),
    );
    if (!isFromClient) {
      if (this.#isStrict) this.fault ??= { at, found };
      this.#isListable &&= areErrorClasses([unlisted?.constructor]);
    }

    const isExpected = isFromClient && this.#policy.classes && REQUEST_PART.test(at);
    if (!isExpected) this.#lost.push(part);
    return OMITTED;
  }

  #copy(value: unknown, at: string): unknown {
    if (!this.#isStrict) this.#charsLeft -= typeof value === 'string' ? value.length + 8 : 8;
    if (isAtom(value) || value === undefined || typeof value === 'bigint') return value;
    if (typeof value !== 'object' || value === null) return this.#lose(at, kindOf(value));
    if (this.fault || this.#charsLeft < 0) return OMITTED;
    if (this.#ancestors.has(value) || this.#ancestors.size > DEPTH_MAX)
      return this.#lose(at, 'part of a cycle, or nested too deeply');

    this.#ancestors.add(value);
    try {
      return this.#copyObject(value, at);
    } finally {
      this.#ancestors.delete(value);
    }
  }

  #copyObject(object: object, at: string): unknown {
    if (object instanceof Error) return this.#copyError(object, at);

    const prototype = Object.getPrototypeOf(object) as object | null;
    if (prototype === Date.prototype || isTemporal(object)) return object;
    if (prototype === Object.prototype || prototype === null) {
      const keys = Object.keys(object);
      const fields = this.#copyFields(object, keys, at);
      // An object that has only methods is a handle, not data.
      const isHandle =
        keys.length > 0 &&
        keys.every((key) => !(key in fields) && typeof (object as Fields)[key] === 'function');
      return isHandle ? OMITTED : Object.setPrototypeOf(fields, prototype);
    }
    if (prototype !== Array.prototype && prototype !== Map.prototype && prototype !== Set.prototype)
      return this.#copyInstance(object, at);

    const items = Array.from(object as unknown[], (item, n) => this.#copy(item, `${at}[${n}]`));
    if (items.includes(OMITTED)) return this.#lose(at, 'not plain data');
    if (prototype === Map.prototype) return new Map(items as [unknown, unknown][]);
    return prototype === Set.prototype ? new Set(items) : items;
  }

  #copyInstance(instance: object, at: string): unknown {
    const data = httpDataIn(instance, at);
    if (!data) return this.#lose(at, kindOf(instance));

    this.#lose(at, kindOf(instance), `the class ${classNameOf(instance)} of ${at}`);
    return this.#copy(data, at);
  }

  #copyError(error: Error, at: string): ErrorParts {
    const parts = new ErrorParts();
    const prototype: unknown = Object.getPrototypeOf(error);
    const [base, Base] = [...BUILT_IN].find(([, Class]) => error instanceof Class)!;
    parts.base = base;

    if (prototype !== Base.prototype || pendingClasses?.has(error)) {
      parts.className = classNameOf(error);
      this.#checkClass(error, at);
    }

    const names = new Set(['name', 'message', 'stack', ...Object.getOwnPropertyNames(error)]);
    parts.fields = this.#copyFields(error, names, at);
    parts.keys = Object.keys(error).filter((key) => Object.hasOwn(parts.fields, key));
    return parts;
  }

  #checkClass(error: Error, at: string): void {
    const { classes = [], ignoresClasses } = this.#policy;
    const prototype: unknown = Object.getPrototypeOf(error);
    if (ignoresClasses || classes.some((Class) => Class.prototype === prototype)) return;
    // Node gives some of its errors a hidden subclass, which names its parent as the constructor.
    if (!pendingClasses?.has(error) && BUILT_IN.get(classNameOf(error)) === error.constructor)
      return;

    const part = at === '' ? LOST_CLASS : `the class ${classNameOf(error)} of ${at}`;
    const problem = areErrorClasses([error.constructor])
      ? 'does not list'
      : 'cannot restore because it has #private members';
    // Refusing an error that is already stored would fail every later step.
    if (pendingClasses?.has(error)) this.#lost.push(part);
    else this.#lose(at, `${kindOf(error)}, which \`resume.errors\` ${problem}`, part, error);
  }

  #copyFields(object: object, keys: Iterable<string>, parent: string): Fields {
    const entries: [string, unknown][] = [];
    for (const key of keys) {
      const at = parent === '' ? key : `${parent}.${key}`;
      if (parent === '') this.#charsLeft = FIELD_CHARS_MAX;
      const field = this.#copyField(object as Fields, key, at);
      if (parent === '' && this.#charsLeft < 0 && !isAtom(field))
        this.#lost.push(`${at} (too large)`);
      else if (field !== OMITTED) entries.push([key, field]);
    }
    return Object.fromEntries(entries);
  }

  #copyField(object: Fields, key: string, at: string): unknown {
    if (HTTP_SECRETS.some((pattern) => pattern.test(at))) {
      if (!this.#policy.classes) this.#lost.push(at);
      return OMITTED;
    }
    // Such a key would be read as a ref to an actor.
    if (/^(xstate|mesh)\$\$/.test(key)) return this.#lose(at, 'a reserved key');
    try {
      return this.#copy(object[key], at);
    } catch {
      // The loss is reported instead.
      return this.#lose(at, 'a getter that throws');
    }
  }
}

/** Returns an error of a built-in class. `restoreClasses` gives it its own class. */
export function errorFrom({ fields, keys, base, className }: ErrorParts): Error {
  const { prototype } = BUILT_IN.get(base) ?? Error;
  const error =
    base === 'DOMException'
      ? new DOMException(String(fields['message']), String(fields['name']))
      : (Object.setPrototypeOf(new Error(), prototype as object) as Error);

  const enumerable = new Set(keys);
  for (const key of new Set([...keys, ...Object.keys(fields)]))
    Object.defineProperty(error, key, {
      value: fields[key],
      enumerable: enumerable.has(key),
      writable: true,
      configurable: true,
    });

  if (className !== undefined && className !== base)
    (pendingClasses ??= new WeakMap()).set(error, className);
  return error;
}

/** Gives the stored errors in a value their listed classes, in place. No constructor runs. */
export function restoreClasses<Value>(value: Value, policy: LossPolicy): Value {
  if (!pendingClasses || !(policy.classes || policy.onLoss)) return value;

  const objects = new Set<unknown>([value]);
  for (const object of objects) {
    if (typeof object !== 'object' || object === null) continue;
    for (const member of membersOf(object)) if (typeof member === 'object') objects.add(member);

    const className = pendingClasses.get(object);
    if (className === undefined) continue;
    const Class = policy.classes?.find(({ name }) => name === className);
    if (Class) {
      Object.setPrototypeOf(object, Class.prototype as object);
      pendingClasses.delete(object);
    } else policy.onLoss?.(className, [LOST_CLASS]);
  }
  return value;
}

function membersOf(object: object): Iterable<unknown> {
  if (Array.isArray(object) || object instanceof Map || object instanceof Set) return object;
  const prototype: unknown = Object.getPrototypeOf(object);
  if (prototype !== Object.prototype && prototype !== null && !(object instanceof Error)) return [];
  // Descriptors do not run getters.
  return Object.values(Object.getOwnPropertyDescriptors(object)).map(
    ({ value }) => value as unknown,
  );
}
