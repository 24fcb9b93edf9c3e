/** Validates `resume.errors`. */

export const ERROR_CLASSES_WANTED =
  'a list of error classes with different names and without #private members';

export const areErrorClasses = (classes: unknown): boolean =>
  Array.isArray(classes) &&
  classes.every(isRestorable) &&
  new Set(classes.map(({ name }: { name: string }) => name)).size === new Set(classes).size;

/** A restored error has not been through its constructor, so using a private member would throw. */
function isRestorable(Class: unknown): boolean {
  if (Class === Error) return true;
  if (typeof Class !== 'function' || !(Class.prototype instanceof Error)) return false;
  const parent = Object.getPrototypeOf(Class.prototype) as object;
  return !String(Class).includes('this.#') && isRestorable(parent.constructor);
}
