package harness

import (
	"context"
	"fmt"
	"io"
	"net/http"
	"os"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/holdfast/holdfast/internal/testkit"
)

// HTTPGet fetches url and returns the status code and body.
func HTTPGet(ctx context.Context, url string) (status int, text string, err error) {
	ctx, cancel := context.WithTimeout(ctx, 5*time.Second)
	defer cancel()
	req, err := http.NewRequestWithContext(ctx, http.MethodGet, url, nil)
	if err != nil {
		return 0, "", err
	}
	resp, err := http.DefaultClient.Do(req)
	if err != nil {
		return 0, "", err
	}
	defer resp.Body.Close()
	body, err := io.ReadAll(resp.Body)
	return resp.StatusCode, string(body), err
}

// MustHTTPGet is like HTTPGet but fails the test on error.
func MustHTTPGet(t testing.TB, url string) (status int, text string) {
	t.Helper()
	status, text, err := HTTPGet(t.Context(), url)
	if err != nil {
		t.Fatal(err)
	}
	return status, text
}

// Metric scrapes n and returns the value of the named metric.
func Metric(t testing.TB, n *testkit.Node, name string) (float64, error) {
	t.Helper()
	status, text, err := HTTPGet(t.Context(), n.MetricsURL()+"/metrics")
	if err != nil || status != http.StatusOK {
		return 0, fmt.Errorf("GET /metrics: status %d, %w", status, err)
	}
	for line := range strings.Lines(text) {
		if value, ok := strings.CutPrefix(line, name+" "); ok {
			return strconv.ParseFloat(strings.TrimSpace(value), 64)
		}
	}
	return 0, fmt.Errorf("metric %s not found", name)
}

// PeakRSS returns the peak resident memory of a process in bytes. It works only on Linux.
func PeakRSS(t testing.TB, pid int) int64 {
	t.Helper()
	text, err := os.ReadFile(fmt.Sprintf("/proc/%d/status", pid))
	if err != nil {
		t.Fatal(err)
	}
	_, rest, _ := strings.Cut(string(text), "VmHWM:")
	number, _, _ := strings.Cut(strings.TrimSpace(rest), " ")
	kb, err := strconv.ParseInt(number, 10, 64)
	if err != nil {
		t.Fatal(err)
	}
	return kb << 10
}
