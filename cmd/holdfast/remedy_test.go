package main

import (
	"errors"
	"strings"
	"testing"
)

// An expired client certificate locks the operator out of every node, so the error points to the
// status page.
func TestRemedyForExpiredClientCertificate(t *testing.T) {
	replyErr := errors.New("remote error: tls: expired certificate")
	if got := withRemedy(replyErr, true).Error(); !strings.Contains(got, "certificate-expired") || !strings.Contains(got, "metrics-port") {
		t.Error(got)
	}
	if got := withRemedy(replyErr, false); !errors.Is(got, replyErr) || got.Error() != replyErr.Error() {
		t.Errorf("without TLS: %v", got)
	}
}
