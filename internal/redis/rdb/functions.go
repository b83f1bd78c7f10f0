package rdb

const (
	codeLibrary      = 245 // function library
	functionsVersion = 10  // RDB version of Redis 7.0
)

// Functions returns the FUNCTION DUMP payload for the given library sources.
func Functions(codes []string) []byte {
	w := Writer{version: functionsVersion}
	for _, code := range codes {
		w.b = append(w.b, codeLibrary)
		w.writeString([]byte(code))
	}
	return w.Payload()
}

// ReadFunctions returns the library sources in a FUNCTION DUMP payload. budget limits the number of
// decompressed bytes. The error is ErrFooter, ErrFormat or ErrTooLarge.
func ReadFunctions(payload []byte, budget int64) (codes []string, err error) {
	if err := check(payload, 0); err != nil {
		return nil, err
	}
	r := Reader{in: cursor{b: payload[:len(payload)-footerSize]}, budget: budget}
	for len(r.in.b) > 0 {
		if r.in.byte() != codeLibrary {
			return nil, ErrFormat
		}
		code := r.readString()
		if r.failed() {
			return nil, r.err
		}
		codes = append(codes, string(code))
	}
	return codes, nil
}
