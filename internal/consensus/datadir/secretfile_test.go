package datadir

import (
	"bytes"
	"encoding/json"
	"testing"

	"github.com/holdfast/holdfast/internal/consensus/peerconn"
)

// Any set that parses has a usable secret, fits in a frame and survives a round trip.
func FuzzSecretSet(f *testing.F) {
	f.Add([]byte(`{"format":1,"term":3,"step":2,"secrets":["b2xk","bmV3"],"coming":true,"ended":["00ff"]}`))
	f.Add([]byte(`{"format":1,"secrets":[""]}`))
	f.Add([]byte(`{"format":1,"secrets":["b2xk"],"coming":true}`))
	f.Add([]byte(`{"format":2}`))
	f.Add([]byte(`null`))
	f.Fuzz(func(t *testing.T, data []byte) {
		r, err := ParseSecretSet(data)
		if err != nil {
			return
		}
		again, err := json.Marshal(r)
		if err != nil || len(r.Latest()) == 0 {
			t.Fatalf("%s: %v, last %q", data, err, r.Latest())
		}
		if len(again) > peerconn.MaxFrame-sealOverhead {
			t.Errorf("%d bytes do not fit in a frame", len(again))
		}
		if same, err := ParseSecretSet(again); err != nil || !same.equal(r) || !bytes.Equal(same.Latest(), r.Latest()) {
			t.Errorf("%s became %s, %v", data, again, err)
		}
	})
}

// sealOverhead is the size of the authentication tag of an encrypted set.
const sealOverhead = 16
