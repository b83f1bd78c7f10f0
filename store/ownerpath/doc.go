// Package ownerpath extracts the owner of a session from its serialized value. It knows nothing
// about keys or policies.
//
// A path such as @json/passport/user is a list of steps. A format step opens a string; @zlib,
// @gzip and @rails yield another string, and @text treats the whole string as the owner. Any other
// step selects a member by its string, symbol or integer key, by its index, or by the bare name of
// a field, property, attribute or instance variable.
//
// # Results
//
// A string, byte string or symbol is the owner as it is stored, except that JSON's escapes and
// Java's modified UTF-8 become UTF-8. An integer becomes decimal text; in binary encodings its
// magnitude must fit in 64 bits.
//
// Read fails closed, because an anonymous session escapes revocation unnoticed. A value is
// [Anonymous] only if the path ends, possibly early, at null, false, an empty string, or a member
// that a map or list lacks. A field that gob omits counts as null. Everything else is [Unreadable]:
//
//   - bytes that are not in the stated format, such as the token in a lock key;
//   - a final value that is not a string or an integer;
//   - a format step on anything but a string, or a member step into a scalar;
//   - a name instead of an index in a list that is not empty;
//   - a field that an object lacks, because another class may keep the owner elsewhere;
//   - a member that a map seems to lack, if the class of one of its keys defines the encoding;
//   - a step that matches several members, such as a string and a symbol.
//
// From apply level 2 on, these are Unreadable too (see strict.go):
//
//   - a member that a JSON object lacks, if the object names a class other than a standard map;
//   - a member that a map or list lacks, if it is not empty and the path reaches it through a name
//     such as "user" or "principal";
//   - a final string that is not UTF-8, has control characters, or is serialized JSON or PHP.
//
// [Unowned] combines the results of alternative paths.
//
// The readers are not validators. They check only what they need to find the boundaries of values,
// and stop at the owner if a serializer cannot have written another match after it.
//
// # Untrusted input
//
// Read runs during Raft apply, so its results and work are part of the replicated behavior and must
// not depend on the platform or the Go version. At level 1, they are those of release 0.1.0.
// Visitors control parts of a session, and a limit on nesting or size would let them hide the
// session from revocation. Only the work is limited.
//
// # Limitations
//
// Everything that the serializers write can be skipped, but not everything can be on the path:
//
//   - A step into a MessagePack extension, a Ruby object with _dump or marshal_dump, a Go value
//     that encodes itself, or an Externalizable Java object is Unreadable.
//   - A step into a PHP Serializable object expects its payload to be the output of serialize. A
//     reference to a value inside or after such an object is Unreadable.
//   - Steps see the items and the state of a pickled object, but not its constructor arguments.
//     These hold the contents of named tuples and str subclasses, and of bytes in protocol 2.
//     Protocols 0 and 1 are Unreadable.
//   - Steps see the fields of a Java object, but not what its writeObject method adds, except in
//     the common maps and lists of java.util. As the specification requires, such a method must
//     write the fields first. Only the first object of a stream is read.
package ownerpath
