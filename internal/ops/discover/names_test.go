package discover

import (
	"strings"
	"testing"

	"github.com/holdfast/holdfast/internal/testkit"
)

const (
	hexID     = "0123456789abcdef"
	lower     = "abcdefghijklmnopqrstuvwxyz"
	base36    = lower + "0123456789"
	base62    = base36 + "ABCDEFGHIJKLMNOPQRSTUVWXYZ"
	base64URL = base62 + "-_"
)

func randomIDs(t *testing.T, alphabet string, length int) (ids []string) {
	t.Helper()
	random := testkit.Rand(t)
	for range 200 {
		id := make([]byte, length)
		for i := range id {
			id[i] = alphabet[random.IntN(len(alphabet))]
		}
		ids = append(ids, string(id))
	}
	return ids
}

// P7: the prefix ends before the session ID, whatever the ID and the owner are.
func TestPrefixEndsBeforeID(t *testing.T) {
	for _, c := range []struct {
		prefix, rest, alphabet string // rest contains ID
		length                 int
	}{
		{"sess:", "ID", base64URL, 32},
		{"PHPREDIS_SESSION:", "ID", base36, 26},
		{"laravel:", "ID", base62, 40},
		{"shop_database_shop_cache_:", "ID", base62, 40},
		{"shop_database_shop_cache_", "ID", base62, 40},
		{"sf_s", "ID", base36, 26},
		{":1:django.contrib.sessions.cache", "ID", base36, 32},
		{"rack:session:", "2::ID", hexID, 64},
		{"shop:_session_id:", "2::ID", hexID, 64},
		{"scs:session:", "ID", base64URL, 43},
		{"spring:session:sessions:", "ID", hexID + "-", 36},
		{"authelia-session", "ID", base64URL, 32},
		{"session_", "ID", "ABCDEFGHIJKLMNOPQRSTUVWXYZ234567", 52},
		{"_oauth2_proxy-", "ID", hexID, 32},
		{"{shop}:web:", "ID", base64URL, 32},
		{"web:", "ann:ID", base62, 32},
		{"user:", "ann:session:ID", base62, 32},
		{"web:", "17:ID", base62, 32},
		{"web:", "ID:data", lower, 12},
		{"", "ID:data", lower, 12},
		{"", "ID", hexID, 16},
		{"", "ID", base64URL, 32},
		{"", "a\x1b[2J:sess:ID", hexID, 16},
	} {
		for _, id := range randomIDs(t, c.alphabet, c.length) {
			key := c.prefix + strings.Replace(c.rest, "ID", id, 1)
			for _, owner := range []string{"1", "2", "ann"} {
				if got := prefixOf(key, owner); got != c.prefix && (owner == "ann" || !strings.Contains(key, "ann:")) {
					t.Fatalf("prefixOf(%q, %q) = %q, want %q", key, owner, got, c.prefix)
				}
			}
		}
	}
}

// P7: a member name that is a token is not printed.
func TestTokensAreNotWords(t *testing.T) {
	for alphabet, length := range map[string]int{hexID: 32, lower: 16, base36: 26, base62: 32, base64URL: 43, "0123456789": 6} {
		for _, id := range randomIDs(t, alphabet, length) {
			if isWords(id) {
				t.Errorf("%q counts as words", id)
			}
		}
	}
	for name := range strings.FieldsSeq("_sf2_attributes sessionAttr:SPRING_SECURITY_CONTEXT warden.user.user.key authenticatedUserID userID Values 0") {
		if !isWords(name) {
			t.Errorf("%q does not count as words", name)
		}
	}
}
