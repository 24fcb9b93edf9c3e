/** Lists the options objects and the callbacks that a program can pass, from the package's built declarations. */
import { readFileSync } from 'node:fs';
import { createRequire } from 'node:module';
import { join } from 'node:path';
import { builtDist } from './compile.ts';

// The API reference has a TypeScript with the compiler API.
const ts = createRequire(new URL('../../../.ci/api/package.json', import.meta.url))('typescript');

/** Interfaces that a program implements as a whole, or passes on as it got them. Their compliance suites test them. */
const PORTS = new Set(
  (
    'Clock Random Journal Threads Tracer AsyncAttribution Issuer Validator EtcdClient PostgresJournal ' +
    'Tree TypedTree DeployTarget RunningPeer WorkerPool WorkerTask TlsIdentity Past'
  ).split(' '),
);
/** Results whose methods the runtime calls, and no program. */
const OPAQUE_RESULTS = new Set(
  'Clock Random Journal Threads Issuer Validator EtcdClient ThreadLogic TypedChildSpec KeyedSpec CoordinatorOptions'.split(
    ' ',
  ),
);
/** Exported values that are data, whose functions are not for a program to call. */
const DATA_EXPORTS = new Set(['machines', 'supervisorMachine']);

const isOwnNode = (node) => !node.getSourceFile().fileName.includes('/node_modules/');
const isOwn = (symbol) => symbol.declarations?.some(isOwnNode) === true;
const nameOf = (type) => (type.aliasSymbol ?? type.symbol)?.name;

/** Names a member by the declarations around it, as in `KeyedOptions.log.redact`. */
function declaredName(symbol) {
  const names = [];
  for (let node = symbol.declarations[0]; !ts.isSourceFile(node); node = node.parent)
    if (node.name && ts.isIdentifier(node.name)) names.unshift(node.name.text);
  return names.join('.');
}

class Inputs {
  /** By `CALL(POSITION).PATH`. In a path, `[]` is an item of a list, and `*` is an entry of a dictionary. */
  options = new Map();
  callbacks = new Set();
  #checker;
  #members = new Set();
  #results = [];

  constructor(files) {
    const { ModuleKind, ScriptTarget, SymbolFlags } = ts;
    const settings = {
      strict: true,
      module: ModuleKind.NodeNext,
      target: ScriptTarget.ES2024,
      types: ['node'],
    };
    const program = ts.createProgram(files, settings);
    const checker = (this.#checker = program.getTypeChecker());

    for (const file of files)
      for (const one of checker.getExportsOfModule(
        checker.getSymbolAtLocation(program.getSourceFile(file)),
      )) {
        const symbol = one.flags & SymbolFlags.Alias ? checker.getAliasedSymbol(one) : one;
        if (symbol.flags & SymbolFlags.Value && !DATA_EXPORTS.has(one.name))
          this.#member(symbol, one.name);
      }
    for (const type of this.#results) this.#result(type);
  }

  /** The object and function types that `type` can be. */
  #variants(type) {
    const { Instantiable, Intersection, Object } = ts.TypeFlags;
    const isGeneric = (one) => one.flags & Instantiable;
    if (type.isUnion() || (type.isIntersection() && type.types.some(isGeneric)))
      return type.types.flatMap((one) => this.#variants(one));
    if (!isGeneric(type)) return type.flags & (Object | Intersection) ? [type] : [];
    const bound = this.#checker.getBaseConstraintOfType(type);
    return bound && bound !== type ? this.#variants(bound) : [];
  }

  /** Something that a program gets. If it is a function, the program supplies its arguments. */
  #member(symbol, call) {
    if (this.#members.has(symbol.declarations[0])) return;
    this.#members.add(symbol.declarations[0]);
    const type = this.#checker.getTypeOfSymbol(symbol);
    this.#results.push(type);

    for (const signature of this.#variants(type).flatMap((one) => one.getCallSignatures())) {
      this.#results.push(this.#checker.getAwaitedType(signature.getReturnType()));
      for (const [position, parameter] of signature.parameters.entries()) {
        const place = { call, position, path: [], name: `${call}(${parameter.name})`, above: [] };
        this.#input(this.#checker.getTypeOfSymbol(parameter), place);
      }
    }
  }

  #result(type) {
    for (const variant of type ? this.#variants(type) : []) {
      if (OPAQUE_RESULTS.has(nameOf(variant))) continue;
      for (const symbol of variant.getProperties().filter(isOwn))
        this.#member(symbol, declaredName(symbol));
    }
  }

  /** Something that a program supplies. `name` is what a callback in this place is called. */
  #input(type, place) {
    const checker = this.#checker;
    const { call, position, path, name, above } = place;

    for (const variant of this.#variants(type)) {
      if (PORTS.has(nameOf(variant)) || above.includes(variant)) continue;
      const inner = (step, member = name) => ({
        ...place,
        path: [...path, step],
        name: member,
        above: [...above, variant],
      });

      const [signature] = variant.getCallSignatures();
      if (signature) {
        this.callbacks.add(name);
        this.#returnedCallbacks(checker.getAwaitedType(signature.getReturnType()));
      } else if (checker.isArrayLikeType(variant)) {
        this.#input(checker.getIndexTypeOfType(variant, ts.IndexKind.Number), inner('[]'));
      } else {
        for (const { type: entry } of checker.getIndexInfosOfType(variant))
          this.#input(entry, inner('*'));
        const members = variant.getProperties().filter(isOwn);
        if (members.length === 0) continue;

        // Both kinds of child spec go into the same places.
        const isSupervisor = nameOf(variant) === 'SupervisorSpec';
        const steps = isSupervisor ? [...path, 'supervisor'] : path;
        const id = [`${call}(${position})`, ...steps].join('.');
        const known = this.options.get(id)?.keys ?? [];
        const keys = [...new Set([...known, ...members.map((member) => member.name)])];
        this.options.set(id, { id, call, position, path: steps, keys });

        for (const member of members) {
          const next = inner(member.name, declaredName(member));
          this.#input(checker.getTypeOfSymbol(member), { ...next, path: [...steps, member.name] });
        }
      }
    }
  }

  /** The methods of an object that a callback returns are callbacks too. */
  #returnedCallbacks(type) {
    for (const variant of type ? this.#variants(type) : [])
      for (const member of variant.getProperties().filter(isOwn))
        if (member.flags & ts.SymbolFlags.Method) this.callbacks.add(declaredName(member));
  }
}

let inputs;

/** `options` has an entry for each place in an argument that takes an object. `callbacks` has names. */
export function publicInputs() {
  if (inputs) return inputs;
  const dist = builtDist();
  const { exports } = JSON.parse(readFileSync(join(dist, 'package.json'), 'utf8'));
  const files = Object.values(exports).flatMap(({ types }) => (types ? join(dist, types) : []));
  const { options, callbacks } = new Inputs(files);
  return (inputs = { options: [...options.values()], callbacks: [...callbacks].toSorted() });
}
