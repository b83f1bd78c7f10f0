package certs

import (
	"crypto"
	"io"
	"testing"
)

// heldKey signs once it may.
type heldKey struct {
	crypto.Signer
	began, may chan struct{}
}

func (k heldKey) Sign(io.Reader, []byte, crypto.SignerOpts) ([]byte, error) {
	k.began <- struct{}{}
	<-k.may
	return nil, nil
}

// P7: however many strangers begin TLS at once, only so many signatures are made at once that others are
// served meanwhile. The rest get theirs later.
func TestSignaturesWaitForTheirTurn(t *testing.T) {
	held := heldKey{began: make(chan struct{}), may: make(chan struct{})}
	ended, all := make(chan error), cap(signing)+3
	for range all {
		go func() {
			_, err := patientKey{held}.Sign(nil, nil, nil)
			ended <- err
		}()
	}
	for range cap(signing) {
		<-held.began
	}
	if len(signing) != cap(signing) {
		t.Errorf("%d signatures are being made, and %d places are taken", cap(signing), len(signing))
	}
	close(held.may)
	for range all - cap(signing) {
		<-held.began
	}
	for range all {
		if err := <-ended; err != nil {
			t.Error(err)
		}
	}
}
