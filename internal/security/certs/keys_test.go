package certs

import (
	"crypto/ecdsa"
	"crypto/x509"
	"encoding/pem"
	"os"
	"strings"
	"testing"
)

// password is the password of the key files in testdata, all of which were generated from the same
// key with OpenSSL.
const password = "wonder"

func readKey(t *testing.T, name, password string) (*ecdsa.PrivateKey, error) {
	t.Helper()
	text, err := os.ReadFile("testdata/" + name + ".key")
	if err != nil {
		t.Fatal(err)
	}
	plain, err := plainKey(text, password)
	if err != nil {
		return nil, err
	}
	block, _ := pem.Decode(plain)
	if block.Type == "EC PRIVATE KEY" {
		return x509.ParseECPrivateKey(block.Bytes)
	}
	key, err := x509.ParsePKCS8PrivateKey(block.Bytes)
	if err != nil {
		t.Fatal(err)
	}
	return key.(*ecdsa.PrivateKey), nil
}

// Keys encrypted by current and old OpenSSL releases can be decrypted.
func TestOpenSSLKeysAreDecrypted(t *testing.T) {
	want, err := readKey(t, "plain", "")
	if err != nil {
		t.Fatal(err)
	}
	for _, name := range []string{"aes256", "des3", "old", "plain"} {
		got, err := readKey(t, name, password)
		if err != nil || !got.Equal(want) {
			t.Errorf("%s: wrong key, error %v", name, err)
		}
	}
}

// Errors explain the problem without revealing the key or its password.
func TestUnreadableKeysAreExplained(t *testing.T) {
	for _, c := range []struct{ name, password, want string }{
		{"aes256", "", "tls-key-file-pass is required"},
		{"old", "", "tls-key-file-pass is required"},
		{"aes256", "blunder", "is wrong"},
		{"des3", "blunder", "is wrong"},
		{"old", "blunder", "is wrong"},
		{"scrypt", password, "openssl pkcs8 -topk8 -v2 aes256"},
	} {
		_, err := readKey(t, c.name, c.password)
		if err == nil || !strings.Contains(err.Error(), c.want) || c.password != "" && strings.Contains(err.Error(), c.password) {
			t.Errorf("%s with password %q: got %v, want %q", c.name, c.password, err, c.want)
		}
	}
	if _, err := plainKey([]byte("no key"), ""); err == nil {
		t.Error("data without a key was accepted")
	}
}

// A corrupt encrypted key never causes a panic.
func FuzzDecryptPKCS8(f *testing.F) {
	for _, name := range []string{"aes256", "des3", "scrypt"} {
		text, err := os.ReadFile("testdata/" + name + ".key")
		if err != nil {
			f.Fatal(err)
		}
		block, _ := pem.Decode(text)
		f.Add(block.Bytes)
	}
	f.Fuzz(func(t *testing.T, der []byte) {
		plain, err := decryptPKCS8(der, []byte(password))
		if err != nil && plain != nil {
			t.Errorf("got both a key and the error %v", err)
		}
	})
}
