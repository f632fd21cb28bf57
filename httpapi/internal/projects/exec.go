package projects

import (
	"context"
	"crypto/sha256"
	"fmt"
	"math"
	"net/http"
	"strings"
	"sync"
	"time"

	"kontiki/api"
	"kontiki/errs"
	"kontiki/fsm"
	"kontiki/httpapi/internal/rest"
	"kontiki/internal/base/loop"
	"kontiki/internal/exec"
	"kontiki/internal/exec/stream"
)

// ExecSessions runs exec sessions on any node.
type ExecSessions interface {
	// Open runs an exec session; see exec.Service.Open.
	Open(ctx context.Context, r exec.Request, accept func() (*stream.Conn, error)) error
}

const (
	// maxExecPerToken keeps one caller from using up a node's streams.
	maxExecPerToken = 256
	// maxExecStaleness is how long a session may continue while the node has no leader. The limit is needed because
	// such a node would not learn that the session's token was revoked.
	maxExecStaleness = time.Minute
	// forwardAuditPeriod is how long repeated port-forward connections from one token to one port share a single audit
	// record.
	forwardAuditPeriod = 10 * time.Minute
)

func (s *Handlers) execSession(c *rest.Call, kind exec.Kind) error {
	if s.Sessions == nil {
		return rest.NotConfigured("exec")
	}
	r, err := s.execRequest(c, kind)
	if err != nil {
		return err
	}
	release, err := s.reserveExec(c, c.Token.ID)
	if err != nil {
		return err
	}
	defer release()
	ctx, cancel := context.WithCancelCause(c.Request.Context())
	var watcher sync.WaitGroup
	defer watcher.Wait()
	defer cancel(nil)
	responded := false
	err = s.Sessions.Open(ctx, r, func() (*stream.Conn, error) {
		if _, err := c.Commit(s.execRecord(c, r)); err != nil {
			return nil, err
		}
		// Check again. After the commit, the local state includes every token revocation that preceded the request.
		if err := s.checkExec(c, r); err != nil {
			return nil, err
		}
		responded = true
		// Pass the underlying writer, because gin's writer cannot hijack a wrapped connection.
		conn, err := stream.Accept(c.Writer.(interface{ Unwrap() http.ResponseWriter }).Unwrap(), c.Request)
		if err == nil {
			watcher.Go(func() { cancel(s.watchExec(ctx, c, r)) })
		}
		return conn, err
	})
	if responded {
		return nil
	}
	return err
}

// execRequest validates the request and selects its container.
func (s *Handlers) execRequest(c *rest.Call, kind exec.Kind) (r exec.Request, err error) {
	if !strings.EqualFold(c.Request.Header.Get("Upgrade"), "websocket") {
		return r, errs.New(errs.Invalid, "this request requires a WebSocket connection").
			WithHint("configure any proxy or load balancer in front of the API to forward WebSocket upgrades")
	}
	if err := c.Fenced(errs.Fenced); err != nil {
		return r, err
	}
	t := api.ExecTarget{Project: c.Param("project"), Service: c.Query["service"], Node: c.Query["node"], Deployment: c.Query["deployment"]}
	if t.Replica, err = c.Query.Number("replica", 0, 1, math.MaxUint16); err != nil {
		return r, err
	}
	port, err := c.Query.Number("port", 0, 1, math.MaxUint16)
	if err != nil {
		return r, err
	}
	if kind == exec.PortForward && port == 0 {
		return r, errs.New(errs.Invalid, "a port is required").WithField("port")
	}
	if err := c.CatchUp(); err != nil { // a lagging node would select the previous deployment, or a former primary
		return r, err
	}
	state, err := c.View()
	if err != nil {
		return r, err
	}
	if kind.OfDatabase() {
		if t.Service = c.Param("service"); t.Service == api.OnlyDatabase {
			t.Service = ""
		}
		return exec.SelectDatabase(state, kind, t)
	}
	r, err = exec.Select(state, kind, t)
	r.Port = port
	return r, err
}

// execCounts counts the open sessions by token ID.
type execCounts struct {
	sync.Mutex
	byToken map[string]int
}

// reserveExec counts a session as one of the token's sessions and one of the node's streams.
func (s *Handlers) reserveExec(c *rest.Call, token string) (release func(), err error) {
	add := func(n int) (own int, all int64) {
		s.execs.Lock()
		defer s.execs.Unlock()
		if s.execs.byToken == nil {
			s.execs.byToken = map[string]int{}
		}
		own = s.execs.byToken[token] + n
		if s.execs.byToken[token] = own; own == 0 {
			delete(s.execs.byToken, token)
		}
		return own, c.Streams.Add(int64(n))
	}
	if own, all := add(1); own > maxExecPerToken || all > int64(c.MaxStreams) {
		add(-1)
		return nil, errs.New(errs.TooMany, "too many sessions are open on this node").WithHint("close some sessions, or use another node")
	}
	return func() { add(-1) }, nil
}

// execRecord returns the command that adds a session to the audit log.
func (s *Handlers) execRecord(c *rest.Call, r exec.Request) fsm.Command {
	a := fsm.ContainerAccess{Project: r.Workload.Project, Service: r.Workload.Service, Node: r.Node, Port: r.Port}
	cmd := c.Command(map[exec.Kind]fsm.Body{exec.Exec: fsm.ContainerExec(a), exec.Run: fsm.ContainerRunCommand(a),
		exec.PortForward: fsm.ContainerPortForward(a), exec.Upload: fsm.ContainerUpload(a), exec.Download: fsm.ContainerDownload(a),
		exec.DatabaseShell: fsm.DatabaseShell(a), exec.DatabaseInspect: fsm.DatabaseShell(a), exec.DatabaseDump: fsm.DatabaseDump(a), exec.DatabaseImport: fsm.DatabaseImport(a)}[r.Kind])
	// Use one command ID per forwardAuditPeriod. Commands with the same ID are applied once, so only one record is
	// added.
	if r.Kind == exec.PortForward {
		cmd.ID = fmt.Sprintf("f:%x", sha256.Sum256(fmt.Appendln(nil, c.Token.ID, c.Address(), a, time.Now().Truncate(forwardAuditPeriod).Unix())))
	}
	return cmd
}

// checkExec returns the reason why a session must end, or nil.
func (s *Handlers) checkExec(c *rest.Call, r exec.Request) error {
	if !c.StillAuthorized(c) {
		return errs.New(errs.Unauthorized, "the session was closed because its token was revoked, has expired or no longer has the required role").
			WithHint("log in again with kontiki login, or ask an administrator for access")
	}
	if c.Replica.State().Deployment(r.Workload.ID) == nil {
		return errs.New(errs.NotFound, "the session was closed because its deployment was deleted")
	}
	if _, ago := c.Node.Leader(); ago > maxExecStaleness {
		return errs.New(errs.NoLeader, "the session was closed: node %s has had no contact with the leader for %s and cannot verify the token", c.Node.ID(), maxExecStaleness)
	}
	return r.Check(c.Replica.State())
}

// watchExec returns once checkExec fails or ctx is done.
func (s *Handlers) watchExec(ctx context.Context, c *rest.Call, r exec.Request) error {
	// Also poll, because a token's expiry causes no state change.
	for range (loop.Pace{Interval: time.Second, Changed: c.Replica.Changed}).Passes(ctx) {
		if err := s.checkExec(c, r); err != nil {
			return err
		}
	}
	return nil
}

func (s *Handlers) Exec(c *rest.Call) error { return s.execSession(c, exec.Exec) }

func (s *Handlers) Run(c *rest.Call) error { return s.execSession(c, exec.Run) }

func (s *Handlers) PortForward(c *rest.Call) error { return s.execSession(c, exec.PortForward) }

func (s *Handlers) Upload(c *rest.Call) error { return s.execSession(c, exec.Upload) }

func (s *Handlers) Download(c *rest.Call) error { return s.execSession(c, exec.Download) }

func (s *Handlers) DatabaseShell(c *rest.Call) error { return s.execSession(c, exec.DatabaseShell) }

func (s *Handlers) DumpDatabase(c *rest.Call) error { return s.execSession(c, exec.DatabaseDump) }

func (s *Handlers) ImportDatabase(c *rest.Call) error { return s.execSession(c, exec.DatabaseImport) }

func (s *Handlers) InspectDatabase(c *rest.Call) error { return s.execSession(c, exec.DatabaseInspect) }
