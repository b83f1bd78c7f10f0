package node

import (
	"errors"
	"net"

	"github.com/holdfast/holdfast/internal/command"
	"github.com/holdfast/holdfast/internal/ha/mastership"
	"github.com/holdfast/holdfast/internal/redis/resp"
	"github.com/holdfast/holdfast/internal/security/audit"
)

// auditEdits records the edits of the config files that op contains, under the names of the
// equivalent commands. err is the result of executing op.
func (b *base) auditEdits(op *command.Configure, err error) {
	outcome := audit.OK
	switch {
	case errors.Is(err, mastership.ErrNotMaster): // the next master will record the edits
		return
	case resp.Code(err) == resp.Code(resp.ErrInDoubt):
		outcome = audit.InDoubt
	case err != nil:
		outcome = audit.Failed
	}

	for action, d := range op.Describe() {
		b.audit.Record(audit.Event{
			Action: action, Object: d.Object, Detail: d.Detail,
			Outcome: outcome, Via: audit.ViaConfigFile, Code: resp.Code(err),
		})
	}
}

// auditCertificates returns a function that records a client certificate that a port has rejected.
func (b *base) auditCertificates(via string) func(client net.Addr) {
	return func(client net.Addr) {
		b.audit.Record(audit.Event{
			Client: client.String(), Action: audit.ActionCertificate, Outcome: audit.Denied, Via: via,
			Detail: "invalid certificate", Anonymous: true,
		})
	}
}
