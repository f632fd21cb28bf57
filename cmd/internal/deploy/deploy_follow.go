package deploy

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"net"
	"net/url"
	"slices"
	"strconv"
	"strings"
	"time"

	"kontiki/api"
	"kontiki/client"
	"kontiki/cmd/internal/cli"
	"kontiki/errs"
	"kontiki/fsm"
)

// queued prints the result of a command that does not wait for its deployment.
func queued(a *cli.App, created fsm.Deployment) error {
	if a.JSON {
		return a.PrintJSON(map[string]any{"deployment": created})
	}
	sayWaiting(a, created)
	a.Say("queued as deployment #%d\n  next: kontiki status %s", created.Number, created.ID)
	_, err := fmt.Fprintln(a.Out, created.ID)
	return err
}

// sayWaiting prints what a queued deployment waits for. Its timeline does not record that.
func sayWaiting(a *cli.App, created fsm.Deployment) {
	if created.Status == fsm.StatusQueued && created.WaitingFor != "" {
		a.Say("deployment #%d is waiting for %s", created.Number, created.WaitingFor)
	}
}

// Follow prints a deployment's progress until it ends. If the command is interrupted or loses its connection, it notes
// that the deployment continues. It does not repeat the warnings in shown.
func Follow(ctx context.Context, a *cli.App, c *client.Client, created fsm.Deployment, shown ...string) error {
	err := followToEnd(ctx, a, c, created, shown)
	interrupted := ctx.Err() != nil
	if err == nil || !interrupted && cli.ExitCode(err) != cli.ExitUnreachable {
		return err
	}
	a.Say("stopped watching; the deployment continues in the background\n  next: kontiki status %s", created.ID)
	if interrupted {
		return &cli.ExitError{Code: cli.ExitInterrupted, Err: errors.New("interrupted")}
	}
	return err
}

func followToEnd(ctx context.Context, a *cli.App, c *client.Client, created fsm.Deployment, shown []string) error {
	started := time.Now()
	sayWaiting(a, created)
	show, end := showProgress(ctx, a, c, created)
	steps := &buildSteps{off: a.JSON, show: show.step, shown: map[string]bool{}, follow: func(ctx context.Context, line func(api.LogLine) error) error {
		return c.FollowProjectLogs(ctx, created.Project, client.LogFilter{Deployment: created.ID}, client.LogSink{Line: line})
	}}
	err := c.Follow(ctx, created.ID, 0, func(e api.Event) error {
		steps.event(ctx, e)
		return show.event(e)
	})
	steps.end()
	end()
	if err != nil {
		return err
	}
	final, err := c.Deployment(ctx, created.ID)
	if err != nil {
		return err
	}
	if !a.JSON {
		omitWarnings(final.PhaseMetadata, shown)
	}
	if final.Status.InVain() {
		return failed(ctx, a, c, final)
	}
	return succeeded(ctx, a, c, final, time.Since(started))
}

// progress shows the events and build steps of a deployment.
type progress interface {
	event(api.Event) error
	step(l api.LogLine, what string)
}

// showProgress returns live lines on a terminal, and otherwise the timeline. Call end after the last event.
func showProgress(ctx context.Context, a *cli.App, c *client.Client, created fsm.Deployment) (show progress, end func()) {
	if board := a.NewBoard(); board != nil {
		lines := &serviceLines{app: a, board: board, d: created, doing: map[string]activity{}}
		return lines, lines.watch(ctx, c)
	}
	w := &watcher{app: a, bar: a.NewBar()}
	return w, func() {
		w.flush()
		w.bar.Clear()
	}
}

func failed(ctx context.Context, a *cli.App, c *client.Client, end fsm.Deployment) error {
	sayWarnings(a, end) // one may name the cause, such as a variable that is not set
	if a.JSON {
		if err := a.PrintJSON(map[string]any{"deployment": end}); err != nil {
			return err
		}
	} else if end.Failure != nil {
		WriteFailure(a.Err, end.ID, end.Failure, ContainerTail(ctx, c, end))
	}
	if snapshot := end.PhaseMetadata[fsm.MetadataSnapshot]; snapshot != "" { // from a step that succeeded; a failure's hint has its own
		a.Say("%s", snapshot)
	}
	warnOfConversion(a, end)
	for _, r := range end.Reverting {
		a.Say("%s\n  next: kontiki status %s", r, end.Project)
	}
	return &cli.ExitError{Code: cli.ExitDeployment, Err: deploymentError(end, stillServing(ctx, c, end.Project, end.ID))}
}

// omitWarnings removes the given warnings about the source from a deployment's metadata. The node joins several in each value.
func omitWarnings(metadata map[string]string, warnings []string) {
	const separator = "; "
	for _, key := range fsm.MetadataSourceWarnings() {
		if metadata[key] == "" {
			continue
		}
		text := separator + strings.TrimSuffix(metadata[key], separator+"…") + separator
		for _, warning := range warnings {
			text = strings.Replace(text, separator+errs.Line(warning)+separator, separator, 1)
		}
		metadata[key] = strings.TrimSuffix(strings.TrimPrefix(text, separator), separator)
	}
}

func sayWarnings(a *cli.App, d fsm.Deployment) {
	for _, warning := range d.Warnings() {
		a.Warn(warning)
	}
}

// warnOfConversion warns if a deployment that has failed or was cancelled has opened a database with a newer image.
func warnOfConversion(a *cli.App, d fsm.Deployment) {
	if text := d.PhaseMetadata[fsm.MetadataConversion]; text != "" {
		a.Notice("warning: %s", text)
	}
}

// succeeded prints the result and the URL of the project or preview.
func succeeded(ctx context.Context, a *cli.App, c *client.Client, end fsm.Deployment, took time.Duration) error {
	settings, err := c.Settings(ctx)
	if err != nil {
		return err
	}
	peers, err := c.Peers(ctx)
	if err != nil {
		return err
	}
	a.CacheNodes(peers.Items)
	host := end.Project + "." + settings.BaseDomain
	if end.Status == fsm.StatusPreview {
		host = releaseHost(end, settings)
	}
	result := map[string]any{"deployment": end}
	if end.Listens() {
		result["url"] = SiteURL(host, peers.Items)
	}
	if a.JSON {
		return cmp.Or(a.PrintJSON(result), notRunningError(end))
	}
	if snapshot := end.PhaseMetadata[fsm.MetadataSnapshot]; snapshot != "" {
		a.Say("%s", snapshot)
	}
	sayWarnings(a, end)
	what := fmt.Sprintf("#%d", end.Number)
	if end.Status == fsm.StatusPreview {
		what = "preview " + what
	}
	if end.Operation != "" {
		what += " (" + end.OperationSummary() + ")"
	}
	if err := notRunningError(end); err != nil {
		return err
	}
	summary := deploymentSummary(end, what, took)
	if end.ChangesDatabase() {
		a.Say("Deployed %s in %.1fs", what, took.Seconds())
		return nil
	}
	if !end.Listens() {
		flag := "--port"
		if len(end.ServiceNames()) > 0 {
			flag = "--route"
		}
		a.Say("%s (no URL, because the project has no port; to serve HTTP, deploy with %s)", summary, flag)
		return nil
	}
	a.Say("%s", summary)
	printHosts(ctx, a, c, end, host, settings, peers.Items)
	_, err = fmt.Fprintln(a.Out, result["url"])
	return err
}

// deploymentSummary returns the result of a successful deployment. It says "Deployed" only if something is running.
func deploymentSummary(end fsm.Deployment, what string, took time.Duration) string {
	if end.Status == fsm.StatusSuperseded {
		return fmt.Sprintf("Finished %s in %.1fs, already superseded by a newer deployment", what, took.Seconds())
	}
	if reason, _ := end.NotRunning(); reason != "" {
		if i := unknownReplica(end); i != nil {
			return fmt.Sprintf("Finished %s in %.1fs, but its health is unknown: %s", what, took.Seconds(), i.Reason)
		}
		return fmt.Sprintf("Finished %s in %.1fs, but nothing is running: %s", what, took.Seconds(), reason)
	}
	return fmt.Sprintf("Deployed %s in %.1fs (%s replicas)", what, took.Seconds(), strings.Replace(Serving(end, nil), " of ", "/", 1))
}

// unknownReplica returns a replica of the deployment whose health is unknown, or nil.
func unknownReplica(end fsm.Deployment) *fsm.Instance {
	replicas := end.AllInstances()
	if i := slices.IndexFunc(replicas, func(i fsm.Instance) bool { return i.Status == fsm.HealthUnknown }); i >= 0 {
		return &replicas[i]
	}
	return nil
}

// notRunningError returns an error if a deployment went live, but none of the replicas that it should have is running.
func notRunningError(end fsm.Deployment) error {
	reason, down := end.NotRunning()
	if !down {
		return nil
	}
	return &cli.ExitError{Code: cli.ExitDeployment, Err: errs.New(errs.Unhealthy, "deployment #%d finished, but nothing is running: %s", end.Number, reason).
		WithHint("check the project's status and logs: kontiki status %s; kontiki logs %s", end.Project, end.Project)}
}

// maxHosts is the maximum number of domains listed after a deployment.
const maxHosts = 3

// printHosts prints the deployment's additional URLs: the project's domains and, for an HTTPS-only project, its default
// host. They go to standard error, because scripts expect a single URL on standard output.
func printHosts(ctx context.Context, a *cli.App, c *client.Client, end fsm.Deployment, own string, settings fsm.Settings, peers []api.Peer) {
	what, mode, hosts := "also at", end.Spec.Edge.HTTPS, []string(nil)
	if mode == fsm.HTTPSOnly {
		what, hosts = "over HTTPS only, at", []string{own}
	}
	if end.Status != fsm.StatusPreview {
		if p, err := c.Project(ctx, end.Project); err == nil { // best effort: the deployment has already succeeded
			hosts = append(hosts, p.Domains...)
		}
	}
	if len(hosts) == 0 {
		return
	}
	more := ""
	if len(hosts) > maxHosts {
		more, hosts = fmt.Sprintf(" and %d more", len(hosts)-maxHosts), hosts[:maxHosts]
	}
	addresses := make([]string, len(hosts))
	for i, host := range hosts {
		addresses[i] = SiteURL(host, peers)
		if mode == fsm.HTTPSOnly || hasCertificate(ctx, c, host, mode, settings) {
			addresses[i] = SecureURL(host, settings).String()
		}
	}
	a.Say("  %s %s%s", what, strings.Join(addresses, ", "), more)
}

// hasCertificate reports whether a host has a certificate or the cluster will request one.
func hasCertificate(ctx context.Context, c *client.Client, host string, mode fsm.HTTPSMode, settings fsm.Settings) bool {
	if settings.ACMEEmail != "" && mode != fsm.HTTPSOff && !strings.HasSuffix(host, ".localhost") {
		return true
	}
	o, err := c.Certificate(ctx, host)
	return err == nil && o.From != api.CertificateNone
}

// releaseHost returns the host that serves one specific deployment, whether or not it is live.
func releaseHost(d fsm.Deployment, settings fsm.Settings) string {
	return fmt.Sprintf("d%d--%s.%s", d.Number, d.Project, settings.BaseDomain)
}

// SiteURL returns the HTTP URL of a host, using a node's ingress port.
func SiteURL(host string, peers []api.Peer) string {
	port := "80"
	for _, p := range peers {
		if _, ingress, err := net.SplitHostPort(p.IngressAddr); err == nil {
			port = ingress
			break
		}
	}
	u := url.URL{Scheme: "http", Host: host, Path: "/"}
	if port != "80" {
		u.Host = net.JoinHostPort(host, port)
	}
	return u.String()
}

// stillServing describes what a project serves after a failed deployment, or returns "" if that is unknown.
func stillServing(ctx context.Context, c *client.Client, project, failed string) string {
	p, err := c.Project(ctx, project)
	var live fsm.Deployment
	if err == nil && p.Active != "" {
		live, _ = c.Deployment(ctx, p.Active) // the text is less specific without it
	}
	switch {
	case err != nil:
		return ""
	case p.Active == "":
		return "; project " + project + " has no live deployment yet"
	case live.OnlyDatabases():
		return "; project " + project + " has only its databases so far"
	case p.Stopped():
		return "; project " + project + " is still stopped"
	case p.Restore != nil && p.Restore.ID == failed:
		return "; these services are still stopped: " + strings.Join(p.Restore.Services, ", ")
	case p.Health.Status == fsm.HealthUnhealthy || p.Health.Status == fsm.HealthUnknown:
		return "; the previous deployment is still live, but its health is " + string(p.Health.Status)
	}
	return "; the previous deployment is still live"
}

// deploymentError returns the error for a failed or cancelled deployment. serves describes what the project still
// serves, and is appended to the message.
func deploymentError(d fsm.Deployment, serves string) error {
	next := "see each step: kontiki status " + d.ID
	if d.Status == fsm.StatusCancelled {
		return errs.New(errs.Conflict, "the deployment was cancelled%s", serves).WithHint("%s", next)
	}
	e := errs.New(errs.Internal, "the deployment failed%s", serves).WithHint("%s", next)
	if d.Failure != nil {
		e.Code = d.Failure.Code
	}
	return e
}

// SecureURL returns the HTTPS URL of a host, using the public HTTPS port.
func SecureURL(host string, settings fsm.Settings) *url.URL {
	u := &url.URL{Scheme: "https", Host: host, Path: "/"}
	if port := settings.HTTPSPort; port != 0 && port != 443 {
		u.Host = net.JoinHostPort(host, strconv.Itoa(port))
	}
	return u
}
