package peerconn

import (
	"bytes"
	"testing"
)

// P7: an authenticated node that violates the protocol cannot get a message accepted.
func FuzzSealedExchange(f *testing.F) {
	f.Add([]byte{0, 32})
	f.Add(append([]byte{0, 32}, make([]byte, 64)...))
	f.Fuzz(func(t *testing.T, b []byte) {
		conn := func() *Conn {
			return &Conn{Conn: scriptedConn{r: bytes.NewReader(b)}, Remote: Hello{key: DeriveKey("s")}}
		}
		if _, err := conn().RequestSealed([]byte("s")); err == nil {
			t.Error("a forged response was accepted")
		}
		if conn().RespondSealed(func(request []byte) ([]byte, error) { return request, nil }) == nil {
			t.Error("a forged request was accepted")
		}
	})
}
