package certs

import (
	"crypto/tls"
	"errors"
	"fmt"
	"slices"
	"strings"
)

// versions is a range of TLS versions.
type versions struct{ low, high uint16 }

var protocols = map[string]uint16{
	"tlsv1": tls.VersionTLS10, "tlsv1.1": tls.VersionTLS11, "tlsv1.2": tls.VersionTLS12, "tlsv1.3": tls.VersionTLS13,
}

// parseProtocols parses tls-protocols. Because crypto/tls supports only a contiguous range, any
// versions between the listed ones are enabled too.
func parseProtocols(text string) (versions, error) {
	words := strings.Fields(text)
	if len(words) == 0 {
		return versions{tls.VersionTLS12, tls.VersionTLS13}, nil
	}
	v := versions{low: tls.VersionTLS13}
	for _, word := range words {
		n, ok := protocols[strings.ToLower(word)]
		if !ok {
			return versions{}, fmt.Errorf("tls-protocols: unknown version %q; use TLSv1, TLSv1.1, TLSv1.2 or TLSv1.3", word)
		}
		v.low, v.high = min(v.low, n), max(v.high, n)
	}
	return v, nil
}

// suite is a TLS 1.2 cipher suite with its OpenSSL name.
type suite struct {
	id       uint16
	name     string
	keywords string // OpenSSL cipher string keywords that select the suite
}

// suites lists the cipher suites that both OpenSSL and Go support, except broken ones. The keywords
// come from openssl-ciphers(1).
var suites = []suite{
	{tls.TLS_ECDHE_ECDSA_WITH_AES_256_GCM_SHA384, "ECDHE-ECDSA-AES256-GCM-SHA384", modern + " ecdsa aecdsa aes aes256 aesgcm sha384"},
	{tls.TLS_ECDHE_RSA_WITH_AES_256_GCM_SHA384, "ECDHE-RSA-AES256-GCM-SHA384", modern + " arsa aes aes256 aesgcm sha384"},
	{tls.TLS_ECDHE_ECDSA_WITH_CHACHA20_POLY1305_SHA256, "ECDHE-ECDSA-CHACHA20-POLY1305", modern + " ecdsa aecdsa chacha20"},
	{tls.TLS_ECDHE_RSA_WITH_CHACHA20_POLY1305_SHA256, "ECDHE-RSA-CHACHA20-POLY1305", modern + " arsa chacha20"},
	{tls.TLS_ECDHE_ECDSA_WITH_AES_128_GCM_SHA256, "ECDHE-ECDSA-AES128-GCM-SHA256", modern + " ecdsa aecdsa aes aes128 aesgcm sha256"},
	{tls.TLS_ECDHE_RSA_WITH_AES_128_GCM_SHA256, "ECDHE-RSA-AES128-GCM-SHA256", modern + " arsa aes aes128 aesgcm sha256"},
	{tls.TLS_ECDHE_ECDSA_WITH_AES_256_CBC_SHA, "ECDHE-ECDSA-AES256-SHA", older + " ecdsa aecdsa aes aes256 sha1 sha"},
	{tls.TLS_ECDHE_RSA_WITH_AES_256_CBC_SHA, "ECDHE-RSA-AES256-SHA", older + " arsa aes aes256 sha1 sha"},
	{tls.TLS_ECDHE_ECDSA_WITH_AES_128_CBC_SHA, "ECDHE-ECDSA-AES128-SHA", older + " ecdsa aecdsa aes aes128 sha1 sha"},
	{tls.TLS_ECDHE_RSA_WITH_AES_128_CBC_SHA, "ECDHE-RSA-AES128-SHA", older + " arsa aes aes128 sha1 sha"},
	// The remaining suites are weaker or lack forward secrecy, and must be requested explicitly.
	{tls.TLS_ECDHE_ECDSA_WITH_AES_128_CBC_SHA256, "ECDHE-ECDSA-AES128-SHA256", ""},
	{tls.TLS_ECDHE_RSA_WITH_AES_128_CBC_SHA256, "ECDHE-RSA-AES128-SHA256", ""},
	{tls.TLS_RSA_WITH_AES_256_GCM_SHA384, "AES256-GCM-SHA384", "krsa rsa"},
	{tls.TLS_RSA_WITH_AES_128_GCM_SHA256, "AES128-GCM-SHA256", "krsa rsa"},
	{tls.TLS_RSA_WITH_AES_128_CBC_SHA256, "AES128-SHA256", "krsa rsa"},
	{tls.TLS_RSA_WITH_AES_256_CBC_SHA, "AES256-SHA", "krsa rsa"},
	{tls.TLS_RSA_WITH_AES_128_CBC_SHA, "AES128-SHA", "krsa rsa"},
}

const (
	older  = "default all high ecdhe eecdh kecdhe keecdh"
	modern = older + " tlsv1.2"
)

// matches reports whether a term of a cipher list selects s. A term is a suite name, or keywords
// joined by "+" that must all apply.
func (s *suite) matches(term string) bool {
	if strings.EqualFold(term, s.name) {
		return true
	}
	words := strings.Fields(s.keywords)
	for word := range strings.SplitSeq(strings.ToLower(term), "+") {
		if !slices.Contains(words, word) {
			return false
		}
	}
	return true
}

// matching returns the suites that term selects.
func matching(term string) (ids []uint16) {
	for i := range suites {
		if suites[i].matches(term) {
			ids = append(ids, suites[i].id)
		}
	}
	return ids
}

func without(list, ids []uint16) []uint16 {
	return slices.DeleteFunc(list, func(id uint16) bool { return slices.Contains(ids, id) })
}

var errNoSuite = errors.New("tls-ciphers: no supported TLS 1.2 cipher suite is selected; remove the directive or set tls-protocols to TLSv1.3")

// parseCiphers parses an OpenSSL cipher list. For an empty list it returns nil, which selects Go's
// defaults. Like OpenSSL, it ignores unknown suites. The order of preference is left to crypto/tls.
func parseCiphers(list string) ([]uint16, error) {
	terms := strings.FieldsFunc(list, func(r rune) bool { return strings.ContainsRune(": ,;", r) })
	if len(terms) == 0 {
		return nil, nil
	}
	var chosen, banned []uint16
	for _, term := range terms {
		switch rest := term[1:]; term[0] {
		case '!':
			banned = append(banned, matching(rest)...)
		case '-':
			chosen = without(chosen, matching(rest))
		case '+', '@': // these only affect the order or the security level
		default:
			chosen = append(without(chosen, matching(term)), matching(term)...)
		}
	}
	chosen = without(chosen, banned)
	if len(chosen) == 0 {
		return nil, errNoSuite
	}
	return chosen, nil
}
