// How the engine represents values, and where the fields of its structs are, in bytes. The patches, heap.mjs and the glue take
// all such numbers from here. test/engine.test.ts checks them against the running engine.

export default {
  /** The upper half of a value. Only values with a negative tag have a reference count, and that of bigints is the lowest. */
  tag: { bigInt: -9, string: -7, rope: -6, object: -1, boolean: 1, shortBigInt: 7 },
  classes: { object: 1, nativeFunction: 12 },
  /** `JSRuntime`. For each size of blocks, it has a list of all arenas and one of those with a free block. */
  runtime: { blockCount: 20, heapBytes: 24, arenas: 40, arenasWithRoom: 288, collected: 596, collectionThreshold: 624 },
  /** 4 KiB with blocks of one size. It begins with its link in `arenasWithRoom`; `link` is that in `arenas`. */
  arena: { link: 8, sizeIndex: 16, usedCount: 18, blockCount: 20, firstFree: 22, blocks: 24 },
  /** Before each allocation. It begins with the block's index in its arena, or in a free block with that of the next free one. */
  header: { bytes: 8, sizeIndex: 2, kindBefore: 5, countBefore: 4, shapeKind: 2 },
  /** `JSObject`. It begins with its link in `collected`. `data` and `length` depend on the class. */
  object: { bytes: 40, flags: 8, class: 10, shape: 12, values: 16, weakReferences: 20, data: 24, length: 32 },
  /** `JSShape`, a hidden class. Its properties begin at `propertiesAfterMask + 4 * hashMask`, and have 8 bytes each. */
  shape: { isShared: 8, hashMask: 16, capacity: 20, propertyCount: 24, deletedCount: 28, propertiesAfterMask: 44 },
  /** `JSString`. It begins with its length. */
  string: { characters: 24 },
  /** The object of a native function. */
  native: { pointer: 28 },
  /** `JSBoundFunction`, the `data` of a bound function. It begins with the function that it calls. */
  bound: { this: 8, argumentCount: 16 },
};
