package deployments

import (
	"cmp"
	"context"
	"slices"
	"time"

	"kontiki/errs"
	"kontiki/fsm"
	"kontiki/httpapi/internal/rest"
	"kontiki/internal/forge"
)

// branchHeadTimeout may exceed the sender's timeout: GitHub and GitLab wait for 10 seconds, and Gitea for 5.
const branchHeadTimeout = 30 * time.Second

// strayPush returns why a push must not be deployed, or "". Deliveries arrive in any order, and an organization's webhook sends
// those of all its repositories. If a push names another repository or does not continue from the commit that was deployed last,
// the webhook's repository is asked where the branch is now. That also recognizes a renamed repository and a mirror.
func (s *Handlers) strayPush(c *rest.Call, hook *fsm.Hook, push forge.Push) (string, error) {
	if slices.Contains(hook.Seen, push.Delivery) {
		return "", nil // a redelivery, which the state machine decides on
	}
	if err := c.CatchUp(); err != nil {
		return "", err
	}
	foreign, last := !push.IsFor(hook.Git.URL), lastCommit(c.Replica.State(), push.Project)
	var stray string
	if foreign {
		stray = "the push belongs to " + errs.Clip(push.Repository) + ", which is not the webhook's repository"
	}
	if s.BranchHead == nil {
		return stray, nil
	}
	for foreign || push.Before != "" && last != "" && last != push.Before && last != push.Commit {
		head, err := s.branchHead(c, hook.Git, push)
		switch {
		case foreign && head != push.Commit:
			return stray, nil
		case err != nil: // the clone may succeed later, for example after a rate limit
			return "", errs.New(errs.Unavailable, "cannot check that the push is the newest of its branch: %w", err).WithHint("redeliver it when the repository can be read")
		case head != push.Commit && head != push.Before: // a replica of the git server may not have the push yet
			return "the branch " + errs.Clip(push.Ref) + " has changed since this push", nil
		}
		now := lastCommit(c.Replica.State(), push.Project)
		if now == last {
			break
		}
		last = now // another push was queued meanwhile
	}
	return "", nil
}

func (s *Handlers) branchHead(c *rest.Call, g fsm.Git, push forge.Push) (string, error) {
	ctx, cancel := context.WithTimeout(c.Request.Context(), branchHeadTimeout)
	defer cancel()
	g.Ref = push.Ref
	head, err := s.BranchHead(ctx, push.Project, g)
	if err != nil && ctx.Err() != nil {
		err = errs.New(errs.Unavailable, "the git server did not respond within %s", branchHeadTimeout)
	}
	return head, err
}

// lastCommit returns the commit of the project's newest git deployment, its ref if that is not resolved yet, or "".
func lastCommit(s *fsm.State, project string) string {
	for d := range s.DeploymentsOf(project, 0) {
		if g := d.Source.Git; g != nil && !d.Preview {
			return cmp.Or(g.Commit, g.Ref, "HEAD")
		}
	}
	return ""
}
