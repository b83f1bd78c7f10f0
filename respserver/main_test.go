package respserver_test

import (
	"testing"

	"github.com/holdfast/holdfast/internal/testkit/leak"
)

func TestMain(m *testing.M) { leak.Main(m) }
