// Package collection holds the values that consist of elements: hashes, lists, sets and sorted
// sets. It knows no key, no command and no clock.
//
// A collection is a sequence of elements in packed blocks. If one block has room for all of them,
// there is nothing else. Otherwise the blocks are the leaves of a B+ tree whose subtrees know the
// number of their elements, their bytes, a hash of their contents and the earliest deadline.
//
// What is kept (a Body) never changes: a change copies the blocks on its way to the root and shares
// all others. So a copy of a collection costs nothing, and a long read needs no lock.
//
// Hash, List, Set and SortedSet are handles of a Body. Their methods with a pointer receiver change
// the handle only. The slices that a handle returns are valid until its next change, which may
// still take them as arguments, and for ever if there is none. Do not copy a handle between a
// change and the call of Body. Handles are not safe for concurrent use, but any number of them may
// share a Body.
package collection
