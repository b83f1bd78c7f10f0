// Package collection implements the aggregate value types: hashes, lists, sets and sorted sets. It
// is independent of keys, commands and clocks.
//
// A collection is a sequence of elements in packed blocks. A small collection is a single block. In
// a larger one, the blocks are the leaves of a B+ tree in which every subtree records its element
// count, byte size, content hash and earliest expire time.
//
// The stored form, Body, is immutable: a change copies the path from the affected block to the root
// and shares the rest. Copying a collection is therefore free, and long reads need no lock.
//
// Hash, List, Set and SortedSet are handles to a Body, and their mutating methods affect only the
// handle. Slices returned by a handle remain valid until its next change and may be passed as
// arguments to that change. A modified handle must not be copied until its Body method has been
// called. A handle is not safe for concurrent use, but any number of handles may share a Body.
package collection
