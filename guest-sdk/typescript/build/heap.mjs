// Prepares the heap of a snapshot, so that a call writes few pages: hostd copies each of them back afterwards.

import { LAYOUT } from "./layout.mjs";

/**
 * The reference count of an immortal object, which does not change, as in Python (PEP 683). hostd copies back the pages that a
 * call has written, and with ordinary counts those are all pages with a function, string or shape that it has used. No other
 * count comes near this one, so it does no harm where the engine still changes it.
 */
export const IMMORTAL = LAYOUT.count.immortal;

/** @typedef {import("node:buffer").Buffer} Buffer */

const { runtime: RUNTIME, arena: ARENA, header: HEADER, shape: SHAPE } = LAYOUT;

/** The sizes of small blocks, with their headers. An arena of 4 KiB has blocks of one size. */
const BLOCK_SIZES = [
  ...Array.from({ length: 15 }, (_, step) => 16 + 8 * step),
  ...Array.from({ length: 8 }, (_, step) => 144 + 16 * step),
  ...Array.from({ length: 8 }, (_, step) => 288 + 32 * step),
];

/**
 * Fills the holes that loading has left all over the heap, so that the new objects of a call lie side by side.
 *
 * @param {{ memory: Buffer }} engine
 * @param {number} runtime
 * @param {(bytes: number) => unknown} allocate
 */
export function fillArenas(engine, runtime, allocate) {
  for (const [index, size] of BLOCK_SIZES.entries()) {
    while (!links(engine.memory, runtime + RUNTIME.arenasWithRoom + 8 * index).next().done) allocate(size - HEADER.bytes);
    // This begins a new arena, and keeps the engine from freeing it.
    allocate(size - HEADER.bytes);
  }
}

/** A hole of this size has room for all the blocks of a usual call. */
const LARGE_HOLE_BYTES = 64 << 10;

/**
 * Fills the smaller holes between the blocks of the C library. It takes the hole that fits best, so replies of different sizes
 * would each write other pages.
 *
 * @param {{ memory: Buffer }} engine
 * @param {(bytes: number) => number} allocate
 * @param {(address: number) => unknown} free
 */
export function fillHoles(engine, allocate, free) {
  // The large holes are taken for now. The memory grows for the last block, so no hole is behind that.
  const taken = [];
  for (const { length } = engine.memory; engine.memory.length === length; ) taken.push(allocate(LARGE_HOLE_BYTES));
  const end = Math.max(...taken);
  for (let bytes = LARGE_HOLE_BYTES / 2; bytes >= 8; bytes /= 2) {
    let block = allocate(bytes);
    while (block < end) block = allocate(bytes);
    free(block);
  }
  for (const block of taken) free(block);
}

/**
 * Divides a page into short arenas for the smallest sizes, which the engine uses first. A small call then writes this one page,
 * instead of one for each size.
 *
 * @param {Buffer} memory
 * @param {number} runtime
 * @param {number} page
 */
export function addShortArenas(memory, runtime, page) {
  // Objects have blocks of 48 bytes.
  const counts = [8, 16, 12, 12, 24, 6, 6, 4, 4];
  let arena = page;
  for (const [index, count] of counts.entries()) {
    const head = runtime + RUNTIME.arenasWithRoom + 8 * index;
    const next = memory.readUint32LE(head + 4);
    memory.writeUint32LE(head, arena);
    memory.writeUint32LE(next, arena + 4);
    for (const link of [head + 4, next]) memory.writeUint32LE(arena, link);
    memory.writeUint8(index, arena + ARENA.sizeIndex);
    // One more block counts as used, so that the engine never frees the arena.
    memory.writeUint16LE(1, arena + ARENA.usedCount);
    memory.writeUint16LE(count + 1, arena + ARENA.blockCount);
    arena += ARENA.blocks;
    for (let block = 1; block <= count; block++, arena += 16 + 8 * index) {
      memory.writeUint16LE(block < count ? block : 0xffff, arena);
      memory.writeUint8(index, arena + HEADER.sizeIndex);
    }
  }
}

/**
 * Makes all objects immortal, except large strings, and shapes that belong to one object: the engine changes those in place.
 *
 * @param {Buffer} memory
 * @param {number} runtime
 */
export function makeImmortal(memory, runtime) {
  const objects = [...links(memory, runtime + RUNTIME.collected)];
  const shapes = objects.filter((at) => (memory.readUint8(at - HEADER.kindBefore) & 0x7f) === HEADER.shapeKind);
  const ownShapes = new Set(shapes.filter((at) => !memory[at + SHAPE.isShared]));
  // Other content than objects does not use its count, and a new object sets it.
  for (const block of [...objects, ...smallBlocks(memory, runtime)]) {
    if (!ownShapes.has(block)) memory.writeUint32LE(IMMORTAL, block - HEADER.countBefore);
  }
}

/**
 * @param {Buffer} memory
 * @param {number} runtime
 */
function* smallBlocks(memory, runtime) {
  for (const [index, size] of BLOCK_SIZES.entries()) {
    for (const link of links(memory, runtime + RUNTIME.arenas + 8 * index)) {
      const arena = link - ARENA.link;
      const count = memory.readUint16LE(arena + ARENA.blockCount);
      for (let block = 0; block < count; block++) yield arena + ARENA.blocks + block * size + HEADER.bytes;
    }
  }
}

/**
 * The links of a circular list.
 *
 * @param {Buffer} memory
 * @param {number} head
 */
function* links(memory, head) {
  for (let link = memory.readUint32LE(head + 4); link !== head; link = memory.readUint32LE(link + 4)) yield link;
}
