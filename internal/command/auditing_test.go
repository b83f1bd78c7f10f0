package command_test

import (
	"strings"
	"testing"

	"github.com/holdfast/holdfast/internal/command"
	"github.com/holdfast/holdfast/internal/redis/resp"
)

// A new administrative command is audited without further ado, and shows only its keywords.
func TestNewAdminCommandIsAudited(t *testing.T) {
	do := func(command.Conn, [][]byte) resp.Value { return resp.OK }
	s := command.LocalSpec("novel", -2, command.FlagAdmin, "1.0.0", do).WithDocs("secret [FORCE] [NOW]", "")
	if _, err := command.Join([]*command.Spec{s}); err != nil {
		t.Fatal(err)
	}

	r := command.Result{Spec: s, Args: [][]byte{[]byte("novel"), []byte("hunter2"), []byte("force")}, Reply: resp.OK}
	if got := r.Describe(); !r.Audited() || got != (command.Description{Detail: "FORCE"}) {
		t.Errorf("audited %t, described as %+v", r.Audited(), got)
	}
}

func TestRulesAreDescribedWithoutSecrets(t *testing.T) {
	for rules, want := range map[string]string{
		">a #b <c !d >e":                   "<(redacted) >(redacted)",
		"+@all nopass reset +GET":          "reset +get",
		"on off ON":                        "off on",
		"hunter2 +hunter2 +get|hunter2":    "(redacted) +(redacted) +(redacted)",
		"(~s:* %R~s:token +config|set) &*": "(~s:* %(redacted) +config|set) &*",
		"~s:0123456789abcdef0123456789*":   "~(redacted)",
		"( ) () (>a)":                      "( ) () ((redacted))",
	} {
		if got := command.DescribeRules(strings.Fields(rules)); got != want {
			t.Errorf("%s: got %s, want %s", rules, got, want)
		}
	}

	padded := strings.Fields(strings.Repeat("+get ", 10_000) + "nopass")
	if got := command.DescribeRules(padded); !strings.HasPrefix(got, "nopass +get") || !strings.HasSuffix(got, "+get ...") {
		t.Errorf("padded rules: got %s", got)
	}
}
