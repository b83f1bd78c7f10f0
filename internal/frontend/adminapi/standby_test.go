package adminapi_test

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"testing"

	"github.com/holdfast/holdfast/internal/frontend/adminapi"
	"github.com/holdfast/holdfast/internal/redis/resp"
)

// fakeStandby echoes its arguments in errors.
type fakeStandby struct{}

func (fakeStandby) Follow(_ context.Context, from []string, discard bool) error {
	return fmt.Errorf("follow %v %v", from, discard)
}

func (fakeStandby) Status() []adminapi.Pair {
	return []adminapi.Pair{{Name: "phase", Value: "none"}}
}

func (fakeStandby) Promote(_ context.Context, opts adminapi.PromoteOptions) error {
	return fmt.Errorf("promote %d %v", opts.Since, opts.Early)
}

func (fakeStandby) Stop(context.Context) (string, error) { return "with a warning", nil }

func (fakeStandby) Fence(_ context.Context, o adminapi.FenceRequest) error {
	if o.After == nil {
		return errors.New("any")
	}
	return fmt.Errorf("fence %v %s%s %d %v %d", o.Addrs, o.Cluster, o.Mark, *o.After, o.Forked, o.Since)
}

// P7: STANDBY accepts exactly the documented syntax.
func TestStandbyArgumentParsing(t *testing.T) {
	p := newConn(t, adminapi.Config{Standby: fakeStandby{}})
	for line, want := range map[string]string{
		"STANDBY START a:1,[::1]:2":                        "!ERR follow [a:1 [::1]:2] false",
		"STANDBY START a:1 discard":                        "!ERR follow [a:1] true",
		"STANDBY START a:1 other":                          "!" + resp.ErrSyntax.Error(),
		"STANDBY START a:1,b":                              "!" + resp.ErrAddresses.Error(),
		"STANDBY START a<b:1":                              "!" + resp.ErrAddresses.Error(),
		"STANDBY START a:70000":                            "!" + resp.ErrAddresses.Error(),
		"STANDBY STATUS":                                   "[phase none]",
		"STANDBY PROMOTE":                                  "!ERR promote 0 false",
		"STANDBY PROMOTE EARLY":                            "!ERR promote 0 true",
		"STANDBY PROMOTE SINCE 2026-12-24T02:00:00.250Z":   "!ERR promote 1798077600250 false",
		"STANDBY PROMOTE SINCE 2026-12-24T02:00:00Z EARLY": "!ERR promote 1798077600000 true",
		"STANDBY PROMOTE EARLY SINCE":                      "!" + resp.ErrSyntax.Error(),
		"STANDBY PROMOTE SINCE yesterday":                  "!" + resp.ErrSyntax.Error(),
		"STANDBY PROMOTE SINCE":                            "!" + resp.ErrSyntax.Error(),
		"STANDBY STOP":                                     "OK, but with a warning",
		"STANDBY FENCE a:1":                                "!ERR any",
		"STANDBY FENCE a:1,b:2 CLUSTER id AFTER 7 FORKED":  "!ERR fence [a:1 b:2] id 7 true 0",
		"STANDBY FENCE a:1 CLUSTER a<b":                    "!" + resp.ErrSyntax.Error(),
		"STANDBY FENCE a:1 AFTER 7 FORKED SINCE 2026-12-24T02:00:00.250Z": "!ERR fence [a:1]  7 true 1798077600250",
		"STANDBY FENCE a:1 SINCE 2026-12-24T02:00:00.250Z":                "!" + resp.ErrSyntax.Error(),
		"STANDBY FENCE a:1 AFTER 7 MARK m-1":                              "!ERR fence [a:1] m-1 7 false 0",
		"STANDBY FENCE a:1 MARK m-1 FORKED":                               "!" + resp.ErrSyntax.Error(),
		"STANDBY FENCE a:1 AFTER x":                                       "!" + resp.ErrNotInteger.Error(),
		"STANDBY UNFENCE AFTER 7":                                         "!ERR fence []  7 false 0",
		"STANDBY UNFENCE FORKED":                                          "!" + resp.ErrSyntax.Error(),
		"STANDBY UNFENCE MOVES 3":                                         "!" + resp.ErrSyntax.Error(),
		"STANDBY FENCE a:1 MOVES x":                                       "!" + resp.ErrNotInteger.Error(),
		"STANDBY UNFENCE CLUSTER id":                                      "!" + resp.ErrSyntax.Error(),
	} {
		p.want(line, want)
	}

	// A full list of maximum-length host names is accepted.
	longest := strings.Repeat("h", 253) + ":65535"
	list := strings.Repeat(longest+",", adminapi.MaxNodes-1) + longest
	p.want("STANDBY FENCE "+list+" AFTER 7", "!ERR fence ["+strings.ReplaceAll(list, ",", " ")+"]  7 false 0")
	p.want("STANDBY FENCE "+list+","+longest, "!"+resp.ErrAddresses.Error())
}
