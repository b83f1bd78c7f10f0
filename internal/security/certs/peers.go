package certs

import (
	"crypto/sha256"
	"crypto/tls"
	"crypto/x509"
	"encoding/hex"
	"errors"
	"fmt"
	"net"
	"slices"
)

// Nodes use mutual TLS 1.3 with each other.
//
// New certificates and CAs do not reach all nodes at the same time. During the overlap period, a
// node therefore trusts both the old and the new CAs and presents whichever certificate its peer
// trusts. The server lists its trusted CAs in the handshake. The client lists them in ALPN, because
// crypto/tls has no equivalent field for clients.

// sets returns s and, during the overlap period, the set that s replaced.
func (s *set) sets() []*set {
	if s.previous == nil {
		return []*set{s}
	}
	return []*set{s, s.previous}
}

// PeerServer returns the TLS configuration for incoming peer connections. It also accepts
// certificates that are valid only for server authentication, because such certificates are
// sufficient for Redis replicas with "tls-auth-clients no", and many CAs issue no other kind.
func (k *Reloader) PeerServer() *tls.Config {
	s := k.current.Load()
	c := &tls.Config{
		MinVersion: tls.VersionTLS13, SessionTicketsDisabled: true,
		ClientAuth: tls.RequireAnyClientCert, ClientCAs: x509.NewCertPool(),
		VerifyConnection: func(state tls.ConnectionState) error {
			return s.verifyChain(state.PeerCertificates, x509.ExtKeyUsageClientAuth, x509.ExtKeyUsageServerAuth)
		},
		GetCertificate: func(hello *tls.ClientHelloInfo) (*tls.Certificate, error) {
			for _, one := range s.sets() {
				if slices.ContainsFunc(one.signers, func(name string) bool { return slices.Contains(hello.SupportedProtos, name) }) {
					return &one.server.Certificate, nil
				}
			}
			return &s.server.Certificate, nil
		},
	}
	for _, one := range s.sets() {
		for _, ca := range one.authorities {
			c.ClientCAs.AddCert(ca)
		}
	}
	return c
}

// PeerClient returns the TLS configuration for a connection to the peer at host.
func (k *Reloader) PeerClient(host string) *tls.Config {
	s := k.current.Load()
	c := &tls.Config{
		MinVersion:         tls.VersionTLS13,
		InsecureSkipVerify: true, //nolint:gosec // VerifyConnection verifies the certificate
		VerifyConnection: func(state tls.ConnectionState) error {
			return s.verify(state.PeerCertificates, host)
		},
		GetClientCertificate: func(asked *tls.CertificateRequestInfo) (*tls.Certificate, error) {
			for _, one := range s.sets() {
				if asked.SupportsCertificate(&one.client.Certificate) == nil {
					return &one.client.Certificate, nil
				}
			}
			return &s.client.Certificate, nil // let the peer report the error
		},
	}
	for _, one := range s.sets() {
		for _, ca := range one.authorities {
			if name := caID(ca); len(c.NextProtos) < maxAdvertisedCAs && !slices.Contains(c.NextProtos, name) {
				c.NextProtos = append(c.NextProtos, name)
			}
		}
	}
	return c
}

// Replica returns the TLS configuration for connecting to the data port at host as a Redis replica.
func (k *Reloader) Replica(host string) *tls.Config {
	c := k.PeerClient(host)
	c.MinVersion, c.NextProtos = tls.VersionTLS12, nil
	return c
}

// Name returns a host name or IP address for which the server certificate is valid, or "" if the
// certificate lists none.
func (k *Reloader) Name() string {
	switch leaf := k.current.Load().server.Leaf; {
	case len(leaf.IPAddresses) > 0:
		return leaf.IPAddresses[0].String()
	case len(leaf.DNSNames) > 0:
		return leaf.DNSNames[0]
	}
	return ""
}

// maxAdvertisedCAs limits the number of CAs that a dialer lists in ALPN. A cluster normally has one
// or two.
const maxAdvertisedCAs = 32

// caID identifies a CA by a hash of its public key.
func caID(ca *x509.Certificate) string {
	sum := sha256.Sum256(ca.RawSubjectPublicKeyInfo)
	return "ca-" + hex.EncodeToString(sum[:8])
}

// signersOf returns the IDs of the root CAs that p chains to.
func (s *set) signersOf(p *pair) (names []string) {
	chains, err := p.Leaf.Verify(s.options(p.Certificate.Certificate[1:], x509.ExtKeyUsageServerAuth))
	if err != nil {
		return nil
	}
	for _, chain := range chains {
		names = append(names, caID(chain[len(chain)-1]))
	}
	return names
}

// options returns verification options for the given intermediate certificates and key usages.
func (s *set) options(others [][]byte, purposes ...x509.ExtKeyUsage) x509.VerifyOptions {
	o := x509.VerifyOptions{Roots: s.pool, Intermediates: x509.NewCertPool(), KeyUsages: purposes}
	for _, der := range others {
		if c, err := x509.ParseCertificate(der); err == nil {
			o.Intermediates.AddCert(c)
		}
	}
	return o
}

// verify checks the chain and key usage of a peer's certificate. It checks the host only if the
// certificate has a SAN of the matching type (IP address or DNS name), because many certificates
// used with Redis have none.
func (s *set) verify(chain []*x509.Certificate, host string) error {
	if err := s.verifyChain(chain, x509.ExtKeyUsageServerAuth); err != nil {
		return err
	}
	named := len(chain[0].DNSNames) > 0
	if net.ParseIP(host) != nil {
		named = len(chain[0].IPAddresses) > 0
	}
	if !named {
		return nil
	}
	if err := chain[0].VerifyHostname(host); err != nil {
		return &tls.CertificateVerificationError{UnverifiedCertificates: chain, Err: fmt.Errorf("certificate was issued for another host: %w", err)}
	}
	return nil
}

// verifyChain checks that a peer's certificate chains to a trusted CA and allows at least one of
// the given key usages.
func (s *set) verifyChain(chain []*x509.Certificate, purposes ...x509.ExtKeyUsage) error {
	if len(chain) == 0 {
		return errors.New("the peer presented no certificate")
	}
	others := make([][]byte, len(chain)-1)
	for i, c := range chain[1:] {
		others[i] = c.Raw
	}
	var err error
	for _, one := range s.sets() {
		if _, err = chain[0].Verify(one.options(others, purposes...)); err == nil {
			return nil
		}
	}
	return &tls.CertificateVerificationError{UnverifiedCertificates: chain, Err: err}
}
