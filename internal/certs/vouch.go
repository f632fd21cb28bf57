package certs

import (
	"context"
	"net/url"
	"strings"
	"sync"
	"time"

	"kontiki/errs"
	"kontiki/fsm"
)

const (
	mostQuestions = 20              // asked at once
	questionLimit = 5 * time.Second // for the answers of all projects about a host
	answerLimit   = 3 * time.Second // for those of the projects alone
	askedAtOnce   = 20              // projects, about one host
	refusedFor    = time.Minute     // a host that nobody knows is not asked about again
	unsureFor     = 2 * time.Second // nor is one about which a project did not answer
	mostRefused   = 10_000          // hosts that are remembered
)

// Vouch asks the projects that have a domain_check whether a host is one of their customers'. It returns nil as soon as the host leads to a
// project: its certificate is ordered then. errs.NotFound when nobody knows it, errs.TooMany when too many hosts are asked about.
func (c *Certs) Vouch(ctx context.Context, host string) error {
	host = hostName(host)
	if c.cfg.State().ProjectOfHost(host) != nil {
		return nil
	}
	if c.cfg.Ask == nil || fsm.CheckDomain(host) != nil || c.cfg.State().ReservedHost(host) {
		return unknownHost(host)
	}
	return c.questions.ask(ctx, host, func(ctx context.Context) error { return c.vouch(ctx, host) })
}

func unknownHost(host string) *errs.Error {
	return errs.New(errs.NotFound, "no project knows the host %q", errs.Clip(host)).WithHint("add it to a project's domains")
}

func (c *Certs) vouch(ctx context.Context, host string) error {
	s := c.cfg.State()
	if base := s.Settings().BaseDomain; host == base || strings.HasSuffix(host, "."+base) || s.HostOwner(host) != "" && s.ProjectOfHost(host) == nil { // or below a former base domain
		return unknownHost(host)
	}
	project, err := c.whoKnows(ctx, s, host)
	if err != nil {
		return err
	}
	if _, err := c.cfg.Propose(ctx, c.command(fsm.CertificateVouch{Host: host, Project: project})); err != nil {
		return err
	}
	c.renewed(ctx, func(s *fsm.State) bool { return s.ProjectOfHost(host) != nil })
	return nil
}

// whoKnows gives the first project that says yes. All are asked, some at once, so that one which hangs keeps no other's customers waiting.
func (c *Certs) whoKnows(ctx context.Context, s *fsm.State, host string) (project string, err error) {
	ctx, cancel := context.WithTimeout(ctx, answerLimit)
	defer cancel()
	var asking sync.WaitGroup
	defer asking.Wait()
	defer cancel() // the others need not answer any more
	answers, places, asked := make(chan answer), make(chan struct{}, askedAtOnce), 0
	for p := range s.Projects("") {
		d := s.ActiveOf(p)
		if d == nil || d.Spec.Edge.DomainCheck == "" {
			continue
		}
		asked++
		asking.Go(func() {
			a := answer{project: p.Name, err: context.DeadlineExceeded}
			select {
			case places <- struct{}{}:
				a.status, a.err = c.cfg.Ask(ctx, p.Name, checkPath(d, host))
				<-places
			case <-ctx.Done():
			}
			select {
			case answers <- a:
			case <-ctx.Done():
			}
		})
	}
	unsure := errs.New(errs.Unavailable, "not all projects have said whether they know the host %q", errs.Clip(host)).WithHint("try again in a moment")
	err = unknownHost(host)
	for range asked {
		select {
		case a := <-answers:
			switch {
			case a.err != nil || a.status == 0 || a.status >= 500:
				c.cfg.Logger.Warn("a project did not say whether it knows a host", "project", a.project, "host", host, "status", a.status, "error", a.err)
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

// answer is what a project says about a host.
type answer struct {
	project string
	status  int
	err     error
}

// checkPath is what a project is asked for about a host.
func checkPath(d *fsm.Deployment, host string) string {
	return d.Spec.Edge.DomainCheck + "?domain=" + url.QueryEscape(host)
}

// command makes a command of this node.
func (c *Certs) command(b fsm.Body) fsm.Command { return fsm.NewCommand(b, fsm.NodeActor(c.cfg.Node)) }

// questions are about hosts that nobody configured. Anybody can ask for any host, so one question is for all who wait for it, their number
// is bounded, and a host that nobody knew is refused for a while.
type questions struct {
	mu    sync.Mutex
	about map[string]*question
	open  int
}

type question struct {
	done  chan struct{} // closed when err is set
	err   error
	until time.Time // that the answer counts
}

func (q *questions) ask(ctx context.Context, host string, answer func(context.Context) error) error {
	q.mu.Lock()
	mine := q.about[host]
	if mine == nil || !mine.until.IsZero() && time.Now().After(mine.until) {
		if q.open >= mostQuestions {
			q.mu.Unlock()
			return errs.New(errs.TooMany, "too many unknown hosts are asked about at once").WithHint("try again in a moment")
		}
		q.forget()
		mine = &question{done: make(chan struct{})}
		q.about[host] = mine
		q.open++
		go q.answer(context.WithoutCancel(ctx), mine, answer)
	}
	q.mu.Unlock()
	select {
	case <-mine.done:
		return mine.err
	case <-ctx.Done():
		return ctx.Err()
	}
}

func (q *questions) answer(ctx context.Context, mine *question, answer func(context.Context) error) {
	ctx, cancel := context.WithTimeout(ctx, questionLimit)
	defer cancel()
	err := answer(ctx)
	q.mu.Lock()
	defer q.mu.Unlock()
	q.open--
	mine.err, mine.until = err, time.Now()
	switch {
	case errs.CodeOf(err) == errs.NotFound:
		mine.until = mine.until.Add(refusedFor)
	case err != nil:
		mine.until = mine.until.Add(unsureFor)
	}
	close(mine.done)
}

// forget makes room for one more host: those whose answers count no more go, and all answered ones when that is not enough.
func (q *questions) forget() {
	if q.about == nil {
		q.about = map[string]*question{}
	}
	if len(q.about) < mostRefused {
		return
	}
	now := time.Now()
	for _, all := range []bool{false, true} {
		for host, x := range q.about {
			if !x.until.IsZero() && (all || now.After(x.until)) {
				delete(q.about, host)
			}
		}
		if len(q.about) < mostRefused {
			return
		}
	}
}
