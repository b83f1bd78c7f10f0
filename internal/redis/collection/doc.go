// Package collection implements the aggregate value types: hashes, lists, sets, sorted sets and
// streams. It is independent of keys, commands and clocks.
//
// A collection is a sequence of elements in packed blocks. A small collection is a single block,
// whose size limit is higher for hashes; see MaxFlatHash. In a larger collection, the blocks are
// the leaves of a B+ tree in which every subtree records its element count, byte size, content hash
// and earliest expire time.
//
// # Handles
//
// Body is the stored form. Hash, List, Set, SortedSet and Stream are handles to a Body. Slices
// returned by a handle remain valid until its next change and may be passed as arguments to that
// change. A modified handle must not be copied until its Body method has been called. A handle is
// not safe for concurrent use.
//
// A handle opened on a plain Body shares it, which makes the Body immutable for good. A change then
// copies the path from the affected block to the root and affects only the handle. Copying a
// collection is therefore free, and long reads need no lock. The Body that such a handle returns is
// immutable too.
//
// A handle opened on Body.Borrow reads without sharing, and is valid only until the next edit.
//
// # Edits
//
// A handle opened on Body.Edit returns a Body that is not shared, so the next edit can modify it in
// place. After a tree has been shared, edits copy each block or node once and modify the copy from
// then on. Every subtree has a stamp, which tells whether it is older than the last shared version.
//
// Only a patch, which changes one block and keeps the shape of the tree, modifies an existing Body.
// Splits, joins and dense batches copy their paths. A patch first saves the bytes that it will
// overwrite in a Log, so a rollback only copies memory back and does not depend on how far the
// change got. Sharing a tree before the Log is reset copies the parts that a rollback would
// overwrite.
//
// Whether a change is made in place affects block boundaries at most, which are not observable.
//
// For replication, an edit can also record its changes as Redis commands; see Log.TakeEffects.
// Every method that changes a collection must either record the change or stop the recording.
package collection
