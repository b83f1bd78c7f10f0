package certs

import (
	"bytes"
	"crypto/aes"
	"crypto/cipher"
	"crypto/des" //nolint:gosec // needed to read keys that OpenSSL encrypted with 3DES
	"crypto/pbkdf2"
	"crypto/sha1" //nolint:gosec // needed for the default PRF of PBKDF2
	"crypto/sha256"
	"crypto/sha512"
	"crypto/x509"
	"crypto/x509/pkix"
	"encoding/asn1"
	"encoding/pem"
	"errors"
	"fmt"
	"hash"
	"strings"
)

var (
	errNoKey       = errors.New("no PEM-encoded private key found")
	errNoPassword  = errors.New("the key is encrypted: tls-key-file-pass is required")
	errKeyPassword = errors.New("cannot decrypt the key: tls-key-file-pass is wrong or the file is corrupt")
)

// plainKey returns the first private key in PEM data, decrypting it if necessary.
func plainKey(text []byte, password string) ([]byte, error) {
	for {
		var block *pem.Block
		if block, text = pem.Decode(text); block == nil {
			return nil, errNoKey
		}
		if !strings.HasSuffix(block.Type, "PRIVATE KEY") {
			continue // a certificate or EC parameters
		}
		encrypted := block.Type == "ENCRYPTED PRIVATE KEY"
		old := x509.IsEncryptedPEMBlock(block) //nolint:staticcheck // legacy format that OpenSSL wrote for decades
		if (encrypted || old) && password == "" {
			return nil, errNoPassword
		}
		var err error
		switch {
		case encrypted:
			block.Type = "PRIVATE KEY"
			block.Bytes, err = decryptPKCS8(block.Bytes, []byte(password))
		case old:
			block.Bytes, err = x509.DecryptPEMBlock(block, []byte(password)) //nolint:staticcheck // legacy format
			if err != nil {
				err = errKeyPassword
			}
		}
		if err != nil {
			return nil, err
		}
		block.Headers = nil
		return pem.EncodeToMemory(block), nil
	}
}

// ASN.1 structures from RFC 5958 and RFC 8018 (PBES2).
type (
	encryptedKey struct {
		Algorithm pkix.AlgorithmIdentifier
		Data      []byte
	}
	pbes2 struct {
		Derivation, Encryption pkix.AlgorithmIdentifier
	}
	pbkdf2Params struct {
		Salt       []byte
		Iterations int
		KeyLength  int                      `asn1:"optional"`
		PRF        pkix.AlgorithmIdentifier `asn1:"optional"`
	}
)

var (
	oidPBES2  = asn1.ObjectIdentifier{1, 2, 840, 113549, 1, 5, 13}
	oidPBKDF2 = asn1.ObjectIdentifier{1, 2, 840, 113549, 1, 5, 12}
)

// prfs maps HMAC object identifiers to the hash functions for PBKDF2.
var prfs = map[string]func() hash.Hash{
	"":                    sha1.New, // default if the PRF is omitted
	"1.2.840.113549.2.7":  sha1.New,
	"1.2.840.113549.2.8":  sha256.New224,
	"1.2.840.113549.2.9":  sha256.New,
	"1.2.840.113549.2.10": sha512.New384,
	"1.2.840.113549.2.11": sha512.New,
}

// encryption is a block cipher in CBC mode.
type encryption struct {
	size int // key size in bytes
	make func(key []byte) (cipher.Block, error)
}

var encryptions = map[string]encryption{
	"2.16.840.1.101.3.4.1.2":  {16, aes.NewCipher},
	"2.16.840.1.101.3.4.1.22": {24, aes.NewCipher},
	"2.16.840.1.101.3.4.1.42": {32, aes.NewCipher},
	"1.2.840.113549.3.7":      {24, des.NewTripleDESCipher},
}

// maxIterations limits the CPU time that can be spent on decrypting a corrupt key file.
const maxIterations = 100_000_000

// decryptPKCS8 decrypts a private key in OpenSSL's format: PBES2 with PBKDF2 and AES or 3DES.
func decryptPKCS8(der, password []byte) ([]byte, error) {
	var key encryptedKey
	if _, err := asn1.Unmarshal(der, &key); err != nil {
		return nil, fmt.Errorf("encrypted key: %w", err)
	}
	var how pbes2
	if !key.Algorithm.Algorithm.Equal(oidPBES2) {
		return nil, fmt.Errorf("the key is encrypted with unsupported algorithm %s; convert it with \"openssl pkcs8 -topk8 -v2 aes256\"", key.Algorithm.Algorithm)
	}
	if _, err := asn1.Unmarshal(key.Algorithm.Parameters.FullBytes, &how); err != nil {
		return nil, fmt.Errorf("encrypted key: %w", err)
	}
	var derivation pbkdf2Params
	if !how.Derivation.Algorithm.Equal(oidPBKDF2) {
		return nil, errors.New("the key derivation function is not PBKDF2; convert the key with \"openssl pkcs8 -topk8 -v2 aes256\"")
	}
	if _, err := asn1.Unmarshal(how.Derivation.Parameters.FullBytes, &derivation); err != nil {
		return nil, fmt.Errorf("encrypted key: %w", err)
	}
	var iv []byte
	if _, err := asn1.Unmarshal(how.Encryption.Parameters.FullBytes, &iv); err != nil {
		return nil, fmt.Errorf("encrypted key: %w", err)
	}
	prf, known := prfs[derivation.PRF.Algorithm.String()]
	cbc, ok := encryptions[how.Encryption.Algorithm.String()]
	if !known || !ok || derivation.Iterations > maxIterations {
		return nil, errors.New("the key's encryption algorithm is not supported; convert the key with \"openssl pkcs8 -topk8 -v2 aes256\"")
	}
	secret, err := pbkdf2.Key(prf, string(password), derivation.Salt, derivation.Iterations, cbc.size)
	if err != nil {
		return nil, fmt.Errorf("encrypted key: %w", err)
	}
	block, err := cbc.make(secret)
	if err != nil {
		return nil, fmt.Errorf("encrypted key: %w", err)
	}
	return decryptCBC(block, iv, key.Data)
}

// decryptCBC decrypts data and removes the PKCS #7 padding.
func decryptCBC(block cipher.Block, iv, data []byte) ([]byte, error) {
	size := block.BlockSize()
	if len(iv) != size || len(data) == 0 || len(data)%size != 0 {
		return nil, errKeyPassword
	}
	plain := make([]byte, len(data))
	cipher.NewCBCDecrypter(block, iv).CryptBlocks(plain, data)
	padding := int(plain[len(plain)-1])
	if padding == 0 || padding > size || !bytes.Equal(plain[len(plain)-padding:], bytes.Repeat([]byte{byte(padding)}, padding)) {
		return nil, errKeyPassword
	}
	return plain[:len(plain)-padding], nil
}
