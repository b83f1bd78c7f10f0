package nodeapi

import "testing"

// Conflicting SHUTDOWN options are rejected, as in Redis.
func TestParseShutdown(t *testing.T) {
	for _, test := range []struct {
		args []string
		want ShutdownMode
		ok   bool
	}{
		{nil, ShutdownMode{}, true},
		{[]string{"save"}, ShutdownMode{Save: true}, true},
		{[]string{"NOSAVE", "NOW", "FORCE"}, ShutdownMode{NoSave: true, Now: true, Force: true}, true},
		{[]string{"ABORT"}, ShutdownMode{Abort: true}, true},
		{[]string{"ABORT", "FORCE"}, ShutdownMode{}, false},
		{[]string{"SAVE", "NOSAVE"}, ShutdownMode{}, false},
		{[]string{"WHAT"}, ShutdownMode{}, false},
	} {
		var args [][]byte
		for _, a := range test.args {
			args = append(args, []byte(a))
		}
		got, err := parseShutdown(args)
		if (err == nil) != test.ok || (test.ok && got != test.want) {
			t.Errorf("%q: %+v, %v", test.args, got, err)
		}
	}
}
