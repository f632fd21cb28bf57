package fsm

import (
	"cmp"
	"slices"
	"strconv"
	"strings"

	"kontiki/errs"
)

// PullRequestUpdate records a webhook delivery about a pull request, and deploys or removes its preview. A delivery describes
// the whole pull request, so a duplicate or an older one changes nothing. Its result is a HookPushed.
type PullRequestUpdate struct {
	ID      string          `cbor:"id"` // ULID of the deployment, chosen by the proposer
	Project string          `cbor:"project"`
	Info    PullRequestInfo `cbor:"info"`
	Before  string          `cbor:"before,omitempty"` // the previous head commit, if the delivery names it
	Closed  bool            `cbor:"closed,omitempty"`
}

// Kind implements Body.
func (PullRequestUpdate) Kind() Kind { return "pull_request.update" }

// PreviewDeploy deploys the head commit of an open pull request. It is rejected unless that is still Commit.
type PreviewDeploy struct {
	ID      string `cbor:"id"` // ULID of the deployment, chosen by the proposer
	Project string `cbor:"project"`
	Number  int    `cbor:"number"`
	Commit  string `cbor:"commit"`
	Approve bool   `cbor:"approve,omitempty"` // approve the commit of a fork
	// Waiting is set by the leader. The command is then rejected unless the pull request is waiting for a free slot.
	Waiting bool `cbor:"waiting,omitempty"`
}

// Kind implements Body.
func (PreviewDeploy) Kind() Kind { return "preview.deploy" }

// PreviewRemove removes a pull request's preview with its volumes. The next commit deploys it again.
type PreviewRemove struct {
	Project string `cbor:"project"`
	Number  int    `cbor:"number"`
	// Expired is set by the leader. The command is then rejected unless the preview has expired.
	Expired bool `cbor:"expired,omitempty"`
}

// Kind implements Body.
func (PreviewRemove) Kind() Kind { return "preview.remove" }

func init() {
	registerAt(Level8, true, applyPullRequestUpdate, func(b PullRequestUpdate) string { return b.Project })
	registerAt(Level8, true, applyPreviewDeploy, func(b PreviewDeploy) string { return b.Project })
	registerAt(Level8, true, applyPreviewRemove, func(b PreviewRemove) string { return b.Project })
}

const (
	// MaxPullRequestText is the size limit of each text field of PullRequestInfo, in bytes.
	MaxPullRequestText = 255
	keepPullRequests   = 300 // per project; more than maxPreviews
	keepEarlierCommits = 8
)

const webhookActor = "webhook:"

// WebhookActor returns the actor name for the deliveries to a project's webhook.
func WebhookActor(project string) string { return webhookActor + project }

// FromWebhook reports whether a webhook delivery, rather than a user, created the deployment.
func (d *Deployment) FromWebhook() bool { return strings.HasPrefix(d.Actor, webhookActor) }

func (b PullRequestUpdate) check(s *State) error {
	i := b.Info
	switch {
	case !i.Provider.valid() || i.Number < 1 || i.Number > maxPullRequestNumber || i.UpdatedAt <= 0:
		return invalid("pull_request", "the delivery has no valid pull request number or update time")
	case !ValidCommit(i.Commit) && (i.Commit != "" || !b.Closed), b.Before != "" && !ValidCommit(b.Before):
		return invalid("commit", "invalid commit ID %q", clip(i.Commit))
	case slices.ContainsFunc([]string{i.Title, i.Author, i.URL, i.Branch}, func(x string) bool { return len(x) > MaxPullRequestText || !Printable(x) }):
		return invalid("pull_request", "the pull request's title, author, URL or branch is not valid")
	}
	return checkNewID(s, b.ID)
}

// outdates reports whether the record is newer than the delivery. Git servers send times in whole seconds. Within a second,
// closing comes last, and a commit that was replaced does not come back.
func (r PullRequest) outdates(b PullRequestUpdate) bool {
	if r.UpdatedAt != b.Info.UpdatedAt {
		return r.UpdatedAt > b.Info.UpdatedAt
	}
	return r.State == PullRequestClosed || !b.Closed && slices.Contains(r.Earlier, b.Info.Commit)
}

func applyPullRequestUpdate(t *tx, cmd Command, b PullRequestUpdate) (any, error) {
	p := t.state().Project(b.Project)
	if !p.PreviewsEnabled() {
		return HookPushed{Ignored: "pull request previews are not enabled"}, nil
	}
	if err := b.check(t.state()); err != nil {
		return nil, err
	}
	old, known := p.Previews.PullRequest(b.Info.Number)
	if known && old.outdates(b) || !known && b.Info.UpdatedAt <= p.Previews.PrunedUntil {
		return HookPushed{Ignored: "the delivery is a duplicate or is out of date"}, nil
	}
	r := old
	r.PullRequestInfo = b.Info
	r.Earlier = slices.Clone(old.Earlier)
	for _, commit := range []string{old.Commit, b.Before} {
		if commit != "" && !slices.Contains(r.Earlier, commit) {
			r.Earlier = append(r.Earlier, commit)
		}
	}
	r.Earlier = slices.DeleteFunc(r.Earlier, func(commit string) bool { return commit == r.Commit })
	r.Earlier = r.Earlier[max(0, len(r.Earlier)-keepEarlierCommits):]
	switch {
	case b.Closed:
		t.removePreview(b.Project, PullRequest{Provider: r.Provider, Number: r.Number, Commit: r.Commit, UpdatedAt: r.UpdatedAt}, PullRequestClosed)
		return HookPushed{}, nil
	case known && old.State != PullRequestClosed && old.Commit == r.Commit:
		t.putPullRequest(b.Project, r)
		return HookPushed{ID: r.Deployment, Ignored: "that commit was already processed"}, nil
	}
	r.ApprovedBy = ""
	r = t.deployPreview(cmd, b.Project, r, b.ID)
	return HookPushed{ID: r.Deployment, Ignored: r.notDeployed()}, nil
}

// notDeployed returns why deployPreview created no deployment, or "".
func (r PullRequest) notDeployed() string {
	switch r.State {
	case PullRequestUnapproved:
		return "the pull request is from a fork, and its commit requires approval"
	case PullRequestWaiting:
		return "the project has its maximum number of previews"
	}
	return r.Error
}

// openPullRequest returns an open pull request of a project that has previews.
func (s *State) openPullRequest(project string, number int) (PullRequest, error) {
	p := s.Project(project)
	if p == nil {
		return PullRequest{}, notFound("project", project)
	}
	r, known := p.Previews.PullRequest(number)
	if !known || r.State == PullRequestClosed {
		return r, errs.New(errs.NotFound, "project %q has no open pull request #%d", project, number).WithHint("list them with: kontiki pr list %s", project)
	}
	return r, nil
}

func applyPreviewDeploy(t *tx, cmd Command, b PreviewDeploy) (any, error) {
	s := t.state()
	r, err := s.openPullRequest(b.Project, b.Number)
	if err = cmp.Or(err, checkNewID(s, b.ID)); err != nil {
		return nil, err
	}
	switch {
	case b.Waiting && (r.State != PullRequestWaiting || r.Commit != b.Commit || s.Project(b.Project).Previews.Full()):
		return nil, errs.New(errs.StaleReport, "pull request #%d is no longer waiting, or the project has reached its preview limit", r.Number)
	case r.Commit != b.Commit:
		return nil, errs.New(errs.Conflict, "the head of pull request #%d is commit %s, not %q", r.Number, r.Commit, clip(b.Commit)).WithField("commit").
			WithHint("review that commit, and specify its full SHA")
	case b.Approve && r.State != PullRequestUnapproved && (!r.Fork || r.ApprovedBy != ""):
		return nil, errs.New(errs.Conflict, "pull request #%d does not require approval", r.Number).WithHint("to deploy it again, run: kontiki pr redeploy %s %d", b.Project, r.Number)
	case b.Approve:
		r.ApprovedBy = cmp.Or(cmd.Actor, "unknown")
	case r.Fork && r.ApprovedBy == "":
		return nil, errs.New(errs.Policy, "pull request #%d is from a fork, and its commit requires approval", r.Number).
			WithHint("review it, then run: kontiki pr approve %s %d", b.Project, r.Number)
	}
	t.deployPreview(cmd, b.Project, r, b.ID)
	return nil, nil
}

func applyPreviewRemove(t *tx, _ Command, b PreviewRemove) (any, error) {
	r, err := t.state().openPullRequest(b.Project, b.Number)
	if err != nil {
		return nil, err
	}
	state := PullRequestRemoved
	if b.Expired {
		if at := t.state().Project(b.Project).Previews.ExpiresAt(r); at == 0 || at > t.now {
			return nil, errs.New(errs.StaleReport, "the preview of pull request #%d has not expired", r.Number)
		}
		state = PullRequestExpired
	}
	t.removePreview(b.Project, r, state)
	return nil, nil
}

// deployPreview queues a deployment of the pull request's head commit if it is allowed and a slot is free. It stores and
// returns the updated record.
func (t *tx) deployPreview(cmd Command, project string, r PullRequest, id string) PullRequest {
	r.Deployment, r.Error = "", ""
	switch {
	case r.Fork && r.ApprovedBy == "":
		r.State = PullRequestUnapproved
	case !r.HasPreview() && t.state().Project(project).Previews.Full():
		r.State = PullRequestWaiting
	default:
		r.State, r.Deployment, r.DeployedAt = PullRequestDeployed, id, max(t.now, 1)
		if err := t.queuePreview(cmd, project, r); err != nil {
			r.State, r.Deployment, r.Error = PullRequestFailed, "", t.worded(err).Message
		}
	}
	t.putPullRequest(project, r)
	status := CommitStatus{Provider: r.Provider, Commit: r.Commit, PullRequest: r.Number, Deployment: r.Deployment}
	if !r.Fork {
		status.Branch = r.Branch
	}
	t.trackCommit(project, status)
	return r
}

// queuePreview creates the preview's project if necessary, and queues r.Deployment in it.
func (t *tx) queuePreview(cmd Command, project string, r PullRequest) error {
	parent, name := t.state().Project(project), PreviewName(project, r.Number)
	if t.state().Project(name) == nil {
		p := &Project{Name: name, NextNumber: 1, CreatedAt: t.now, UpdatedAt: t.now}
		put(t, tableProjects, p, &p.Indexes)
	}
	// The commit of a fork is fetched from the project's own repository, where the git server keeps a ref for it.
	g := parent.Hook.Git
	g.Ref, g.Commit = r.Commit, ""
	// A fork's submodule could name any private repository that the credential can read.
	g.Submodules = g.Submodules && (!r.Fork || g.Credential == "")
	number := "#" + strconv.Itoa(r.Number)
	_, err := t.createDeployment(cmd, DeploymentCreate{ID: r.Deployment, Project: name, Spec: t.state().previewSpec(parent, name),
		Source: Source{Type: SourceGit, Git: &g, Label: "PR " + number}, Environment: parent.Previews.Environment, Requested: []byte("{}")},
		eventQueuedForPullRequest, number)
	return err
}

// removePreview deletes the pull request's preview, if it has one, and stores the record in the given state. A commit that
// awaits approval still does so afterwards.
func (t *tx) removePreview(project string, r PullRequest, state PullRequestState) {
	t.deletePreview(PreviewName(project, r.Number), "the preview was removed")
	if r.State != PullRequestUnapproved {
		r.State = state
	}
	r.Deployment, r.Error, r.DeployedAt = "", "", 0
	t.putPullRequest(project, r)
}

// deletePreview deletes a preview's project, if it exists, even while it is being deployed.
func (t *tx) deletePreview(name, why string) {
	if t.state().Project(name) == nil {
		return
	}
	for _, d := range collect(t.state().DeploymentsOf(name, 0)) {
		if !d.Status.Terminal() {
			c := d.clone()
			t.abort(c, StatusCancelled, eventCancelled, why)
			t.store(c)
		}
	}
	t.deleteProject(t.state().Project(name))
}

// putPullRequest stores a record. If the list is full, it drops the least recently updated pull request without a preview,
// preferring closed ones.
func (t *tx) putPullRequest(project string, r PullRequest) {
	v := *t.state().Project(project).Previews
	v.PullRequests = slices.Clone(v.PullRequests)
	if i, found := v.search(r.Number); found {
		v.PullRequests[i] = r
	} else {
		v.PullRequests = slices.Insert(v.PullRequests, i, r)
	}
	if len(v.PullRequests) > keepPullRequests {
		rank := func(x PullRequest) int {
			switch {
			case x.HasPreview() || x.Number == r.Number:
				return 2
			case x.State != PullRequestClosed:
				return 1
			}
			return 0
		}
		oldest := slices.MinFunc(v.PullRequests, func(a, b PullRequest) int { return cmp.Or(rank(a)-rank(b), cmp.Compare(a.UpdatedAt, b.UpdatedAt)) })
		v.PullRequests = slices.DeleteFunc(v.PullRequests, func(x PullRequest) bool { return x.Number == oldest.Number })
		v.PrunedUntil = max(v.PrunedUntil, oldest.UpdatedAt)
	}
	t.putPreviews(project, v)
}
