// Usage: node generate.js SEED COUNT. See TestAgreesWithSerializers for the output.
'use strict';

let state = Number(process.argv[2]);
const below = (n) => Math.floor(((state = (state * 48271) % 2147483647) / 2147483647) * n);
const pick = (list) => list[below(list.length)];
const hex = (text) => Buffer.from(text).toString('hex');

const words = ['user', 'id', '0', '7', 'a/b~', '@id', 'é😀', '\\', '\\"', '\n\0', '}]', '[{',
  '","user":"evil', '{"user":1}', '\\u0075ser'];
const scalars = [null, true, false, 1.5, 1e-30, 0, -7, 2 ** 53, '', 'é'.repeat(128), 'x'.repeat(257)];

// Nested is stored as a string that contains JSON.
class Nested {
  constructor(value) { this.value = value; }
  toJSON() { return encode(this.value); }
}

function encode(value) {
  const text = JSON.stringify(value, null, pick([0, 0, 1, '\t']));
  const escape = (c) => '\\u' + c.charCodeAt(0).toString(16).padStart(4, '0');
  return below(2) ? text : text.replace(/[^\0-~]/g, escape).replaceAll('/', '\\/');
}

function build(depth) {
  if (below(5) >= depth) return below(2) ? pick(scalars) : pick(words) + pick(words);
  if (below(5) === 0) return new Nested(build(depth - 1));
  const items = Array.from({ length: below(6) }, () => build(depth - 1));
  return below(3) ? Object.fromEntries(items.map((v) => [pick(words), v])) : items;
}

function walk(value, path) {
  if (value instanceof Nested) return walk(value.value, path + '/@json');
  if (value === null || value === false || value === '') return [path, 'anonymous'];
  if (below(20) === 0) {
    const lacks = Array.isArray(value) ? value.length === 0 : typeof value === 'object';
    return [path + '/absent', lacks ? 'anonymous' : 'unreadable'];
  }
  if (typeof value === 'object' && Object.keys(value).length > 0) {
    const key = pick(Object.keys(value));
    return walk(value[key], path + '/' + key.replace(/[~/@]/g, (c) => '~' + '~/@'.indexOf(c)));
  }
  const owned = typeof value === 'string' || Number.isInteger(value);
  return [path, owned ? '=' + value : 'unreadable'];
}

for (let i = 0; i < Number(process.argv[3]); i++) {
  const value = build(5);
  const queries = Array.from({ length: 10 }, () => walk(value, '@json'));
  console.log([encode(value), ...queries.flat()].map(hex).join(' '));
}
