package cluster

import (
	"bytes"
	"encoding/json"
	"testing"
)

// Whatever is on the disk or comes from another node: a ring that is accepted has a secret to prove, fits
// into a message, and is the same when it is read again.
func FuzzRing(f *testing.F) {
	f.Add([]byte(`{"format":1,"term":3,"step":2,"secrets":["b2xk","bmV3"],"coming":true,"ended":["00ff"]}`))
	f.Add([]byte(`{"format":1,"secrets":[""]}`))
	f.Add([]byte(`{"format":1,"secrets":["b2xk"],"coming":true}`))
	f.Add([]byte(`{"format":2}`))
	f.Add([]byte(`null`))
	f.Fuzz(func(t *testing.T, text []byte) {
		r, err := parseRing(text)
		if err != nil {
			return
		}
		again, err := json.Marshal(r)
		if err != nil || len(r.last()) == 0 {
			t.Fatalf("%s: %v, last %q", text, err, r.last())
		}
		if len(again) > maxFrame-box {
			t.Errorf("%d bytes fit into no message", len(again))
		}
		if same, err := parseRing(again); err != nil || !same.same(r) || !bytes.Equal(same.last(), r.last()) {
			t.Errorf("%s became %s, %v", text, again, err)
		}
	})
}

// box is what the encryption of a ring adds.
const box = 16

// P7: bytes of a node that knows the secret, but does not follow the protocol, give no ring.
func FuzzRingExchange(f *testing.F) {
	f.Add([]byte{0, 32})
	f.Add(append([]byte{0, 32}, make([]byte, 64)...))
	f.Fuzz(func(t *testing.T, b []byte) {
		for _, first := range []bool{true, false} {
			c := &session{Conn: script{r: bytes.NewReader(b)}, said: hello{key: key("s")}}
			mine := &ring{Format: ringFormat, Secrets: [][]byte{[]byte("s")}}
			if _, err := exchangeRings(c, func(*ring) *ring { return mine }, first); err == nil {
				t.Error("a ring was accepted")
			}
		}
	})
}
