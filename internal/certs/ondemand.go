package certs

import (
	"context"
	"maps"
	"net/url"
	"strings"
	"sync"
	"time"

	"kontiki/errs"
	"kontiki/fsm"
)

const (
	maxHostChecks       = 20              // hosts checked concurrently
	hostCheckTimeout    = 5 * time.Second // timeout for the whole check of a host
	projectTimeout      = 3 * time.Second // timeout for the projects' responses
	maxConcurrentChecks = 20              // projects queried concurrently per host
	deniedTTL           = time.Minute     // how long a rejected host is cached
	errorTTL            = 2 * time.Second // how long an inconclusive result is cached
	maxCachedHosts      = 10_000          // maximum number of cached hosts
)

// CheckOnDemand is the on-demand TLS check: it asks the projects with a domain_check whether host is a customer domain.
// For a host under a wildcard domain, it asks only that domain's project. It
// returns nil once the host is routed to a project, which triggers its certificate order. It returns errs.NotFound if
// no project accepts the host, and errs.TooMany if too many checks are running.
func (c *Certs) CheckOnDemand(ctx context.Context, host string) error {
	host = hostName(host)
	if c.cfg.State().ProjectOfExactHost(host) != nil {
		return nil
	}
	if c.cfg.GetStatus == nil || fsm.CheckDomain(host) != nil || c.cfg.State().ReservedHost(host) {
		return unknownHost(host)
	}
	return c.hostChecks.check(ctx, host, func(ctx context.Context) error { return c.checkOnDemand(ctx, host) })
}

func unknownHost(host string) *errs.Error {
	return errs.New(errs.NotFound, "no project serves the host %q", errs.Clip(host)).WithHint("add the host to a project's domains")
}

func (c *Certs) checkOnDemand(ctx context.Context, host string) error {
	s := c.cfg.State()
	// Never treat a host under the base domain as a customer domain; the last condition covers former base domains.
	if base := s.Settings().BaseDomain; host == base || strings.HasSuffix(host, "."+base) || s.HostOwner(host) != "" && s.ProjectOfHost(host) == nil {
		return unknownHost(host)
	}
	project, err := c.findProject(ctx, s, host)
	if err != nil {
		return err
	}
	if _, err := c.cfg.Propose(ctx, c.command(fsm.CertificateVouch{Host: host, Project: project})); err != nil {
		return err
	}
	c.findWithBarrier(ctx, func(s *fsm.State) bool { return s.ProjectOfExactHost(host) != nil })
	return nil
}

// findProject returns the first project that accepts host. Projects are queried concurrently, so one that hangs does not
// delay the others' customers.
func (c *Certs) findProject(ctx context.Context, s *fsm.State, host string) (project string, err error) {
	ctx, cancel := context.WithTimeout(ctx, projectTimeout)
	defer cancel()
	var asking sync.WaitGroup
	defer asking.Wait()
	defer cancel() // cancel the remaining requests before waiting
	answers, places, asked := make(chan checkResult), make(chan struct{}, maxConcurrentChecks), 0
	owner := s.HostOwner(host)
	for p := range s.Projects("") {
		d := s.ActiveOf(p)
		if d == nil || d.Spec.Edge.DomainCheck == "" || owner != "" && owner != p.Name {
			continue
		}
		asked++
		asking.Go(func() {
			a := checkResult{project: p.Name, err: context.DeadlineExceeded}
			select {
			case places <- struct{}{}:
				a.status, a.err = c.cfg.GetStatus(ctx, p.Name, checkPath(d, host))
				<-places
			case <-ctx.Done():
			}
			select {
			case answers <- a:
			case <-ctx.Done():
			}
		})
	}
	unsure := errs.New(errs.Unavailable, "not all projects responded to the domain check for %q", errs.Clip(host)).WithHint("try again in a moment")
	err = unknownHost(host)
	for range asked {
		select {
		case a := <-answers:
			switch {
			case a.err != nil || a.status == 0 || a.status >= 500:
				c.cfg.Logger.Warn("the project's domain_check endpoint did not respond", "project", a.project, "host", host, "status", a.status, "error", a.err)
				err = unsure
			case a.status >= 200 && a.status < 300:
				return a.project, nil
			}
		case <-ctx.Done():
			return "", unsure
		}
	}
	return "", err
}

// checkResult is a project's response to a domain check.
type checkResult struct {
	project string
	status  int
	err     error
}

// checkPath returns the request path of the domain check for host.
func checkPath(d *fsm.Deployment, host string) string {
	return d.Spec.Edge.DomainCheck + "?domain=" + url.QueryEscape(host)
}

// command returns a command with this node as the actor.
func (c *Certs) command(b fsm.Body) fsm.Command { return fsm.NewCommand(b, fsm.NodeActor(c.cfg.Node)) }

// hostChecks tracks the checks of unconfigured hosts. Any client can trigger one, so concurrent callers share one check
// per host, the number of checks is limited, and rejections are cached.
type hostChecks struct {
	mu    sync.Mutex
	about map[string]*hostCheck
	open  int
}

type hostCheck struct {
	done  chan struct{} // closed when err is set
	err   error
	until time.Time // when the result expires
}

func (q *hostChecks) check(ctx context.Context, host string, answer func(context.Context) error) error {
	q.mu.Lock()
	mine := q.about[host]
	if mine == nil || !mine.until.IsZero() && time.Now().After(mine.until) {
		if q.open >= maxHostChecks {
			q.mu.Unlock()
			return errs.New(errs.TooMany, "too many domain checks for unknown hosts are in progress").WithHint("try again in a moment")
		}
		q.forget()
		mine = &hostCheck{done: make(chan struct{})}
		q.about[host] = mine
		q.open++
		go q.run(context.WithoutCancel(ctx), mine, answer)
	}
	q.mu.Unlock()
	select {
	case <-mine.done:
		return mine.err
	case <-ctx.Done():
		return ctx.Err()
	}
}

func (q *hostChecks) run(ctx context.Context, mine *hostCheck, answer func(context.Context) error) {
	ctx, cancel := context.WithTimeout(ctx, hostCheckTimeout)
	defer cancel()
	err := answer(ctx)
	q.mu.Lock()
	defer q.mu.Unlock()
	q.open--
	mine.err, mine.until = err, time.Now()
	switch {
	case errs.CodeOf(err) == errs.NotFound:
		mine.until = mine.until.Add(deniedTTL)
	case err != nil:
		mine.until = mine.until.Add(errorTTL)
	}
	close(mine.done)
}

// forget makes room in the cache for one more host. It evicts expired results and, if that is not enough, the results
// of all completed checks.
func (q *hostChecks) forget() {
	if q.about == nil {
		q.about = map[string]*hostCheck{}
	}
	if len(q.about) < maxCachedHosts {
		return
	}
	now := time.Now()
	for _, all := range []bool{false, true} {
		maps.DeleteFunc(q.about, func(_ string, x *hostCheck) bool { return !x.until.IsZero() && (all || now.After(x.until)) })
		if len(q.about) < maxCachedHosts {
			return
		}
	}
}
