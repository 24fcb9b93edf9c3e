/** Where product code may depend on XState's private members. */
import { isSourceIn, perFile, type Rule } from './rule.ts';
import { nameOf, nodeIn, walk, type SyntaxNode } from './syntax.ts';

const PRIVATE_NAMES = new Set(
  `_active _actorScope _bookId _clock _complete _current _deferred _doneEvent _error
  _getPreInitialState _initialize _initState _isInspected _last _logger _nodes _parent _process
  _processingStatus _register _relay _reportError _scheduledEvents _send _sendInspectionEvent _set
  _snapshot _stop _stopProcedure _subscription _syncSnapshot _transitions _unregister`.split(/\s+/),
);

const isProduct = isSourceIn('machines/', 'supervisor/', 'actors/', 'runtime/');
const ALLOWED = /^supervisor\/(xstate|plans)\//;
/** Node's TLS sockets have a `_parent` too. */
const NOT_XSTATE = 'runtime/system/join-sockets.ts';

/** The name of a member that the node reads, declares or quotes. A variable may have any name. */
const memberIn = (node: SyntaxNode): string | undefined =>
  nameOf(node.type === 'Literal' ? node : (nodeIn(node, 'property') ?? nodeIn(node, 'key')));

const privateNames: Rule = {
  name: "XState's private names appear only in supervisor/xstate/ and supervisor/plans/",
  reason: 'Any release of XState may change them, and a port must have one place to look.',
  check: perFile(
    (file) => isProduct(file) && !ALLOWED.test(file.path) && file.path !== NOT_XSTATE,
    (file, report) => {
      const lines = new Set<number>();
      walk(file.program, (node) => {
        if (PRIVATE_NAMES.has(memberIn(node) ?? '')) lines.add(file.lineAt(node.start));
      });
      for (const line of lines) report(line, 'Use an accessor of supervisor/xstate/internals.ts.');
    },
  ),
  planted: [
    ['supervisor/durable/a.ts', 'actor._snapshot = next;'],
    ['supervisor/a.ts', 'const { _parent: parent } = actor;'],
    ['runtime/library/a.ts', "const isSnapshot = '_nodes' in value;"],
    ['runtime/mesh/a.ts', "actor['_send'](event);"],
    ['actors/pool/a.ts', 'Object.assign(system, { _relay });'],
    ['machines/kernel/a.ts', 'interface Seen { _transitions: unknown }'],
  ].map(([path = '', text]) => ({ files: { [path]: `${text}\n` }, at: `${path}:1` })),
  clean: {
    'supervisor/xstate/a.ts': 'actor._snapshot = next;\n',
    'supervisor/plans/a.ts': 'actor._send(event);\n',
    'supervisor/a.ts': 'const start = (_snapshot, { error: _error }) => socket._handle;\n',
    'specs/a.spec.ts': 'actor._stop();\n',
  },
};

export const XSTATE_RULES: readonly Rule[] = [privateNames];
