// Package ownerpath extracts the owner of a session from its serialized value. It knows nothing
// about keys or policies.
//
// A path such as @json/passport/user is a list of steps. A format step opens a string. Any other
// step selects a member by its string, symbol or integer key, by its index, or by the bare name of
// a property, attribute or instance variable. If several members match, the first one counts.
//
// # Results
//
// A string, byte string or symbol is the owner as it is stored, without conversion between
// character sets. An integer becomes decimal text; in binary encodings its magnitude must fit in 64
// bits. Null and the empty string are [Anonymous], and any other final value is [Unreadable].
//
// A well-formed value in which the path ends early is Anonymous, because the application finds no
// user there either. This covers a missing member, a member step into a scalar, and a format step
// on something other than a string. Bytes that are not in the stated format, such as the token in
// a lock key, are Unreadable. The readers are not validators: they check only what they need to
// find the boundaries of values, and all but pickle stop at the owner.
//
// # Untrusted input
//
// Read runs during Raft apply, so its results and work are part of the replicated behavior and must
// not depend on the platform or the Go version. Visitors control parts of a session, and a limit on
// nesting or size would let them hide the session from revocation. Only the work is limited.
//
// # Limitations
//
// Everything that the serializers write can be skipped, but not everything can be on the path:
//
//   - A step into a MessagePack extension or a Ruby object with _dump or marshal_dump is
//     Unreadable.
//   - A step into a PHP Serializable object expects its payload to be the output of serialize. A
//     reference to a value inside or after such an object is Unreadable.
//   - Steps see the items and the state of a pickled object, but not its constructor arguments.
//     These hold the contents of named tuples and str subclasses, of bytes before protocol 3, and
//     of most dict subclasses before protocol 2.
//   - In pickle protocol 0, keys on the path and the owner must be ASCII without escapes.
package ownerpath
