package verify

import "testing"

func TestDigestCheckerRejectsDifferentNodes(t *testing.T) {
	for want, other := range map[string]nodeDigest{
		"":                {"n2", "7", "ab", "none"},
		"digests differ":  {"n2", "7", "cd", "agree"},
		"same log index":  {"n2", "6", "ab", "agree"},
		"last checkpoint": {"n2", "7", "ab", "differ"},
	} {
		wantAnomaly(t, other.String(), checkDigests([]nodeDigest{{"n1", "7", "ab", "agree"}, other}), want)
	}
}
