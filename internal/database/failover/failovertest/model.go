// Package failovertest models supervisors and PostgreSQL's WAL, for simulations of a replicated service.
//
// Nothing in the model runs by itself. The caller decides when each server takes a step, and passes in the time.
// It is not safe for concurrent use.
package failovertest

import (
	"fmt"
	"slices"
	"time"

	"kontiki/fsm"
	"kontiki/internal/database/failover"
)

// Database is the network of one service's servers, and the ledger of its commits.
type Database struct {
	// Dial returns the server that another reaches at an order's address, or nil.
	Dial func(from *Server, address string) *Server

	records      int
	acknowledged []Commit
}

// Commit is a record at a position of the WAL. Positions count records.
type Commit struct{ ID, LSN int }

type record struct {
	id       int
	timeline uint32
}

// Acknowledged returns the commits that clients were told about, in order.
func (d *Database) Acknowledged() []Commit { return d.acknowledged }

// AcceptLoss forgets the acknowledged commits that a server lacks.
func (d *Database) AcceptLoss(s *Server) {
	d.acknowledged = slices.DeleteFunc(d.acknowledged, func(c Commit) bool { return !s.Has(c) })
}

// Server is a supervisor with its PostgreSQL and its volumes.
type Server struct {
	db *Database

	// On disk.
	wal                        []record
	group, member              string
	epoch, promoted, following uint32
	changing                   failover.Role
	standbySignal, synchronous bool
	index                      uint64

	process
}

// process is the state that a crash loses.
type process struct {
	up     bool
	order  failover.Order
	report failover.Report

	running, primary   bool
	standbyNames       []string
	waiting            []Commit // for a standby
	barrier, confirmed int
	upstream           string // the address that the receiver uses
	replayed, received int
	failing            time.Time
}

// NewServer returns a running supervisor with empty volumes.
func (d *Database) NewServer() *Server { return &Server{db: d, up: true} }

// Up reports whether the supervisor is running.
func (s *Server) Up() bool { return s.up }

// Kill ends the container, and Start starts it.
func (s *Server) Kill()  { s.process = process{} }
func (s *Server) Start() { s.up = true }

// KillPostgres ends the server, but not its supervisor.
func (s *Server) KillPostgres() {
	s.process = process{up: s.up, order: s.order, report: s.report, failing: s.failing}
}

// LoseData ends the container and empties its data volume.
func (s *Server) LoseData() { s.Kill(); s.wal = nil }

// Has reports whether the server's data contains a commit.
func (s *Server) Has(c Commit) bool {
	return s.changing == "" && c.LSN <= len(s.wal) && s.wal[c.LSN-1].id == c.ID
}

// Position returns the end of the server's WAL.
func (s *Server) Position() fsm.WALPosition { return s.at(len(s.wal)) }

// Received returns what pg_last_wal_receive_lsn does, which is too low after a restart.
func (s *Server) Received() uint64 { return uint64(s.received) }

func (s *Server) at(lsn int) fsm.WALPosition {
	if lsn == 0 {
		return fsm.WALPosition{}
	}
	return fsm.WALPosition{Timeline: s.wal[lsn-1].timeline, LSN: uint64(lsn)}
}

// Order is supervisor.Client.Order. The server must be up.
func (s *Server) Order(o failover.Order) failover.Report {
	if o.Index >= s.order.Index && (o.Group != s.group || o.Member == s.member && o.Index >= s.index) {
		s.order = o
	}
	return s.report
}

// Report returns the supervisor's last report.
func (s *Server) Report() failover.Report { return s.report }

// Write begins a commit, if the server accepts clients. A local commit does not wait for a standby.
func (s *Server) Write(local bool) bool {
	if !s.primary || !s.report.Ready {
		return false
	}
	c := s.append(s.Position().Timeline)
	if local || s.standbyNames == nil {
		s.db.acknowledged = append(s.db.acknowledged, c)
	} else {
		s.waiting = append(s.waiting, c)
	}
	return true
}

func (s *Server) append(timeline uint32) Commit {
	s.db.records++
	s.wal = append(s.wal, record{s.db.records, timeline})
	return Commit{s.db.records, len(s.wal)}
}

// Receive lets a standby's receiver fetch and acknowledge up to n records. It does not depend on the supervisor.
func (s *Server) Receive(n int) {
	if s.upstream == "" {
		return
	}
	p := s.db.Dial(s, s.upstream)
	if p == nil || !p.primary || !s.prefixOf(p) {
		return
	}
	if more := p.wal[len(s.wal):min(len(s.wal)+n, len(p.wal))]; len(more) > 0 {
		s.wal = append(s.wal, more...)
		s.received = len(s.wal)
	}
	if !slices.Contains(p.standbyNames, s.member) {
		return
	}
	for p.confirmed = max(p.confirmed, len(s.wal)); len(p.waiting) > 0 && p.waiting[0].LSN <= p.confirmed; p.waiting = p.waiting[1:] {
		s.db.acknowledged = append(s.db.acknowledged, p.waiting[0])
	}
}

func (s *Server) prefixOf(p *Server) bool {
	n := len(s.wal)
	return n <= len(p.wal) && (n == 0 || s.wal[n-1] == p.wal[n-1])
}

// Step lets the supervisor do one thing towards its order, and the server replay up to n records.
func (s *Server) Step(now time.Time, n int) {
	if !s.up || s.order.Group == "" {
		return
	}
	if s.running {
		s.replayed = min(s.replayed+n, len(s.wal))
	}
	r := failover.Report{Role: failover.Stopped}
	s.step(s.order, now, &r)
	r.Group, r.Member, r.Epoch = s.group, s.member, s.epoch
	s.report = r
}

func (s *Server) step(o failover.Order, now time.Time, r *failover.Report) {
	switch {
	case s.running && (o.Group != s.group || o.State == fsm.MemberDiscarded || s.primary && o.Phase != fsm.GroupAdopting && (!o.Leads() || s.promoted != o.Epoch)):
		s.KillPostgres()
		return
	case o.Group != s.group:
		s.group, s.member, s.epoch, s.promoted, s.following, s.changing = o.Group, o.Member, o.Epoch, 0, 0, ""
		s.synchronous, s.index = o.Synchronous, o.Index
		return
	case o.Epoch > s.epoch || o.Synchronous != s.synchronous:
		s.epoch, s.synchronous, s.index, s.failing = o.Epoch, o.Synchronous, o.Index, time.Time{}
		return
	case o.State == fsm.MemberDiscarded:
		return
	case o.Phase == fsm.GroupAdopting && !s.primary:
		if len(s.wal) == 0 {
			s.append(1)
		}
		s.running, s.primary, s.standbySignal, s.promoted = true, true, false, s.Position().Timeline
		return
	case s.primary:
		s.lead(o, r)
		return
	}
	var p *Server
	if o.Phase != fsm.GroupFencing && !o.Leads() {
		p = s.probe(o, now, r)
	}
	promote := o.Leads() && o.Phase == fsm.GroupPromoting && s.promoted < o.Epoch
	resume := o.Leads() && !o.Synchronous && s.promoted == o.Epoch && !s.standbySignal
	r.Deposed = o.Leads() && !promote && !resume
	if !s.running {
		s.start(o, p, resume, r)
		return
	}
	r.Role = failover.Standby
	switch {
	case promote:
		s.promoted, s.primary, s.standbySignal, s.upstream = o.Epoch, true, false, ""
		s.append(o.Epoch)
	case o.Phase == fsm.GroupFencing || r.Deposed:
		s.fence(r)
	default:
		s.follow(o, p, r)
	}
}

// probe returns the epoch's primary, if it responds.
func (s *Server) probe(o failover.Order, now time.Time, r *failover.Report) *Server {
	if p := s.db.Dial(s, o.Address); p != nil && p.primary && p.Position().Timeline == o.Epoch {
		s.failing = time.Time{}
		return p
	}
	if s.failing.IsZero() {
		s.failing = now
	}
	r.Silence = now.Sub(s.failing)
	return nil
}

func (s *Server) start(o failover.Order, p *Server, resume bool, r *failover.Report) {
	switch {
	case s.changing == failover.Rewinding:
		r.Damaged, r.DataLost = "pg_rewind did not finish", true
	case s.changing == failover.Copying || len(s.wal) == 0 && o.State == fsm.MemberJoining && s.following == 0:
		if r.Role = failover.Copying; p != nil && s.changing != "" {
			s.wal, s.changing, s.following = slices.Clone(p.wal), "", o.Epoch
		} else if p != nil {
			s.changing = failover.Copying
		}
	case len(s.wal) == 0:
		r.Damaged, r.DataLost = "the volume is empty", true
	default:
		s.running, s.primary, s.standbySignal = true, resume, !resume
	}
}

func (s *Server) lead(o failover.Order, r *failover.Report) {
	if o.Phase == fsm.GroupSwitching {
		s.KillPostgres()
		r.Deposed = true
		return
	}
	if o.Synchronous && s.standbyNames == nil {
		s.standbyNames = slices.DeleteFunc(slices.Clone(o.Members), func(name string) bool { return name == s.member })
		s.barrier = s.append(s.Position().Timeline).LSN
	}
	if s.barrier != 0 && s.confirmed >= s.barrier {
		r.Barrier = uint64(s.barrier)
	}
	r.Role, r.SystemID, r.Position, r.Ready = failover.Primary, 1, s.Position(), r.Barrier != 0 || !o.Synchronous || s.report.Role == failover.Primary && s.report.Ready
}

func (s *Server) fence(r *failover.Report) bool {
	if s.upstream != "" || s.replayed < len(s.wal) {
		s.upstream = ""
		return false
	}
	r.Fenced, r.Position = true, s.Position()
	return true
}

func (s *Server) follow(o failover.Order, p *Server, r *failover.Report) {
	if s.following == o.Epoch && (p != nil || s.upstream != "") {
		if r.Position = s.at(s.replayed); p != nil {
			s.upstream, r.Ready, r.Lag = o.Address, s.upstream != "", uint64(len(p.wal)-s.replayed)
		}
		return
	}
	switch {
	case !s.fence(r) || p == nil:
	case s.prefixOf(p):
		s.following = o.Epoch
	case o.State == fsm.MemberEligible:
		r.Diverged = true
	case s.changing == "":
		s.changing = failover.Rewinding // a crash before the next step leaves it so
	default:
		s.KillPostgres()
		s.wal, s.changing, s.following = slices.Clone(p.wal), "", o.Epoch
	}
	if s.changing != "" {
		r.Fenced, r.Position = false, fsm.WALPosition{}
	}
}

func (s *Server) String() string {
	return fmt.Sprintf("%s: up %t, epoch %d, WAL to %s, %+v", s.member, s.up, s.epoch, s.Position(), s.report)
}
