package certs

import (
	"crypto/tls"
	"errors"
	"fmt"
	"slices"
	"strings"
)

// versions are the lowest and the highest version of TLS.
type versions struct{ low, high uint16 }

var protocols = map[string]uint16{
	"tlsv1": tls.VersionTLS10, "tlsv1.1": tls.VersionTLS11, "tlsv1.2": tls.VersionTLS12, "tlsv1.3": tls.VersionTLS13,
}

// parseProtocols reads the value of tls-protocols. Go has no gaps between versions: those between
// two that are given are accepted too.
func parseProtocols(text string) (versions, error) {
	words := strings.Fields(text)
	if len(words) == 0 {
		return versions{tls.VersionTLS12, tls.VersionTLS13}, nil
	}
	v := versions{low: tls.VersionTLS13}
	for _, word := range words {
		n, ok := protocols[strings.ToLower(word)]
		if !ok {
			return versions{}, fmt.Errorf("tls-protocols: %q is none of TLSv1, TLSv1.1, TLSv1.2 and TLSv1.3", word)
		}
		v.low, v.high = min(v.low, n), max(v.high, n)
	}
	return v, nil
}

// suite is a cipher suite of TLS 1.2, as OpenSSL names it.
type suite struct {
	id    uint16
	name  string
	words string // of OpenSSL's lists that stand for it, beside its name
}

// suites are those that OpenSSL and Go have in common, except the ones that are broken. The words
// are those of the OpenSSL manual, openssl-ciphers(1).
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
	// The rest has no forward secrecy, or a weaker construction. It is used only if it is named.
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

// is reports whether a term of a list stands for the suite: its name, or words joined by "+", all of
// which must apply.
func (s *suite) is(term string) bool {
	if strings.EqualFold(term, s.name) {
		return true
	}
	words := strings.Fields(s.words)
	for word := range strings.SplitSeq(strings.ToLower(term), "+") {
		if !slices.Contains(words, word) {
			return false
		}
	}
	return true
}

// meant are the suites for which a term stands.
func meant(term string) (ids []uint16) {
	for i := range suites {
		if suites[i].is(term) {
			ids = append(ids, suites[i].id)
		}
	}
	return ids
}

func without(list, ids []uint16) []uint16 {
	return slices.DeleteFunc(list, func(id uint16) bool { return slices.Contains(ids, id) })
}

// errNoSuite is why a list of ciphers cannot be used.
var errNoSuite = errors.New("tls-ciphers: none of these suites of TLS 1.2 can be used; leave it out, or set tls-protocols TLSv1.3")

// parseCiphers reads a list in the words of OpenSSL. It returns nil for Go's own choice. Suites that
// Go does not have are ignored, as OpenSSL ignores those that it does not have. Go chooses their
// order.
func parseCiphers(list string) ([]uint16, error) {
	terms := strings.FieldsFunc(list, func(r rune) bool { return strings.ContainsRune(": ,;", r) })
	if len(terms) == 0 {
		return nil, nil
	}
	var chosen, banned []uint16
	for _, term := range terms {
		switch rest := term[1:]; term[0] {
		case '!':
			banned = append(banned, meant(rest)...)
		case '-':
			chosen = without(chosen, meant(rest))
		case '+', '@': // these change only the order, or a level of security
		default:
			chosen = append(without(chosen, meant(term)), meant(term)...)
		}
	}
	chosen = without(chosen, banned)
	if len(chosen) == 0 {
		return nil, errNoSuite
	}
	return chosen, nil
}
