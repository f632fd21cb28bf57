package fsm

import (
	"cmp"
	"regexp"
	"slices"
	"strconv"
)

// The preview of a pull request is a project of its own, named pr<number>--<project>. It therefore has its own host name,
// variables, volumes, network, images and build cache, and everything that isolates projects from each other also isolates it
// from its parent. Users cannot create such a name, because CheckName rejects "--". Roles on the parent apply to it.

var previewNameForm = regexp.MustCompile(`^pr([1-9][0-9]{0,8})--(.+)$`)

const (
	maxPullRequestNumber = 999_999_999
	// maxPreviewParent is the length of the longest project name whose previews have valid host names.
	maxPreviewParent = 63 - len("pr999999999--")
)

// PreviewName returns the name of the project that runs a pull request's preview.
func PreviewName(project string, number int) string {
	return "pr" + strconv.Itoa(number) + "--" + project
}

// SplitPreviewName is the inverse of PreviewName. For any other name, it returns the name and 0.
func SplitPreviewName(name string) (project string, number int) {
	if len(name) < 2 || name[:2] != "pr" { // a fast path, because every request is authorized and routed by name
		return name, 0
	}
	m := previewNameForm.FindStringSubmatch(name)
	if m == nil || CheckName("project", m[2]) != nil {
		return name, 0
	}
	number, _ = strconv.Atoi(m[1]) // at most nine digits
	return m[2], number
}

// IsPreviewName reports whether the project is the preview of a pull request.
func IsPreviewName(name string) bool {
	_, number := SplitPreviewName(name)
	return number != 0
}

// ParentProject returns the project that a preview belongs to. For any other project, it returns name.
func ParentProject(name string) string {
	project, _ := SplitPreviewName(name)
	return project
}

// CheckProjectName validates the name of a project that may exist. Unlike CheckName, it accepts the names of previews.
func CheckProjectName(name string) error { return CheckName("project", ParentProject(name)) }

// Previews holds a project's pull request previews and their configuration; from Level8 on.
type Previews struct {
	Enabled bool `json:"enabled"`
	PreviewSettings
	// Env holds the variables of the previews, which never get the project's own.
	Env map[string]Sealed `json:"env,omitempty"`
	// PullRequests are sorted by number. Closed ones are kept, so that a late delivery cannot reopen them.
	PullRequests []PullRequest `json:"-" cbor:"pull_requests,omitempty"`
	// PrunedUntil is the latest UpdatedAt of the pull requests that were dropped from the list.
	PrunedUntil Time `json:"-" cbor:"pruned_until,omitempty"`
}

// PreviewSettings configures a project's pull request previews.
type PreviewSettings struct {
	Max    int    `json:"max,omitempty"`    // maximum number of previews; 0 for DefaultMaxPreviews
	Expiry Millis `json:"expiry,omitempty"` // lifetime after the last deployment; 0 for DefaultPreviewExpiry
	// Environment selects the overlay in the pull request's project file.
	Environment string `json:"environment,omitempty"`
	// RegistryCredential is the only credential that previews may use for images.
	RegistryCredential string `json:"registry_credential,omitempty"`
}

// The defaults of PreviewSettings.
const (
	DefaultMaxPreviews   = 5
	DefaultPreviewExpiry = Millis(7 * 24 * 60 * 60 * 1000)
)

// GitProvider is the software of a git server.
type GitProvider string

// The providers that have pull request previews and commit statuses.
const (
	GitHub GitProvider = "github"
	GitLab GitProvider = "gitlab"
	Gitea  GitProvider = "gitea"
)

func (p GitProvider) valid() bool { return p == GitHub || p == GitLab || p == Gitea }

// PullRequestInfo is a pull request as its git server describes it. GitLab calls it a merge request.
type PullRequestInfo struct {
	Provider GitProvider `json:"provider"`
	Number   int         `json:"number"`
	Title    string      `json:"title,omitempty"`
	Author   string      `json:"author,omitempty"`
	URL      string      `json:"url,omitempty"`    // its page on the git server
	Branch   string      `json:"branch,omitempty"` // source branch
	Commit   string      `json:"commit"`           // head commit
	// Fork is set if the author may lack write access to the repository. Each commit then requires approval.
	Fork      bool `json:"fork,omitempty"`
	UpdatedAt Time `json:"updated_at"` // by the git server's clock
}

// PullRequestState says what was done about a pull request's head commit.
type PullRequestState string

// The states of a pull request. Unless it is closed, expired or removed, the preview of an earlier commit may still be running.
const (
	PullRequestUnapproved PullRequestState = "awaiting_approval"
	PullRequestWaiting    PullRequestState = "waiting"  // the project has its maximum number of previews
	PullRequestDeployed   PullRequestState = "deployed" // a deployment was created, which has the result
	PullRequestFailed     PullRequestState = "failed"   // no deployment could be created
	PullRequestSkipped    PullRequestState = "skipped"  // it changes none of the watched paths
	PullRequestExpired    PullRequestState = "expired"
	PullRequestRemoved    PullRequestState = "removed" // a user removed the preview
	PullRequestClosed     PullRequestState = "closed"
)

// PullRequest is a pull request with the state of its preview.
type PullRequest struct {
	PullRequestInfo
	State      PullRequestState `json:"state"`
	Error      string           `json:"error,omitempty"`       // the cause of PullRequestFailed
	Deployment string           `json:"deployment,omitempty"`  // ID of the deployment of Commit
	ApprovedBy string           `json:"approved_by,omitempty"` // who approved Commit
	// DeployedAt is when the preview was last deployed, or 0 if there is no preview.
	DeployedAt Time `json:"deployed_at,omitzero"`
	// Earlier lists recent head commits. It orders deliveries that have the same UpdatedAt.
	Earlier []string `json:"-" cbor:"earlier,omitempty"`
}

// HasPreview reports whether the preview's project exists.
func (r PullRequest) HasPreview() bool { return r.DeployedAt != 0 }

// ExpiresAt returns when the pull request's preview expires, or 0 if it has none.
func (v *Previews) ExpiresAt(r PullRequest) Time {
	if !r.HasPreview() {
		return 0
	}
	return r.DeployedAt + Time(v.Expiry)
}

// Full reports whether the project has its maximum number of previews.
func (v *Previews) Full() bool {
	n := 0
	for _, r := range v.PullRequests {
		if r.HasPreview() {
			n++
		}
	}
	return n >= v.Max
}

// PullRequest returns the pull request with the given number. v may be nil.
func (v *Previews) PullRequest(number int) (PullRequest, bool) {
	if v == nil {
		return PullRequest{}, false
	}
	i, found := v.search(number)
	if !found {
		return PullRequest{}, false
	}
	return v.PullRequests[i], true
}

func (v *Previews) search(number int) (int, bool) {
	return slices.BinarySearchFunc(v.PullRequests, number, func(r PullRequest, n int) int { return cmp.Compare(r.Number, n) })
}

// withoutOpen returns a copy without the open pull requests. The closed ones remain, so that a late delivery cannot reopen them.
func (v Previews) withoutOpen() Previews {
	var closed []PullRequest
	for _, r := range v.PullRequests {
		if r.State == PullRequestClosed {
			closed = append(closed, r)
		}
	}
	v.PullRequests = closed
	return v
}

// PreviewsEnabled reports whether pull requests get previews.
func (p *Project) PreviewsEnabled() bool { return p != nil && p.Previews != nil && p.Previews.Enabled }

// PreviewNames returns the names of the projects that run the project's previews. p may be nil.
func (p *Project) PreviewNames() (names []string) {
	if p.PreviewsEnabled() {
		for _, r := range p.Previews.PullRequests {
			if r.HasPreview() {
				names = append(names, PreviewName(p.Name, r.Number))
			}
		}
	}
	return names
}

// IsForkPreview reports whether the project is a preview that is not known to come from a branch of its parent's repository.
func (s *State) IsForkPreview(project string) bool {
	parent, number := SplitPreviewName(project)
	var r PullRequest
	if p := s.Project(parent); p != nil {
		r, _ = p.Previews.PullRequest(number)
	}
	return number != 0 && (r.Fork || !r.HasPreview()) // the record of a closed pull request does not keep Fork
}

// ConfineToPreview returns spec without the settings that would let the preview of a pull request act outside its own
// project. They are dropped rather than rejected, because a pull request normally has production's project file. For any
// other project, it returns spec.
func (s *State) ConfineToPreview(project string, spec Spec) Spec {
	if !IsPreviewName(project) {
		return spec
	}
	spec.Domains, spec.Edge.DomainCheck = nil, ""
	spec.Network.Links, spec.Network.Ports, spec.Network.Private = nil, nil, true // containers on the shared bridge can reach each other
	spec.Replicas, spec.RollbackWindow, spec.RollbackOnErrors = 1, 0, false
	spec.Snapshots, spec.Failover = SnapshotPolicy{}, FailoverPolicy{}
	spec.Build.Credential, spec.Build.SSH = s.previewCredential(project), ""
	// The preview asks for the parent's passwords, so it must not accept them over HTTP unless the parent does.
	if live := s.ActiveOf(s.Project(ParentProject(project))); live != nil && len(live.Spec.Edge.Access.Users) > 0 && live.Spec.Edge.HTTPS != HTTPSOff &&
		spec.Edge.HTTPS != HTTPSOnly {
		spec.Edge.HTTPS = live.Spec.Edge.HTTPS
	}
	return spec
}

func (s *State) previewCredential(preview string) string {
	if p := s.Project(ParentProject(preview)); p.PreviewsEnabled() {
		return p.Previews.RegistryCredential
	}
	return ""
}

// checkPreviewService rejects a service of a pull request's preview that acts outside its project. The builder has already
// removed such settings.
func (s *State) checkPreviewService(project string, service Service) error {
	if !IsPreviewName(project) {
		return nil
	}
	allowed := func(credential string) bool { return credential == "" || credential == s.previewCredential(project) }
	switch n, build := service.Spec.Network, service.Spec.Build; {
	case len(n.Links)+len(n.Ports) > 0 || service.Passthrough.Enabled() || slices.ContainsFunc(service.Routes, func(r Route) bool { return r.Host != "" }):
		return invalid("network", "a preview cannot have links, published ports or host names")
	case build.SSH != "" || !allowed(build.Credential) || service.Image != nil && !allowed(service.Image.Credential):
		return invalid("credential", "a preview can use only the registry credential in its project's preview settings")
	}
	return nil
}

// previewSpec returns the settings that a preview starts with, before the pull request's project file applies: those of the
// parent's live deployment, without its variables and build arguments.
func (s *State) previewSpec(parent *Project, preview string) Spec {
	spec := DefaultSpec()
	if live := s.ActiveOf(parent); live != nil {
		spec = live.Spec.WithKeys(spec, append(live.SetBy.Keys(SetByFile), live.SetBy.Keys(SetByProcfile)...)...)
		spec.Container.Volumes = spec.Container.NamedVolumes()
		spec.Build.Args, spec.Edge.Access = nil, Access{} // the ingress applies the parent's current access rules
	}
	spec.Env = parent.Previews.Env
	if own := s.Project(preview); own != nil {
		spec.Env = envOver(spec.Env, own.Env)
	}
	return s.ConfineToPreview(preview, spec)
}
