package respserver

import (
	"context"

	"github.com/holdfast/holdfast/store"
)

// localState is the state of this node, as the commands of one client read it. It belongs to the
// connection's goroutine.
type localState struct {
	srv  *Server
	life *lifecycle
	role Role // of this node, as of the beginning of the pipeline
}

// confirms reports whether reads must show everything that the master has answered before. A
// replica, and a node in read-mode local, answers from what it has.
func (l *localState) confirms() bool { return l.role.serves() && !l.srv.cfg.LocalReads }

// fresh reports whether the state of this node is as new as the next reads need it.
func (l *localState) fresh() bool { return !l.confirms() || l.wait(l.srv.cfg.Fresh.Confirm) }

// expireRounds is how often reads are run again because they met due keys.
const expireRounds = 16

// view runs fn, which reads, and reports whether its results may be shown. The removal of due keys
// that fn has met must be committed before: a later master could still show them. fn then runs
// again.
func (l *localState) view(db int, fn func(r *store.Reader)) bool {
	victims := l.srv.cfg.Data.View(db, fn)
	for round := 0; len(victims) > 0 && l.confirms(); round++ {
		expire := func(ctx context.Context) error { return l.srv.cfg.Data.Expire(ctx, victims) }
		if round == expireRounds || !l.wait(expire) {
			return false
		}
		victims = l.srv.cfg.Data.View(db, fn)
	}
	return true
}

// wait reports whether ask succeeds, which waits for the log or another node. If that takes too
// long the housekeeping ends the wait, and the connection ends.
func (l *localState) wait(ask func(ctx context.Context) error) bool {
	l.life.waits.Store(l.srv.waitTick.Load())
	err := ask(l.life.ctx)
	l.life.waits.Store(0)
	if err != nil && l.life.ctx.Err() != nil {
		l.life.ending = true
	}
	return err == nil
}

// noMemory is why this master takes no data, nil if it does.
func (l *localState) noMemory() error { return l.role.noMemory(l.srv.cfg.NoMemory) }

// confirmedRole is the present role, as the client sees it. This node calls itself master only if
// that was confirmed after the client asked. Otherwise it is a replica that has lost its master.
func (l *localState) confirmedRole() Role {
	if l.srv.cfg.Roles == nil {
		return Role{}
	}
	r := l.srv.cfg.Roles.Role()
	if r.Master && !l.wait(l.srv.cfg.Confirm.Confirm) {
		return Role{Loading: r.Loading}
	}
	if r.NamedUntil != 0 && l.srv.cfg.Clock.Boot() >= r.NamedUntil {
		r.MasterHost, r.MasterPort, r.MasterTLSPort, r.MasterCluster, r.LinkUp = "", 0, 0, Place{}, false
	}
	return r
}
