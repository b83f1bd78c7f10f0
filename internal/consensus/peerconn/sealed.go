package peerconn

import (
	"crypto/aes"
	"crypto/cipher"
	"crypto/ecdh"
	"crypto/hkdf"
	"crypto/rand"
	"crypto/sha256"
	"slices"
)

// RequestSealed sends one encrypted request and returns the response. The encryption key is derived
// from an ephemeral X25519 exchange and the handshake key. The exchange keeps recorded traffic
// confidential even if the cluster secret leaks later, and the handshake key prevents
// man-in-the-middle attacks.
func (c *Conn) RequestSealed(request []byte) ([]byte, error) {
	aead, err := agreeKey(c, true)
	if err != nil {
		return nil, err
	}
	if err := writeSealed(c, aead, 0, request); err != nil {
		return nil, err
	}
	return readSealed(c, aead, 1)
}

// RespondSealed is the server side of RequestSealed. It closes the connection.
func (c *Conn) RespondSealed(handle func(request []byte) ([]byte, error)) error {
	defer closeConn(c)
	defer startTimeout(c)()
	aead, err := agreeKey(c, false)
	if err != nil {
		return err
	}
	request, err := readSealed(c, aead, 0)
	if err != nil {
		return err
	}
	response, err := handle(request)
	if err != nil {
		return err
	}
	return writeSealed(c, aead, 1, response)
}

func agreeKey(c *Conn, isDialer bool) (cipher.AEAD, error) {
	private, err := ecdh.X25519().GenerateKey(rand.Reader)
	if err != nil {
		return nil, err
	}
	if err := writeFrame(c, private.PublicKey().Bytes()); err != nil {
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
	shared, err := private.ECDH(other)
	if err != nil {
		return nil, err
	}
	dialer, acceptor := private.PublicKey().Bytes(), frame
	if !isDialer {
		dialer, acceptor = acceptor, dialer
	}
	info := slices.Concat([]byte("holdfast ring"), dialer, acceptor)
	secret, err := hkdf.Key(sha256.New, shared, c.Remote.key, string(info), 32)
	if err != nil {
		return nil, err
	}
	block, err := aes.NewCipher(secret)
	if err != nil {
		return nil, err
	}
	return cipher.NewGCM(block)
}

// messageNonce returns the nonce for message 0 or 1. Each key encrypts only these two messages.
func messageNonce(aead cipher.AEAD, number byte) []byte {
	nonce := make([]byte, aead.NonceSize())
	nonce[0] = number
	return nonce
}

func writeSealed(c *Conn, aead cipher.AEAD, number byte, plaintext []byte) error {
	return writeFrame(c, aead.Seal(nil, messageNonce(aead, number), plaintext, nil)) //nolint:gosec // each key encrypts two messages
}

func readSealed(c *Conn, aead cipher.AEAD, number byte) ([]byte, error) {
	frame, err := readFrame(c, make([]byte, MaxFrame))
	if err != nil {
		return nil, err
	}
	plaintext, err := aead.Open(nil, messageNonce(aead, number), frame, nil)
	if err != nil {
		return nil, ErrMalformed
	}
	return plaintext, nil
}
