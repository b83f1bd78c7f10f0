package main

import (
	"crypto/tls"
	"crypto/x509"
	"errors"
	"io"
	"strings"
	"syscall"

	"github.com/holdfast/holdfast/internal/redis/resp"
)

// hinted is an error of a connection, with what the operator can do about it.
type hinted struct {
	error
	hint string
}

func (h hinted) Error() string { return strings.TrimSuffix(h.error.Error(), ".") + ". " + h.hint }

func (h hinted) Unwrap() error { return h.error }

// alertExpired is the TLS alert of a server that refuses a certificate because it has ended.
const alertExpired = 45

// hint adds what to do about an error, if that is known. secure says that the connection uses TLS.
func hint(err error, secure bool) error {
	refused, _ := errors.AsType[resp.Error](err)
	invalid, _ := errors.AsType[x509.CertificateInvalidError](err)
	switch {
	case strings.HasPrefix(string(refused), "NOAUTH "), strings.HasPrefix(string(refused), "WRONGPASS "):
		return hinted{err, "Set the environment variable REDISCLI_AUTH to the password, and name its user with --user."}
	case invalid.Cert != nil && invalid.Reason == x509.Expired:
		return hinted{err, "Renew the certificate: \"holdfast runbook a-certificate-ends\" says how. Until then this works with --insecure."}
	case secure && strings.HasSuffix(err.Error(), tls.AlertError(alertExpired).Error()):
		return hinted{err, "The certificate in --cert has ended: \"holdfast runbook a-certificate-ends\" says how to renew it. Until then a browser shows the same on the metrics-port of each node, 9121."}
	case !secure && (errors.Is(err, io.EOF) || errors.Is(err, syscall.ECONNRESET)):
		return hinted{err, "If this port uses TLS, add --tls, --cacert, --cert and --key."}
	}
	return err
}
