package mirror

import (
	"errors"
	"slices"
	"time"

	"kontiki/errs"
)

// State is the state of this process's mirror writer.
type State string

// States of the mirror writer.
const (
	StateIdle       State = "idle"        // this node is not the leader: it writes nothing
	StateConnecting State = "connecting"  // the database is unreachable or returns errors; retrying
	StateCatchingUp State = "catching_up" // a full copy is being written
	StateStreaming  State = "streaming"
	StateStopped    State = "stopped" // the database must not be written to, see LastError; rechecked periodically
)

// Status describes this process's mirror. On a follower, only State is set.
type Status struct {
	State State  `json:"state"`
	Term  uint64 `json:"term,omitempty"` // term of the leader that writes to the mirror
	// Life identifies the mirror's current contents. It changes when the mirror starts empty or is reset by a rebuild.
	// While Life stays the same, Applied never decreases, unless the database is restored from a backup.
	Life        string  `json:"life,omitempty"`
	Applied     uint64  `json:"applied_index"`
	HistoryFrom uint64  `json:"history_from"`    // objects created and deleted before this log index may be missing
	LagEntries  uint64  `json:"lag_entries"`     // log entries that are committed but not yet mirrored
	LagSeconds  float64 `json:"lag_seconds"`     // age of the oldest unmirrored entry
	Rows        uint64  `json:"rows"`            // rows written since this node became leader
	PerSecond   float64 `json:"rows_per_second"` // average write rate over the last few seconds
	// Transactions and Failures are counted since this node became leader.
	Transactions uint64     `json:"transactions"`
	Failures     uint64     `json:"failures"`
	LastError    *LastError `json:"last_error,omitempty"`
	Verified     Verified   `json:"verified"`
}

// LastError is the most recent failure. It is kept after the writer recovers.
type LastError struct {
	Code    errs.Code `json:"code"`
	Message string    `json:"message"`
	Hint    string    `json:"hint,omitempty"`
	At      time.Time `json:"at"`
}

// Verified holds the verification results since this node became leader.
type Verified struct {
	Passes uint64    `json:"passes"`      // completed passes
	At     time.Time `json:"at,omitzero"` // end of the last pass
	Took   float64   `json:"took"`        // duration of the last pass in seconds
	Rows   uint64    `json:"rows"`        // rows compared in the last pass
	Verification
}

// Verification counts the problems found. All except Altered were repaired.
type Verification struct {
	Missing   uint64 `json:"missing"`   // rows that were missing
	Differing uint64 `json:"differing"` // rows that differed from the state
	Foreign   uint64 `json:"foreign"`   // rows that match no object in the state and that the mirror did not write
	// Altered counts history rows with a wrong checksum in the last pass. They cannot be repaired.
	Altered uint64 `json:"altered"`
}

// Repaired returns the number of repaired rows.
func (v Verification) Repaired() uint64 { return v.Missing + v.Differing + v.Foreign }

// progress is the data behind a Status.
type progress struct {
	Status
	behind time.Time // when the mirror fell behind; zero if it is up to date
	rate   rate
	over   chan struct{} // closed when Run ends; nil while Run is not running
}

// Status returns the mirror's current status.
func (m *Mirror) Status() Status {
	index := m.cfg.Source.State().Index
	m.mu.Lock()
	defer m.mu.Unlock()
	s := m.now.Status
	if s.State == StateIdle {
		return s
	}
	if e := s.LastError; e != nil {
		c := *e
		s.LastError = &c
	}
	if index > s.Applied {
		s.LagEntries = index - s.Applied
		if m.now.behind.IsZero() { // the writer is busy and has not recorded the lag yet
			m.now.behind = time.Now()
		}
		s.LagSeconds = time.Since(m.now.behind).Seconds()
	}
	s.PerSecond = m.now.rate.at(time.Now())
	return s
}

func (m *Mirror) update(change func(*progress)) {
	m.mu.Lock()
	defer m.mu.Unlock()
	change(&m.now)
}

// begin resets the counters when this node becomes leader.
func (m *Mirror) begin(term uint64) {
	m.update(func(p *progress) {
		*p = progress{State: StateConnecting, Term: term, behind: time.Now(), over: make(chan struct{})}
	})
}

// end records that this node is no longer the leader.
func (m *Mirror) end() {
	m.update(func(p *progress) {
		close(p.over)
		*p = progress{State: StateIdle}
	})
}

// note records a failure in the status and reports whether it is new.
func (m *Mirror) note(err error) (news bool) {
	e := errs.From(err)
	index := m.cfg.Source.State().Index
	m.update(func(p *progress) {
		if index > p.Applied && p.behind.IsZero() {
			p.behind = time.Now()
		}
		news = p.LastError == nil || p.LastError.Code != e.Code || p.State == StateStreaming
		p.LastError = &LastError{Code: e.Code, Message: e.Message, Hint: e.Hint, At: time.Now().UTC()}
		p.Failures++
		if p.State = StateConnecting; final(err) {
			p.State = StateStopped
		}
	})
	return news
}

// final reports whether err requires an operator to fix it.
func final(err error) bool {
	codes := []errs.Code{errs.SchemaMismatch, errs.ForeignMirror, errs.MirrorAhead}
	return slices.ContainsFunc(codes, func(c errs.Code) bool { return errors.Is(err, errs.New(c, "")) })
}

// written records a committed transaction. taken is when its state was read.
func (m *Mirror) written(applied uint64, rows int, taken time.Time) {
	index := m.cfg.Source.State().Index
	m.update(func(p *progress) {
		p.Applied = applied
		p.Rows += uint64(rows)
		p.Transactions++
		p.rate.add(time.Now(), rows)
		if p.behind = taken; index == applied {
			p.behind = time.Time{}
		}
	})
}

// markBehind records that the mirror has fallen behind.
func (m *Mirror) markBehind() {
	m.update(func(p *progress) {
		if p.behind.IsZero() {
			p.behind = time.Now()
		}
	})
}

// rate measures the rows written per second over the last rateSeconds seconds.
type rate struct {
	second [rateSeconds]int64
	rows   [rateSeconds]uint64
}

const rateSeconds = 10

func (r *rate) add(now time.Time, rows int) {
	s := now.Unix()
	i := s % rateSeconds
	if r.second[i] != s {
		r.second[i], r.rows[i] = s, 0
	}
	r.rows[i] += uint64(rows)
}

func (r *rate) at(now time.Time) float64 {
	total := uint64(0)
	for i, s := range r.second {
		if now.Unix()-s < rateSeconds {
			total += r.rows[i]
		}
	}
	return float64(total) / rateSeconds
}
