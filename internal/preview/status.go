package preview

import (
	"fmt"
	"net"
	"strconv"

	"kontiki/fsm"
	"kontiki/internal/forge"
)

// report is the current status of a commit.
type report struct {
	forge.Status
	of    fsm.CommitStatus
	key   string // identifies the status in fsm.CommitStatus.Reported
	final bool
}

// nextReport returns the project's oldest status that has not been sent. p may be nil.
func nextReport(s *fsm.State, p *fsm.Project) (report, bool) {
	if p == nil {
		return report{}, false
	}
	for _, c := range p.CommitStatuses {
		if r := statusOf(s, p, c); r.key != c.Reported {
			return r, true
		}
	}
	return report{}, false
}

// statusOf derives a commit's status from the state. Statuses are public in a public repository, so they never contain
// error messages or output.
func statusOf(s *fsm.State, p *fsm.Project, c fsm.CommitStatus) report {
	r := report{of: c}
	r.Context, r.URL = "kontiki/"+p.Name, dashboardURL(s, "/projects/"+p.Name)
	if c.PullRequest != 0 {
		r.Context += "/preview"
	}
	is := func(key string, state forge.State, description string) report {
		r.key, r.State, r.Description, r.final = key, state, description, state != forge.Pending && state != forge.Running
		return r
	}
	const unaffected = "Skipped: no watched paths changed"
	if d := s.Deployment(c.Deployment); d != nil {
		r.URL = dashboardURL(s, "/deployments/"+d.ID)
		switch {
		case !d.Status.Terminal():
			return is("running", forge.Running, fmt.Sprintf("Deploying #%d", d.Number))
		case d.Status == fsm.StatusFailed:
			return is("failed", forge.Failed, fmt.Sprintf("Deployment #%d failed", d.Number))
		case d.Skipped():
			if live := s.ActiveOf(s.Project(d.Project)); live != nil && s.WithServices(live).Listens() {
				r.URL = siteURL(s, live)
			}
			return is("skipped", forge.Success, unaffected)
		case d.Status == fsm.StatusCancelled:
			return is("canceled", forge.Canceled, fmt.Sprintf("Deployment #%d was cancelled", d.Number))
		case s.WithServices(d).Listens():
			r.URL = siteURL(s, d)
		}
		if reason, _ := s.WithServices(d).NotRunning(); reason != "" {
			return is("success", forge.Success, fmt.Sprintf("Deployment #%d finished, but nothing is running", d.Number))
		}
		if len(s.WithServices(d).Warnings()) > 0 { // a commit status may be public, so it does not quote them
			return is("success", forge.Success, fmt.Sprintf("Deployed #%d with warnings", d.Number))
		}
		return is("success", forge.Success, fmt.Sprintf("Deployed #%d", d.Number))
	}
	pull, open := p.Previews.PullRequest(c.PullRequest)
	switch {
	case open && pull.Commit != c.Commit:
		return is("canceled", forge.Canceled, "Replaced by a newer commit")
	case pull.State == fsm.PullRequestUnapproved:
		return is("unapproved", forge.Pending, "Waiting for a maintainer's approval")
	case pull.State == fsm.PullRequestWaiting:
		return is("waiting", forge.Pending, "Waiting: the project has its maximum number of previews")
	case pull.State == fsm.PullRequestSkipped:
		return is("skipped", forge.Success, unaffected)
	case pull.State == fsm.PullRequestFailed:
		return is("failed", forge.Failed, "The preview could not be deployed")
	}
	return is("canceled", forge.Canceled, "The deployment was removed")
}

// siteURL returns the URL of the deployment's project, at its first custom domain if it has one.
func siteURL(s *fsm.State, d *fsm.Deployment) string {
	host := d.Project + "." + s.Settings().BaseDomain
	for _, domain := range s.Project(d.Project).Domains {
		if !fsm.IsWildcard(domain) {
			host = domain
			break
		}
	}
	return s.PublicURL(host, d.Spec.Edge.HTTPS)
}

// dashboardURL returns the URL of a dashboard page at api_domain, or "" without that setting.
func dashboardURL(s *fsm.State, path string) string {
	settings := s.Settings()
	switch {
	case settings.APIDomain == "":
		return ""
	case settings.HTTPSPort == 0 || settings.HTTPSPort == 443:
		return "https://" + settings.APIDomain + path
	}
	return "https://" + net.JoinHostPort(settings.APIDomain, strconv.Itoa(settings.HTTPSPort)) + path
}
