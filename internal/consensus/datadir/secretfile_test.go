package datadir

import (
	"bytes"
	"encoding/json"
	"testing"

	"github.com/holdfast/holdfast/internal/consensus/peerconn"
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
		r, err := ParseSecretSet(text)
		if err != nil {
			return
		}
		again, err := json.Marshal(r)
		if err != nil || len(r.Latest()) == 0 {
			t.Fatalf("%s: %v, last %q", text, err, r.Latest())
		}
		if len(again) > peerconn.MaxFrame-box {
			t.Errorf("%d bytes fit into no message", len(again))
		}
		if same, err := ParseSecretSet(again); err != nil || !same.same(r) || !bytes.Equal(same.Latest(), r.Latest()) {
			t.Errorf("%s became %s, %v", text, again, err)
		}
	})
}

// box is what the encryption of a ring adds.
const box = 16
