// Finds code that passes the type checker, and in a plugin does not do what it says. A finding fails the
// build, so each rule leaves out the cases in which the code can be right.

import { resolve } from "node:path";
import process from "node:process";
import { pathToFileURL } from "node:url";

import { isPackage } from "./modules.mjs";
import { requireInPlugin } from "./tools.mjs";

/** @typedef {import("typescript/ast").Node} Node */
/** @typedef {import("typescript/sync").Type} Type */
/** @typedef {{ name: string, rank?: number }} Variant */

/** @type {Map<string | undefined, string>} The classes of values, with the way to compare two. */
const EQUALITY = new Map([
  ["Timestamp", "a.equals(b)"],
  ["CalendarDate", "a.equals(b)"],
  ["Date", "a.getTime() === b.getTime()"],
  ["Big", "a.eq(b)"],
  ["Uint8Array", "Buffer.compare(a, b) === 0"],
  ["Buffer", "a.equals(b)"],
]);

const ARRAY_CHANGES = ["push", "pop", "shift", "unshift", "splice"];

/** @type {typeof import("typescript/ast")} */
let ast;

/** @param {string} name */
const load = (name) => import(pathToFileURL(requireInPlugin.resolve(`typescript/${name}`)).href);

/**
 * The findings in the author's files, each as `FILE:LINE: TEXT`.
 *
 * @param {string[]} files Those of the bundle.
 * @param {{ schema: object, resetsMemory: boolean }} loaded
 */
export async function findMistakes(files, { schema, resetsMemory }) {
  /** @type {typeof import("typescript/sync")} */
  let compiler;
  try {
    [compiler, ast] = await Promise.all([load("sync"), load("ast")]);
  } catch {
    // A version of TypeScript before 7.1 has no such interface.
    return [];
  }
  const api = new compiler.API({ cwd: resolve() });
  try {
    const own = files.filter((file) => !isPackage(file) && /\.[cm]?tsx?$/.test(file));
    const { options, fileNames } = api.parseConfigFile(resolve("tsconfig.json"));
    const roots = [...own.map((file) => resolve(file)), ...fileNames.filter((file) => file.endsWith(".d.ts"))];
    const program = api.createProgram(roots, options);
    const sources = own.map((file) => ({ file, nodes: descendants(program.getSourceFile(resolve(file))) }));
    const rules = new Rules(program.getProject().checker, sources.flatMap(({ nodes }) => nodes), schema);
    const counter = (/** @type {Node} */ node) => (resetsMemory ? rules.counter(node) : undefined);
    return sources.flatMap(({ file, nodes }) =>
      nodes.flatMap((node) => {
        const text = rules.comparison(node) ?? rules.lostChange(node) ?? rules.replacedRow(node) ?? counter(node);
        return text ? [`${file}:${node.getSourceFile().getLineAndCharacterOfPosition(node.getStart()).line + 1}: ${text}`] : [];
      }),
    );
  } catch (error) {
    // The compiler's own run reports what is wrong with the project, such as a missing tsconfig.json.
    process.stdout.write(`warning: the build cannot look for likely mistakes: ${String(error)}\n`);
    return [];
  } finally {
    api.close();
  }
}

class Rules {
  /**
   * @param {import("typescript/sync").Checker} checker
   * @param {Node[]} nodes All of the author's code.
   * @param {{ types?: Record<string, { enum?: Variant[] }> }} schema
   */
  constructor(checker, nodes, schema) {
    this.checker = checker;
    this.names = nodes.filter(ast.isIdentifier);
    this.orderedEnums = Object.entries(schema.types ?? {}).flatMap(([name, { enum: variants = [] }]) =>
      variants[0]?.rank === undefined ? [] : [{ name, variants: variants.map((variant) => variant.name) }],
    );
  }

  /** @param {Node} node */
  comparison(node) {
    if (!ast.isBinaryExpression(node)) return undefined;
    const [operator, sides] = [node.operatorToken.getText(), [node.left, node.right]];
    if (/^[=!]==?$/.test(operator) && !sides.some((side) => ast.isLiteralExpression(side) || side.getText() === "undefined")) {
      const [left, right] = sides.map((side) => EQUALITY.get(this.typeOf(side).getSymbol()?.name));
      if (left && right) return `\`${operator}\` compares the identities of objects; to compare their values, write ${left}`;
    } else if (/^[<>]=?$/.test(operator) && this.orderedEnums.length > 0) {
      const texts = sides.flatMap((side) => literalsOf(this.typeOf(side)));
      const found = this.orderedEnums.find(({ variants }) => texts.every((text) => text && variants.includes(text)));
      if (found) return `\`${operator}\` compares names; for the enum's order, write ${found.name}.compare(a, b) ${operator} 0`;
    }
    return undefined;
  }

  /**
   * A change of a row that was read, if the row is not passed on, and that field is not read afterwards.
   *
   * @param {Node} node
   */
  lostChange(node) {
    const merged = mergedInto(node);
    const [root, field] = pathOf(changedBy(node) ?? changedArray(node) ?? merged);
    if (!root || !(field ?? merged) || !isDiscarded(node)) return undefined;
    const text = "this changes only a copy of the row; use the table's `update`, or `put` the row afterwards";
    if (!ast.isIdentifier(root)) return this.readsRow(root) ? text : undefined;
    const declaration = this.declarationOf(root);
    if (!declaration || !this.declaresRow(declaration)) return undefined;
    const isPassedOn = (/** @type {Node} */ use) => {
      const { parent } = outermost(use);
      if (!ast.isPropertyAccessExpression(parent)) return use !== root && !isTest(parent);
      const isOtherField = field && ast.isPropertyAccessExpression(field) && parent.name.text !== field.name.text;
      return !isOtherField && isReadAfter(use, node, declaration);
    };
    return this.usesOf(declaration).some(isPassedOn) ? undefined : text;
  }

  /**
   * An assignment to the parameter of the function of `update`, which nothing reads.
   *
   * @param {Node} node
   */
  replacedRow(node) {
    const name = changedBy(node);
    const declaration = name && ast.isIdentifier(name) ? this.declarationOf(name) : undefined;
    const table = declaration && receiverOfCallback(declaration, "update");
    if (!table || !this.isOfSdk(table, "Table") || !isDiscarded(node)) return undefined;
    if (this.usesOf(declaration).some((use) => isReadAfter(use, node, declaration))) return undefined;
    return "this replaces only the parameter, and the row stays as it was; change its fields, or use Object.assign(row, …)";
  }

  /** @param {Node} declaration Whether it is the only name of a row that was read. */
  declaresRow(declaration) {
    if (ast.isBindingElement(declaration)) {
      const { parent: pattern, dotDotDotToken } = declaration;
      const isItem = ast.isArrayBindingPattern(pattern) && !dotDotDotToken && !declaration.initializer;
      return isItem && ast.isVariableDeclaration(pattern.parent) && this.readsRows(pattern.parent.initializer);
    }
    if (!ast.isVariableDeclaration(declaration)) return this.readsRows(receiverOfCallback(declaration, "forEach"));
    const loop = declaration.parent.parent;
    return ast.isForOfStatement(loop) ? this.readsRows(loop.expression) : this.readsRow(declaration.initializer);
  }

  /** @param {Node | undefined} node A query, or an array of its rows that has no name. */
  readsRows(node) {
    return node !== undefined && this.isOfSdk(receiverOf(node, "toArray") ?? node, "Query");
  }

  /**
   * A variable of a module that a command counts up or down, unless a command also gives it a value to begin with.
   *
   * @param {Node} node
   */
  counter(node) {
    const [root] = isCounting(node) ? pathOf(changedBy(node)) : [];
    const declaration = root && ast.isIdentifier(root) ? this.declarationOf(root) : undefined;
    if (!declaration || !ast.isVariableDeclaration(declaration)) return undefined;
    if (!ast.isSourceFile(declaration.parent.parent.parent)) return undefined;
    const isReset = (/** @type {Node} */ use) =>
      ancestors(use).some((above) => pathOf(changedBy(above))[0] === use && !isCounting(above)) && this.isInCommand(use);
    if (!this.isInCommand(node) || this.usesOf(declaration).some(isReset)) return undefined;
    const advice = "count with ctx.counter or a table's nextId, or in a local variable";
    return `\`${declaration.name.getText()}\` returns to its first value after each call; ${advice}`;
  }

  /**
   * Whether it is in the function of a command, job or handler, or in one that such a function names.
   *
   * @param {Node} node
   * @param {Set<Node>} seen
   * @returns {boolean}
   */
  isInCommand(node, seen = new Set()) {
    return ancestors(node).some((above) => {
      if (ast.isPropertyAssignment(above) || ast.isMethodDeclaration(above)) return ["run", "step"].includes(above.name.getText());
      const value = ast.isVariableDeclaration(above) ? above.initializer : above;
      if (!value || !ast.isFunctionLikeDeclaration(value) || seen.has(above)) return false;
      seen.add(above);
      return this.usesOf(above).some((use) => this.isInCommand(use, seen));
    });
  }

  /** @param {Node} declaration */
  usesOf(declaration) {
    const name = "name" in declaration ? /** @type {Node | undefined} */ (declaration.name) : undefined;
    const text = name?.getText();
    return this.names.filter((use) => use.text === text && use !== name && this.declarationOf(use) === declaration);
  }

  /**
   * @param {Node} name
   * @returns {Node | undefined}
   */
  declarationOf(name) {
    const { checker } = this;
    const isShorthand = ast.isShorthandPropertyAssignment(name.parent);
    const symbol = isShorthand ? checker.getShorthandAssignmentValueSymbol(name.parent) : checker.getSymbolAtLocation(name);
    const isImported = symbol?.declarations[0]?.kind === ast.SyntaxKind.ImportSpecifier;
    return (isImported ? checker.getAliasedSymbol(symbol) : symbol)?.valueDeclaration?.resolve();
  }

  /**
   * @param {Node | undefined} node
   * @returns {boolean}
   */
  readsRow(node) {
    const value = pathOf(node).at(-1);
    if (value && ast.isBinaryExpression(value)) return value.operatorToken.getText() === "??" && this.readsRow(value.left);
    if (!value || !ast.isCallExpression(value) || !ast.isPropertyAccessExpression(value.expression)) return false;
    const { expression, name } = value.expression;
    return ["get", "first"].includes(name.text) && this.isOfSdk(expression, "Table", "Query");
  }

  /**
   * @param {Node} node
   * @param {string[]} types
   */
  isOfSdk(node, ...types) {
    const symbol = this.typeOf(node).getSymbol();
    return types.includes(symbol?.name ?? "") && /\/src\/table\/\w+\.ts$/.test(symbol?.declarations[0]?.path ?? "");
  }

  /** @param {Node} node */
  typeOf(node) {
    return this.checker.getTypeAtLocation(node).getNonNullableType();
  }
}

/**
 * The texts that a type can have, with `undefined` for all else.
 *
 * @param {Type} type
 * @returns {(string | undefined)[]}
 */
function literalsOf(type) {
  if (type.isUnionType()) return type.getTypes().flatMap(literalsOf);
  return [type.isStringLiteralType() ? type.value : undefined];
}

/** @param {Node | undefined} root */
function descendants(root) {
  /** @type {Node[]} */
  const all = [];
  root?.forEachChild(function visit(node) {
    all.push(node);
    node.forEachChild(visit);
  });
  return all;
}

/**
 * @param {Node} node
 * @returns {Node[]}
 */
const ancestors = (node) => (ast.isSourceFile(node) ? [] : [node.parent, ...ancestors(node.parent)]);

/**
 * The node with the parentheses and `!` around it.
 *
 * @param {Node} node
 * @returns {Node}
 */
const outermost = (node) =>
  ast.isNonNullExpression(node.parent) || ast.isParenthesizedExpression(node.parent) ? outermost(node.parent) : node;

/** @param {Node} node */
const isTest = (node) =>
  ast.isIfStatement(node) ||
  ast.isPrefixUnaryExpression(node) ||
  (ast.isBinaryExpression(node) && /^([=!]==?|&&)$/.test(node.operatorToken.getText()));

/**
 * Whether a use reads its variable, and can run after a change: it stands after it, or in a loop or a closure, or makes an alias.
 *
 * @param {Node} use
 * @param {Node} change
 * @param {Node} declaration
 */
function isReadAfter(use, change, declaration) {
  const inner = ancestors(use).filter((above) => above.pos > declaration.pos);
  if (inner.some((above) => pathOf(changedBy(above) ?? changedArray(above) ?? mergedInto(above))[0] === use && isDiscarded(above))) {
    return false;
  }
  const isAlias = inner.slice(0, 2).some(ast.isVariableDeclaration);
  const repeats = (/** @type {Node} */ above) => ast.isIterationStatement(above, false) || ast.isFunctionLikeDeclaration(above);
  return use.pos >= change.end || isAlias || inner.some(repeats);
}

/** @param {Node} node Whether nothing uses the value of an expression. */
function isDiscarded(node) {
  const { parent } = outermost(node);
  return ast.isExpressionStatement(parent) || (ast.isArrowFunction(parent) && receiverOf(parent.parent, "forEach") !== undefined);
}

/**
 * `a` for `a.method(…)`.
 *
 * @param {Node} node
 * @param {string} method
 */
function receiverOf(node, method) {
  const callee = ast.isCallExpression(node) ? node.expression : undefined;
  return callee && ast.isPropertyAccessExpression(callee) && callee.name.text === method ? callee.expression : undefined;
}

/**
 * `a` for the `row` of `a.method((row) => …)`.
 *
 * @param {Node} declaration
 * @param {string} method
 */
function receiverOfCallback({ parent, kind }, method) {
  const isOnlyParameter = kind === ast.SyntaxKind.Parameter && ast.isFunctionLikeDeclaration(parent) && parent.parameters.length === 1;
  return isOnlyParameter ? receiverOf(parent.parent, method) : undefined;
}

/** @param {Node} node `a` for `Object.assign(a, …)`. */
const mergedInto = (node) => (ast.isCallExpression(node) && node.expression.getText() === "Object.assign" ? node.arguments[0] : undefined);

/**
 * `a`, `a.b` and `a.b[c]` for the last of these.
 *
 * @param {Node | undefined} node
 * @returns {Node[]}
 */
function pathOf(node) {
  if (!node) return [];
  if (ast.isNonNullExpression(node) || ast.isParenthesizedExpression(node)) return pathOf(node.expression);
  return ast.isPropertyAccessExpression(node) || ast.isElementAccessExpression(node) ? [...pathOf(node.expression), node] : [node];
}

/** @param {Node} node An assignment, `++` or `--`. */
function changedBy(node) {
  if (ast.isBinaryExpression(node)) return ast.isAssignmentOperator(node.operatorToken.kind) ? node.left : undefined;
  if (!ast.isPrefixUnaryExpression(node) && !ast.isPostfixUnaryExpression(node)) return undefined;
  return [ast.SyntaxKind.PlusPlusToken, ast.SyntaxKind.MinusMinusToken].includes(node.operator) ? node.operand : undefined;
}

/** @param {Node} node */
function changedArray(node) {
  const method = ast.isCallExpression(node) && ast.isExpressionStatement(node.parent) ? node.expression : undefined;
  return method && ast.isPropertyAccessExpression(method) && ARRAY_CHANGES.includes(method.name.text) ? method.expression : undefined;
}

/** @param {Node} node `n++`, `n += 1` or `n = n + 1`, and their opposites. */
function isCounting(node) {
  if (!ast.isBinaryExpression(node)) return changedBy(node) !== undefined;
  const [operator, { left, right }] = [node.operatorToken.getText(), node];
  if (operator !== "=" || !ast.isBinaryExpression(right)) return operator === "+=" || operator === "-=";
  return right.left.getText() === left.getText() && /^[+-]$/.test(right.operatorToken.getText());
}
