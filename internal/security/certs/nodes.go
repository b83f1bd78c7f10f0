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

// Nodes use TLS 1.3 among themselves, and both sides show a certificate.
//
// When certificates and authorities are replaced, the nodes do not get the new ones at the same
// instant. For a while each node therefore accepts both, and shows the one that the other node
// knows. The acceptor names the authorities that it accepts in the handshake. The dialer has no
// such field. It puts the names into the list of application protocols, which has no other use here.

// sets are s and what it has replaced.
func (s *set) sets() []*set {
	if s.before == nil {
		return []*set{s}
	}
	return []*set{s, s.before}
}

// Accepting is the configuration for connections from other nodes. Their certificate may be one for
// servers only: with "tls-auth-clients no" replicas of Redis need no other, and many authorities sign
// no other.
func (k *Keeper) Accepting() *tls.Config {
	s := k.now.Load()
	c := &tls.Config{
		MinVersion: tls.VersionTLS13, SessionTicketsDisabled: true,
		ClientAuth: tls.RequireAnyClientCert, ClientCAs: x509.NewCertPool(),
		VerifyConnection: func(state tls.ConnectionState) error {
			return s.signed(state.PeerCertificates, x509.ExtKeyUsageClientAuth, x509.ExtKeyUsageServerAuth)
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

// Dialing is the configuration for a connection to another node at a host.
func (k *Keeper) Dialing(host string) *tls.Config {
	s := k.now.Load()
	c := &tls.Config{
		MinVersion:         tls.VersionTLS13,
		InsecureSkipVerify: true, //nolint:gosec // VerifyConnection checks the certificate
		VerifyConnection: func(state tls.ConnectionState) error {
			return s.verify(state.PeerCertificates, host)
		},
		GetClientCertificate: func(asked *tls.CertificateRequestInfo) (*tls.Certificate, error) {
			for _, one := range s.sets() {
				if asked.SupportsCertificate(&one.client.Certificate) == nil {
					return &one.client.Certificate, nil
				}
			}
			return &s.client.Certificate, nil // the other node says what is wrong
		},
	}
	for _, one := range s.sets() {
		for _, ca := range one.authorities {
			if name := nameOf(ca); len(c.NextProtos) < maxNamed && !slices.Contains(c.NextProtos, name) {
				c.NextProtos = append(c.NextProtos, name)
			}
		}
	}
	return c
}

// Replica is the configuration for a connection to the data port at a host, as a replica of Redis
// would open it.
func (k *Keeper) Replica(host string) *tls.Config {
	c := k.Dialing(host)
	c.MinVersion, c.NextProtos = tls.VersionTLS12, nil
	return c
}

// maxNamed is how many authorities a dialer names. Clusters have one or two.
const maxNamed = 32

// nameOf names an authority by its key.
func nameOf(ca *x509.Certificate) string {
	sum := sha256.Sum256(ca.RawSubjectPublicKeyInfo)
	return "ca-" + hex.EncodeToString(sum[:8])
}

// signersOf are the names of the authorities from which a certificate comes.
func (s *set) signersOf(p *pair) (names []string) {
	chains, err := p.Leaf.Verify(s.options(p.Certificate.Certificate[1:], x509.ExtKeyUsageServerAuth))
	if err != nil {
		return nil
	}
	for _, chain := range chains {
		names = append(names, nameOf(chain[len(chain)-1]))
	}
	return names
}

// options are those for checking a certificate that other ones accompany. It must be for one of the
// purposes.
func (s *set) options(others [][]byte, purposes ...x509.ExtKeyUsage) x509.VerifyOptions {
	o := x509.VerifyOptions{Roots: s.pool, Intermediates: x509.NewCertPool(), KeyUsages: purposes}
	for _, der := range others {
		if c, err := x509.ParseCertificate(der); err == nil {
			o.Intermediates.AddCert(c)
		}
	}
	return o
}

// verify checks the certificate of a node at a host: who has signed it, for which purpose, and its
// names if it has any of the kind of host. Many certificates of Redis have none.
func (s *set) verify(shown []*x509.Certificate, host string) error {
	if err := s.signed(shown, x509.ExtKeyUsageServerAuth); err != nil {
		return err
	}
	named := len(shown[0].DNSNames) > 0
	if net.ParseIP(host) != nil {
		named = len(shown[0].IPAddresses) > 0
	}
	if !named {
		return nil
	}
	if err := shown[0].VerifyHostname(host); err != nil {
		return &tls.CertificateVerificationError{UnverifiedCertificates: shown, Err: fmt.Errorf("it belongs to another node: %w", err)}
	}
	return nil
}

// signed checks who has signed the certificate of another node, and that it is for one of the
// purposes.
func (s *set) signed(shown []*x509.Certificate, purposes ...x509.ExtKeyUsage) error {
	if len(shown) == 0 {
		return errors.New("the other node shows no certificate")
	}
	others := make([][]byte, len(shown)-1)
	for i, c := range shown[1:] {
		others[i] = c.Raw
	}
	var err error
	for _, one := range s.sets() {
		if _, err = shown[0].Verify(one.options(others, purposes...)); err == nil {
			return nil
		}
	}
	return &tls.CertificateVerificationError{UnverifiedCertificates: shown, Err: err}
}
