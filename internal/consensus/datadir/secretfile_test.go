package datadir

import (
	"bytes"
	"encoding/json"
	"testing"

	"github.com/holdfast/holdfast/internal/consensus/peerconn"
)

// Any set that parses has a usable secret, fits in a frame and survives a round trip.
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
			t.Errorf("%d bytes do not fit in a frame", len(again))
		}
		if same, err := ParseSecretSet(again); err != nil || !same.same(r) || !bytes.Equal(same.Latest(), r.Latest()) {
			t.Errorf("%s became %s, %v", text, again, err)
		}
	})
}

// sealOverhead is the size of the authentication tag of an encrypted set.
const box = 16
