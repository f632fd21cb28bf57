package agent

import (
	"context"
	"fmt"
	"io"
	"net"
	"net/url"
	"strings"
	"time"

	"kontiki/errs"
	"kontiki/fsm"
	"kontiki/internal/base/backoff"
)

// minRouteWait is the least time that an inferred port has for its first response, because a health check can pass before the
// server is ready.
const minRouteWait = 30 * time.Second

// checkInferredRoute fails a deployment whose route was inferred for a port that does not speak HTTP. Nothing could reach that
// port, because a routed port is not published.
func (a *Agent) checkInferredRoute(ctx context.Context, d *fsm.Deployment) error {
	state := a.cfg.Replica.State()
	owner := state.Owner(d)
	if d.Status != fsm.StatusRunning || !owner.ServiceConfig(d.Service).RouteInferred || owner.RollbackOf != "" || d.Spec.Edge.Protocol == fsm.ProtocolH2C {
		return nil
	}
	wait, cancel := context.WithTimeout(ctx, max(d.Spec.Health.StartPeriod.Std(), minRouteWait))
	defer cancel()
	got := "no response"
	for {
		all, err := a.cfg.Apps.Containers.Containers(ctx, d.Project)
		if err != nil {
			return fmt.Errorf("failed to find the container's port: %w", err)
		}
		reply := ""
		if c := best(all, d.Project, d.ID, ""); c != nil {
			reply = firstReply(wait, c.Endpoint, d.Project+"."+state.Settings().BaseDomain)
		}
		if reply == httpReply {
			return nil
		}
		if !strings.HasPrefix(httpReply, reply) {
			got = "a response in another protocol"
			break
		}
		if backoff.For(wait, maxPause) != nil {
			break
		}
	}
	if ctx.Err() != nil {
		return ctx.Err()
	}
	var watch addressWatch
	if p, err := a.inspectProcess(ctx, d); err == nil && p.Port != 0 {
		if watch.observe(p, p.Port); watch.problem != "" {
			return &finalError{watch.explain(nil)}
		}
	}
	port := d.Spec.Container.Port
	return &finalError{errs.New(errs.Unhealthy, "port %d was chosen for the project's URL, but an HTTP request got %s. Choose the port with --route", port, got).WithField("compose.route").
		WithHint("to publish the port on the nodes instead, use --route none or set compose.route in kontiki.yaml. To serve it at the URL anyway, use --route %s:%d", d.Service, port)}
}

// httpReply begins every HTTP/1 response.
const httpReply = "HTTP/"

// firstReply sends an HTTP request to the URL's port, and returns the first bytes that arrive. The request is for the server as a
// whole, so that it has no effect on the application.
func firstReply(ctx context.Context, address, host string) string {
	at, err := url.Parse(address)
	if err != nil {
		return ""
	}
	conn, err := new(net.Dialer).DialContext(ctx, "tcp", at.Host)
	if err != nil {
		return ""
	}
	defer conn.Close()
	defer context.AfterFunc(ctx, func() { _ = conn.Close() })()
	_, _ = io.WriteString(conn, "OPTIONS * HTTP/1.1\r\nHost: "+host+"\r\nConnection: close\r\n\r\n") // a server may greet and close first
	reply := make([]byte, len(httpReply))
	n, _ := io.ReadFull(conn, reply)
	return string(reply[:n])
}
