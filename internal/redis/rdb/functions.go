package rdb

const (
	codeLibrary      = 245 // a library of functions
	functionsVersion = 10  // of the format, in Redis 7.0
)

// Functions is a payload with the codes of libraries, as FUNCTION DUMP returns it.
func Functions(codes []string) []byte {
	w := Writer{version: functionsVersion}
	for _, code := range codes {
		w.b = append(w.b, codeLibrary)
		w.text([]byte(code))
	}
	return w.Payload()
}

// ReadFunctions returns the codes of the libraries in a payload. room bounds the bytes that are
// unpacked. The error is ErrFooter, ErrFormat or ErrTooLarge.
func ReadFunctions(payload []byte, room int64) (codes []string, err error) {
	if err := check(payload, 0); err != nil {
		return nil, err
	}
	r := Reader{in: cursor{b: payload[:len(payload)-footer]}, room: room}
	for len(r.in.b) > 0 {
		if r.in.byte() != codeLibrary {
			return nil, ErrFormat
		}
		code := r.text()
		if r.failed() {
			return nil, r.err
		}
		codes = append(codes, string(code))
	}
	return codes, nil
}
