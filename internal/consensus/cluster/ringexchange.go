package cluster

import (
	"crypto/aes"
	"crypto/cipher"
	"crypto/ecdh"
	"crypto/hkdf"
	"crypto/rand"
	"crypto/sha256"
	"encoding/json"
	"errors"
	"slices"
)

// exchangeRings sends a ring and receives one. The side that has dialed sends first. The bytes are
// encrypted with a key that both sides draw for this connection: nobody who has recorded them, and
// learns the old secret, can read the new one. The old secret is a part of the key, so that nobody
// without it can stand between the nodes.
func exchangeRings(c *session, mine func(theirs *ring) *ring, first bool) (theirs *ring, err error) {
	box, err := agree(c, first)
	if err != nil {
		return nil, err
	}
	if first {
		if err := sendRing(c, box, 0, mine(nil)); err != nil {
			return nil, err
		}
		return receiveRing(c, box, 1)
	}
	if theirs, err = receiveRing(c, box, 0); err != nil {
		return nil, err
	}
	return theirs, sendRing(c, box, 1, mine(theirs))
}

// agree draws the key of a connection.
func agree(c *session, first bool) (cipher.AEAD, error) {
	own, err := ecdh.X25519().GenerateKey(rand.Reader)
	if err != nil {
		return nil, err
	}
	if err := writeFrame(c, own.PublicKey().Bytes()); err != nil {
		return nil, err
	}
	frame, err := readFrame(c, make([]byte, 32))
	if err != nil {
		return nil, err
	}
	other, err := ecdh.X25519().NewPublicKey(frame)
	if err != nil {
		return nil, err
	}
	shared, err := own.ECDH(other)
	if err != nil {
		return nil, err
	}
	dialer, acceptor := own.PublicKey().Bytes(), frame
	if !first {
		dialer, acceptor = acceptor, dialer
	}
	info := slices.Concat([]byte("holdfast ring"), dialer, acceptor)
	secret, err := hkdf.Key(sha256.New, shared, c.said.key, string(info), 32)
	if err != nil {
		return nil, err
	}
	block, err := aes.NewCipher(secret)
	if err != nil {
		return nil, err
	}
	return cipher.NewGCM(block)
}

// nonceOf is the nonce of the message with a number. Each key encrypts two messages.
func nonceOf(box cipher.AEAD, number byte) []byte {
	nonce := make([]byte, box.NonceSize())
	nonce[0] = number
	return nonce
}

func sendRing(c *session, box cipher.AEAD, number byte, r *ring) error {
	if r == nil {
		return errors.New("there is no ring to send")
	}
	text, err := json.Marshal(r)
	if err != nil {
		return err
	}
	return writeFrame(c, box.Seal(nil, nonceOf(box, number), text, nil)) //nolint:gosec // each key encrypts two messages
}

func receiveRing(c *session, box cipher.AEAD, number byte) (*ring, error) {
	frame, err := readFrame(c, make([]byte, maxFrame))
	if err != nil {
		return nil, err
	}
	text, err := box.Open(nil, nonceOf(box, number), frame, nil)
	if err != nil {
		return nil, errFrame
	}
	return parseRing(text)
}
