package mirror

import (
	"errors"
	"time"

	"kontiki/errs"
)

// State is what this process's writer does.
type State string

// The states.
const (
	StateIdle       State = "idle"        // this node is not the leader: it writes nothing
	StateConnecting State = "connecting"  // the database does not answer, or refuses; it is tried again
	StateCatchingUp State = "catching_up" // a whole copy is being written
	StateStreaming  State = "streaming"
	StateStopped    State = "stopped" // what is there must not be written to: LastError says why; it is looked at again now and then
)

// Status is how the mirror of this process is doing. Of a node that is not the leader only State says something.
type Status struct {
	State State  `json:"state"`
	Term  uint64 `json:"term,omitempty"` // of the leader that writes
	// Life changes when the mirror begins from nothing or is set back by force: within one life Applied never falls, unless
	// the database itself was set back to a backup.
	Life        string  `json:"life,omitempty"`
	Applied     uint64  `json:"applied_index"`
	HistoryFrom uint64  `json:"history_from"`    // what came and went before this log index may be missing
	LagEntries  uint64  `json:"lag_entries"`     // committed and not mirrored
	LagSeconds  float64 `json:"lag_seconds"`     // since when the oldest of them has been committed here
	Rows        uint64  `json:"rows"`            // written since this node leads
	PerSecond   float64 `json:"rows_per_second"` // over the last seconds
	// Transactions and Failures are counted since this node leads.
	Transactions uint64     `json:"transactions"`
	Failures     uint64     `json:"failures"`
	LastError    *LastError `json:"last_error,omitempty"`
	Verified     Verified   `json:"verified"`
}

// LastError is the newest failure. It stays when the writer goes on.
type LastError struct {
	Code    errs.Code `json:"code"`
	Message string    `json:"message"`
	Hint    string    `json:"hint,omitempty"`
	At      time.Time `json:"at"`
}

// Verified is what comparing the mirror with the state has found since this node leads.
type Verified struct {
	Passes uint64    `json:"passes"`      // over everything
	At     time.Time `json:"at,omitzero"` // the last of them was over
	Took   float64   `json:"took"`        // seconds, from its beginning to its end
	Rows   uint64    `json:"rows"`        // that it compared
	Verification
}

// Verification is what was found and, but for Altered, set right.
type Verification struct {
	Missing   uint64 `json:"missing"`   // rows that were not there
	Differing uint64 `json:"differing"` // rows that were not as the state has it
	Foreign   uint64 `json:"foreign"`   // rows that nothing in the state accounts for
	// Altered counts rows of history whose checksum does not fit: nobody knows what they were. Of the last pass.
	Altered uint64 `json:"altered"`
}

// Mended is how many rows were set right.
func (v Verification) Mended() uint64 { return v.Missing + v.Differing + v.Foreign }

// progress is what a Status is made of.
type progress struct {
	Status
	behind time.Time // since when something committed is not mirrored; zero when there is nothing
	rate   rate
	over   chan struct{} // closed when Run ends; nil while it does not run
}

// Status gives how the mirror is doing.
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
		if m.now.behind.IsZero() { // the writer is busy and has not noticed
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

// begin resets what is counted while this node leads.
func (m *Mirror) begin(term uint64) {
	m.update(func(p *progress) {
		*p = progress{Status: Status{State: StateConnecting, Term: term}, behind: time.Now(), over: make(chan struct{})}
	})
}

// end notes that this node no longer leads.
func (m *Mirror) end() {
	m.update(func(p *progress) {
		close(p.over)
		*p = progress{Status: Status{State: StateIdle}}
	})
}

// note keeps a failure for people; it reports whether it is another one than the last.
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

// final reports whether only a person can change what is wrong.
func final(err error) bool {
	for _, code := range []errs.Code{errs.SchemaMismatch, errs.ForeignMirror, errs.MirrorAhead} {
		if errors.Is(err, errs.New(code, "")) {
			return true
		}
	}
	return false
}

// written notes a transaction that has come through: taken is when the state that it wrote was looked at.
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

// noticed notes that something is committed that the mirror does not have.
func (m *Mirror) noticed() {
	m.update(func(p *progress) {
		if p.behind.IsZero() {
			p.behind = time.Now()
		}
	})
}

// rate counts rows over the last seconds.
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
