package proxy

import (
	"errors"
	"fmt"
	"net/http"
	"path"
	"slices"
	"sync"
	"time"

	"kontiki/fsm"
)

// HealthCheckAgent is the User-Agent of Kontiki's HTTP health checks.
const HealthCheckAgent = "kontiki-health-check"

const (
	// A replica's requests keep failing once minFailures of them have failed over minFailing, none has succeeded, and
	// the failures have outnumbered the client errors throughout.
	minFailures = 5
	minFailing  = 30 * time.Second
	// maxLead is how many client errors in a row end a series of any length.
	maxLead = 20
	// failureMemory is how long after the last failure a series ends, if no request arrives that could end it.
	failureMemory = 2 * time.Minute
	// abandonedAfter is how long a client must have waited for its disconnection to count as a failure.
	abandonedAfter = 5 * time.Second
)

// Failures detects the replicas on this node whose requests keep failing, whatever their health checks say. It is safe
// for concurrent use.
type Failures struct {
	state    func() *fsm.State
	changed  func(project, what string)
	replicas sync.Map // *outcomes by deployment ID
}

// NewFailures returns a Failures that calls changed when a request starts or ends an outage.
func NewFailures(state func() *fsm.State, changed func(project, what string)) *Failures {
	return &Failures{state: state, changed: changed}
}

// outcomes is the recent history of one replica's requests.
type outcomes struct {
	mu      sync.Mutex
	working string // the last path that succeeded
	series
}

// series is a run of failures without a success.
type series struct {
	live        string // ID of the project's live deployment during the series
	count       int
	lead        int // failures minus client errors, at most maxLead
	first, last time.Time
	path        string // of the first failure
	general     bool   // the failures are not limited to one broken URL of a working application
	cause       string // of the last failure
}

func (s series) failing() bool {
	return s.general && s.count >= minFailures && s.last.Sub(s.first) >= minFailing
}

// observeResponse records a response of a replica. Unsupported requests and missing files prove nothing either way. A client error
// is no success, because a broken application can still reject requests, but some applications receive nothing else.
func (f *Failures) observeResponse(d *fsm.Deployment, r *http.Request, status int, now time.Time) {
	switch {
	case status < http.StatusBadRequest:
		f.record(d, r, func(o *outcomes) { o.working, o.series = r.URL.Path, series{} })
	case status == http.StatusNotFound && path.Ext(r.URL.Path) != "": // browsers ask for /favicon.ico after every error page
	case status < http.StatusInternalServerError:
		f.record(d, r, func(o *outcomes) {
			if o.lead--; o.lead <= 0 {
				o.series = series{}
			}
		})
	case status != http.StatusNotImplemented && status != http.StatusHTTPVersionNotSupported:
		f.recordFailure(d, r, fmt.Sprint("the application responds with status ", status), now)
	}
}

// observeError records a request that got no response, unless the client may be at fault.
func (f *Failures) observeError(d *fsm.Deployment, r *http.Request, err error, began, now time.Time) {
	if errors.Is(err, errResponseTimeout) || r.ContentLength == 0 && (r.Context().Err() == nil || now.Sub(began) >= abandonedAfter) {
		f.recordFailure(d, r, "the application does not respond", now)
	}
}

// recordFailure counts a failure with the given cause.
func (f *Failures) recordFailure(d *fsm.Deployment, r *http.Request, cause string, now time.Time) {
	f.record(d, r, func(o *outcomes) {
		live, path := f.expire(o, d.Project, now), r.URL.Path
		if live == "" {
			return
		}
		if o.count++; o.count == 1 {
			o.live, o.first, o.path = live, now, path
		}
		o.last, o.cause, o.lead = now, cause, min(o.lead+1, maxLead)
		o.general = o.general || path != o.path || path == "/" || path == o.working || o.working == ""
	})
}

// record updates a replica's history with a request, and reports the start or end of an outage.
func (f *Failures) record(d *fsm.Deployment, r *http.Request, update func(*outcomes)) {
	if r.UserAgent() == HealthCheckAgent {
		return
	}
	o := f.of(d.ID)
	o.mu.Lock()
	was := o.failing()
	update(o)
	is := o.failing()
	o.mu.Unlock()
	switch {
	case is && !was:
		f.changed(d.Project, "requests are failing")
	case was && !is:
		f.changed(d.Project, "requests are no longer failing")
	}
}

// of returns the history of a replica. Adding one drops those of replicas that no longer run.
func (f *Failures) of(deployment string) *outcomes {
	o, known := f.replicas.Load(deployment)
	if !known {
		s := f.state()
		f.replicas.Range(func(id, _ any) bool {
			if d := s.Deployment(id.(string)); d == nil || !d.Live() {
				f.replicas.Delete(id)
			}
			return true
		})
		o, _ = f.replicas.LoadOrStore(deployment, &outcomes{})
	}
	return o.(*outcomes)
}

// expire ends a series that is outdated, or that is explained by a service that is down: that service's health reports
// the outage, and its recovery must not depend on another request. It returns the ID of the project's live deployment,
// or "" while failures do not count.
func (f *Failures) expire(o *outcomes, project string, now time.Time) (live string) {
	s := f.state()
	down := func(w *fsm.Deployment) bool {
		return !w.Stopped && !slices.ContainsFunc(w.Instances, func(i fsm.Instance) bool { return i.Status.Serving() })
	}
	if p := s.Project(project); p != nil && !slices.ContainsFunc(s.ActiveWorkloads(p), down) {
		live = p.Active
	}
	if o.live != live || now.Sub(o.last) > failureMemory {
		o.series = series{}
	}
	return live
}

// Cause returns why the requests of a deployment's replica keep failing, or "" if they do not.
func (f *Failures) Cause(project, deployment string, now time.Time) string {
	known, _ := f.replicas.Load(deployment)
	o, ok := known.(*outcomes)
	if !ok {
		return ""
	}
	o.mu.Lock()
	defer o.mu.Unlock()
	if f.expire(o, project, now); !o.failing() {
		return ""
	}
	return o.cause
}
