package soak

import (
	"context"
	"fmt"
	"io"
	"math/rand/v2"
	"net/http"
	"strconv"
	"strings"
	"sync/atomic"
	"time"

	"kontiki/fsm"
	"kontiki/internal/base/backoff"
	"kontiki/systemtest/harness"
)

var visitorClient = &http.Client{Transport: &http.Transport{DisableKeepAlives: true}}

// request sends a request to an application through a node's ingress, and returns the response's body and instance.
func request(ctx context.Context, m *machine, method, application, path string, timeout time.Duration) (body, instance string, err error) {
	ctx, cancel := context.WithTimeout(ctx, timeout)
	defer cancel()
	req, err := http.NewRequestWithContext(ctx, method, "http://"+m.IngressAddr+path, nil)
	if err != nil {
		return "", "", err
	}
	req.Host = harness.Host(application)
	res, err := visitorClient.Do(req)
	if err != nil {
		return "", "", err
	}
	defer res.Body.Close()
	text, err := io.ReadAll(res.Body)
	if instance = res.Header.Get("Instance"); err == nil && (res.StatusCode != http.StatusOK || instance == "") {
		err = fmt.Errorf("%s %s of %s through %s: %s: %.200s", method, path, application, m.Name, res.Status, text)
	}
	return string(text), instance, err
}

// read lists the records of a store.
func read(ctx context.Context, m *machine, s *store) (present records, instance string, err error) {
	body, instance, err := request(ctx, m, http.MethodGet, s.application, "/"+s.name, 30*time.Second)
	if err != nil {
		return nil, "", err
	}
	present = records{}
	for word := range strings.FieldsSeq(body) {
		id, err := strconv.Atoi(word)
		if err != nil {
			return nil, "", err
		}
		present[id] = true
	}
	return present, instance, nil
}

// visitor writes to one store for the whole run, through every node.
type visitor struct {
	store  *store
	active atomic.Bool // false while the store is not mounted
	lastID atomic.Int64
	// succeeded and failed are the instants of the last such requests through a node without a fault.
	succeeded, failed atomic.Int64
	lastError         atomic.Pointer[error]
}

// visit sends the requests through one node, so that a node that does not respond delays no others.
func (v *visitor) visit(ctx context.Context, m *machine) {
	for backoff.For(ctx, 500*time.Millisecond+rand.N(500*time.Millisecond)) == nil {
		if !v.active.Load() {
			continue
		}
		w, faulty := write{id: int(v.lastID.Add(1)), sent: now(), through: m.Name}, m.faulty.Load()
		_, instance, err := request(ctx, m, http.MethodPost, v.store.application, fmt.Sprintf("/%s/%d", v.store.name, w.id), 10*time.Second)
		last := &v.failed
		if err == nil {
			w.acked, w.instance, last = now(), instance, &v.succeeded
			v.store.acknowledge(w)
		} else {
			v.lastError.Store(&err)
		}
		if !faulty && !m.faulty.Load() {
			last.Store(int64(now()))
		}
	}
}

// statusLag is how long the status may contradict the requests. Failing requests take 30 seconds to count.
const statusLag = instant(75_000)

// watchStatus reports a status that has contradicted the visitors' requests for statusLag, also during a fault. It notes
// every failover too, because a project keeps only its last one.
func (r *run) watchStatus(ctx context.Context, a *application) {
	var health fsm.HealthStatus
	var since instant
	for backoff.For(ctx, time.Second) == nil {
		p, err := r.client().Project(ctx, a.name)
		r.noteFailover(a, p.Failover)
		if err != nil || p.Health.Status != health {
			health, since = p.Health.Status, now()
		}
		start := int64(now() - statusLag)
		if int64(since) > start {
			continue
		}
		var working, total int
		var broken []error
		for _, v := range r.visitors {
			if v.store.application == a.name && v.store.name != archive {
				total++
				if succeeded, failed := v.succeeded.Load() > start, v.failed.Load() > start; succeeded && !failed {
					working++
				} else if failed && !succeeded {
					broken = append(broken, *v.lastError.Load())
				}
			}
		}
		down := health == fsm.HealthUnhealthy || health == fsm.HealthStopped
		if health == fsm.HealthHealthy && len(broken) > 0 || health == fsm.HealthDegraded && len(broken) == total || down && working == total {
			r.violation("%s has been %s (%q) since %s, but of its %d stores, %d failed no request and %d failed all: %v", a.name, health, p.Health.Reason, since, total, working, len(broken), broken)
			return
		}
	}
}
