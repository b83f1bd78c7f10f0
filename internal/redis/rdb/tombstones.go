package rdb

// tombstonesAux is the name of the auxiliary field that carries the tombstones of session policies
// to a standby cluster. This is a Holdfast extension to the RDB format.
const tombstonesAux = "holdfast-tombstones"

// Tombstones writes a sequence of tombstone records, which this package does not interpret.
func (f *File) Tombstones(records []byte) {
	f.w.b = append(f.w.b, codeAux)
	f.w.writeString([]byte(tombstonesAux))
	f.writeString(records)
}

// KeepTombstones makes Next return the records of File.Tombstones, which it otherwise skips.
func (s *Stream) KeepTombstones() { s.keepTombstones = true }
