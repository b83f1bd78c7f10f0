package certs

import (
	"crypto"
	"io"
	"testing"
)

// blockingKey is a key whose Sign method blocks until the test releases it.
type blockingKey struct {
	crypto.Signer
	started, release chan struct{}
}

func (k blockingKey) Sign(io.Reader, []byte, crypto.SignerOpts) ([]byte, error) {
	k.started <- struct{}{}
	<-k.release
	return nil, nil
}

// P7: the number of concurrent signing operations is limited, no matter how many handshakes start.
// Excess handshakes wait their turn.
func TestSignaturesAreThrottled(t *testing.T) {
	held := blockingKey{started: make(chan struct{}), release: make(chan struct{})}
	done, all := make(chan error), cap(signing)+3
	for range all {
		go func() {
			_, err := throttledKey{held}.Sign(nil, nil, nil)
			done <- err
		}()
	}
	for range cap(signing) {
		<-held.started
	}
	if len(signing) != cap(signing) {
		t.Errorf("%d signatures are in progress, but %d slots are taken", cap(signing), len(signing))
	}
	close(held.release)
	for range all - cap(signing) {
		<-held.started
	}
	for range all {
		if err := <-done; err != nil {
			t.Error(err)
		}
	}
}
