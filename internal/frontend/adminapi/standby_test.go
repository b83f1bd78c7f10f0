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

// fakePeer echoes its arguments in errors. Methods without arguments are not implemented.
type fakePeer struct {
	adminapi.Importer
	adminapi.Standby
	adminapi.Peer
}

func echo(o adminapi.Options, args ...any) error {
	for field := range strings.FieldsSeq(strings.Trim(fmt.Sprintf("%+v", o), "{}")) {
		if !strings.HasSuffix(field, ":false") && !strings.HasSuffix(field, ":0") {
			args = append(args, strings.TrimSuffix(field, ":true"))
		}
	}
	return errors.New(strings.TrimSpace(fmt.Sprintln(args...)))
}

func (fakePeer) Start(_ context.Context, from adminapi.ImportSource, o adminapi.Options) (string, error) {
	return "", echo(o, from)
}

func (fakePeer) Cutover(_ context.Context, o adminapi.Options) (string, error) {
	return "", echo(o, "cutover")
}

func (fakePeer) Rollback(_ context.Context, to string) (string, error) { return "to " + to, nil }

func (fakePeer) Follow(_ context.Context, from []string, o adminapi.Options) (string, error) {
	return "", echo(o, from)
}

func (fakePeer) Promote(_ context.Context, o adminapi.Options) (string, error) {
	return "", echo(o, "promote")
}

func (fakePeer) Unfence(_ context.Context, o adminapi.Options) error { return echo(o, "unfence") }

// P7: IMPORT and STANDBY accept exactly the documented syntax.
func TestImportAndStandbyArgumentParsing(t *testing.T) {
	p := newConn(t, adminapi.Config{Importer: fakePeer{}, Standby: fakePeer{}, Peer: fakePeer{}})
	syntax, addresses := "!"+resp.ErrSyntax.Error(), "!"+resp.ErrAddresses.Error()
	const address = "!ERR The address of the Redis server must be HOST:PORT"
	for line, want := range map[string]string{
		"IMPORT START a:1 byscan DISCARD":                   "!ERR {a:1  false} Scan Discard",
		"IMPORT START SENTINEL a:1 shop ACCEPTLIMITS":       "!ERR {a:1 shop false} AcceptLimits",
		"IMPORT START CLUSTER a:1":                          "!ERR {a:1  true}",
		"IMPORT START a:1 STOPPED":                          syntax,
		"IMPORT START SENTINEL a:1":                         syntax,
		"IMPORT START a":                                    address,
		"IMPORT CUTOVER STOPPED ACCEPTLOSS IGNOREPREFLIGHT": "!ERR cutover Stopped IgnorePreflight AcceptLoss",
		"IMPORT CUTOVER DISCARD":                            syntax,
		"IMPORT ROLLBACK a:1":                               "OK, but to a:1",
		"IMPORT ROLLBACK a":                                 address,
		"IMPORT ROLLBACK a:1 b:1":                           syntax,
		"STANDBY START a:1,[::1]:2":                         "!ERR [a:1 [::1]:2]",
		"STANDBY START a:1 discard":                         "!ERR [a:1] Discard",
		"STANDBY START a:1 other":                           syntax,
		"STANDBY START a:1,b":                               addresses,
		"STANDBY START a<b:1":                               addresses,
		"STANDBY START a:70000":                             addresses,
		"STANDBY PROMOTE":                                   "!ERR promote",
		"STANDBY PROMOTE IGNOREPREFLIGHT":                   "!ERR promote IgnorePreflight",
		"STANDBY PROMOTE SINCE 2026-12-24T02:00:00.250Z":    "!ERR promote AcceptLoss Since:1798077600250",
		"STANDBY PROMOTE SINCE yesterday":                   syntax,
		"STANDBY PROMOTE SINCE":                             syntax,
		"STANDBY UNFENCE ACCEPTLOSS":                        "!ERR unfence AcceptLoss",
		"STANDBY UNFENCE DISCARD":                           syntax,
	} {
		p.want(line, want)
	}

	// A full list of maximum-length host names is accepted.
	longest := strings.Repeat("h", 253) + ":65535"
	list := strings.Repeat(longest+",", adminapi.MaxNodes-1) + longest
	p.want("STANDBY START "+list, "!ERR ["+strings.ReplaceAll(list, ",", " ")+"]")
	p.want("STANDBY START "+list+","+longest, addresses)
}
