// Package security_test checks authentication, ACLs, TLS between nodes, encryption at rest and
// resistance to malicious clients.
package security_test

import (
	"os"
	"testing"

	"github.com/holdfast/holdfast/internal/testkit"
)

func TestMain(m *testing.M) { os.Exit(testkit.Main(m)) }
