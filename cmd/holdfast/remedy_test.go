package main

import (
	"errors"
	"strings"
	"testing"
)

// A client whose own certificate has ended can ask no node. The hint says where the status is all the same.
func TestHintForAnEndedClientCertificate(t *testing.T) {
	refused := errors.New("remote error: tls: expired certificate")
	if got := hint(refused, true).Error(); !strings.Contains(got, "a-certificate-ends") || !strings.Contains(got, "metrics-port") {
		t.Error(got)
	}
	if got := hint(refused, false); !errors.Is(got, refused) || got.Error() != refused.Error() {
		t.Errorf("without TLS: %v", got)
	}
}
