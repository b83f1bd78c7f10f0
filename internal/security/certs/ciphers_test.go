package certs

import (
	"crypto/tls"
	"slices"
	"strings"
	"testing"
)

// A cipher list selects the same suites as it does in OpenSSL, except for those that Go does not
// support.
func TestOpenSSLCipherLists(t *testing.T) {
	const gcm = "TLS_ECDHE_ECDSA_WITH_AES_256_GCM_SHA384 TLS_ECDHE_RSA_WITH_AES_256_GCM_SHA384 TLS_ECDHE_ECDSA_WITH_AES_128_GCM_SHA256 TLS_ECDHE_RSA_WITH_AES_128_GCM_SHA256"
	for list, want := range map[string]string{
		"":                            "",
		"ECDHE-RSA-AES256-GCM-SHA384": "TLS_ECDHE_RSA_WITH_AES_256_GCM_SHA384",
		"ecdhe-rsa-aes256-gcm-sha384:DHE-RSA-AES256-GCM-SHA384": "TLS_ECDHE_RSA_WITH_AES_256_GCM_SHA384",
		"ECDHE+AESGCM":              gcm,
		"DEFAULT:!CHACHA20:!SHA1":   gcm,
		"AESGCM:-AES128, @STRENGTH": "TLS_ECDHE_ECDSA_WITH_AES_256_GCM_SHA384 TLS_ECDHE_RSA_WITH_AES_256_GCM_SHA384",
		"!aNULL:AES128-GCM-SHA256":  "TLS_RSA_WITH_AES_128_GCM_SHA256",
		"!ECDSA:ECDHE-ECDSA-CHACHA20-POLY1305:ECDHE+CHACHA20:!MD5:!PSK": "TLS_ECDHE_RSA_WITH_CHACHA20_POLY1305_SHA256",
	} {
		ids, err := parseCiphers(list)
		var got []string
		for _, id := range ids {
			got = append(got, tls.CipherSuiteName(id))
		}
		if err != nil || strings.Join(got, " ") != want {
			t.Errorf("%q: got %v, %v, want %s", list, got, err, want)
		}
	}
	for _, list := range []string{"DHE-RSA-AES256-GCM-SHA384", "RC4-SHA", "ALL:!ALL", "nonsense", "!", "+", ":"} {
		if ids, err := parseCiphers(list); err == nil && len(ids) > 0 {
			t.Errorf("%q selects %v", list, ids)
		}
	}
}

// The DEFAULT cipher list does not include any suite that Go considers insecure.
func TestDefaultCiphersAreSecure(t *testing.T) {
	ids, err := parseCiphers("DEFAULT")
	if err != nil {
		t.Fatal(err)
	}
	for _, s := range tls.InsecureCipherSuites() {
		if slices.Contains(ids, s.ID) {
			t.Errorf("DEFAULT has %s", s.Name)
		}
	}
}

// tls-protocols accepts the same values as in Redis.
func TestProtocols(t *testing.T) {
	for text, want := range map[string]versions{
		"":                {tls.VersionTLS12, tls.VersionTLS13},
		"TLSv1.3":         {tls.VersionTLS13, tls.VersionTLS13},
		"TLSv1.2":         {tls.VersionTLS12, tls.VersionTLS12},
		"tlsv1.3 TLSv1.2": {tls.VersionTLS12, tls.VersionTLS13},
		"TLSv1 TLSv1.1":   {tls.VersionTLS10, tls.VersionTLS11},
	} {
		if got, err := parseProtocols(text); err != nil || got != want {
			t.Errorf("%q: got %v, %v", text, got, err)
		}
	}
	if _, err := parseProtocols("TLSv1.4"); err == nil {
		t.Error("TLSv1.4 is accepted")
	}
}
