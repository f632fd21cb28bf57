package forge

import (
	"cmp"
	"crypto/sha256"
	"encoding/hex"
	"encoding/json"
	"path"
	"strings"

	"kontiki/errs"
	"kontiki/fsm"
)

const maxDeliveryID = 200

// pushEvent holds the fields of a push that GitHub, GitLab and Gitea have in common.
type pushEvent struct {
	Ref        string `json:"ref"`
	Before     string `json:"before"`
	After      string `json:"after"`
	Deleted    bool   `json:"deleted"`
	Repository struct {
		FullName      string `json:"full_name"`
		DefaultBranch string `json:"default_branch"`
	} `json:"repository"`
	Project struct {
		Path          string `json:"path_with_namespace"`
		DefaultBranch string `json:"default_branch"`
	} `json:"project"` // GitLab only
}

// Push is a push to a branch that the webhook deploys.
type Push struct {
	fsm.HookPush        // the command that deploys it, without its ID and project
	Before       string // the branch's previous commit: zeros for a new branch, or "" if the delivery does not name it
	Repository   string // the repository's path, such as team/app, or "" if the delivery does not name it
}

// IsFor reports whether the push may be to the repository at gitURL.
func (p Push) IsFor(gitURL string) bool {
	return p.Repository == "" || isRepository(gitURL, p.Repository)
}

// Push parses a verified delivery to a webhook, ignoring unknown fields. It returns the push, or the reason why the webhook
// ignores the delivery.
func (d Delivery) Push(hook *fsm.Hook) (push Push, ignored string, err error) {
	var p pushEvent
	if d.provider == azure {
		if p, err = d.readAzure(hook); err != nil {
			return push, "", invalidPayload(err).WithHint("configure the web hook for the \"Code pushed\" event, with all resource details")
		}
	} else if d.isPush() {
		if err := json.Unmarshal(d.payload, &p); err != nil {
			return push, "", invalidPayload(err)
		}
	}
	if !d.isPush() {
		return push, "the event is " + errs.Clip(d.event) + ", and only push events trigger a deployment", nil
	}
	branch, ignored := p.branch(hook)
	if ignored != "" {
		return push, ignored, nil
	}
	if d.id == "" { // old GitLab versions send no delivery ID, so derive one from the push
		sum := sha256.Sum256([]byte(p.Ref + "\x00" + p.Before + "\x00" + p.After))
		d.id = "push " + hex.EncodeToString(sum[:16])
	}
	if len(d.id) > maxDeliveryID || !fsm.Printable(d.id) {
		return push, "", errs.New(errs.Invalid, "invalid webhook delivery ID: must be at most %d bytes of printable text", maxDeliveryID).
			WithField("delivery").WithHint("send at most %d printable bytes", maxDeliveryID)
	}
	push = Push{Delivery: string(d.provider) + ":" + d.id, Ref: branch, Commit: p.After, Before: p.Before,
		Repository: cmp.Or(p.Repository.FullName, p.Project.Path)}
	if hook.StatusCredential != "" && d.provider != azure {
		push.Provider = d.provider
	}
	return push, "", nil
}

func (d Delivery) isPush() bool { return d.event == "push" || d.event == "Push Hook" }

// branch returns the pushed branch, or the reason why the webhook ignores the push.
func (p pushEvent) branch(hook *fsm.Hook) (branch, ignored string) {
	branch, ok := strings.CutPrefix(p.Ref, "refs/heads/")
	switch {
	case !ok:
		return "", errs.Clip(p.Ref) + " is not a branch"
	case p.Deleted || p.After != "" && strings.Trim(p.After, "0") == "":
		return "", "the branch " + errs.Clip(branch) + " was deleted"
	case !fsm.ValidCommit(p.After):
		return "", "the push has no commit ID"
	}
	return branch, IgnoresBranch(hook, branch, cmp.Or(p.Repository.DefaultBranch, p.Project.DefaultBranch))
}

// IgnoresBranch returns why the webhook does not deploy a branch, or "" if it does.
func IgnoresBranch(hook *fsm.Hook, branch, defaultBranch string) string {
	if len(hook.Branches) == 0 {
		own := cmp.Or(hook.Git.Ref, defaultBranch)
		if branch != own {
			return "the branch " + errs.Clip(branch) + " does not match the webhook's branch, " + errs.Clip(own)
		}
		return ""
	}
	for _, pattern := range hook.Branches {
		if match, err := path.Match(pattern, branch); match && err == nil {
			return ""
		}
	}
	return "the branch " + errs.Clip(branch) + " does not match any of the webhook's branch patterns: " + strings.Join(hook.Branches, ", ")
}

// noSubscription is the subscription ID in the sample events that the Test button in Azure DevOps sends.
const noSubscription = "00000000-0000-0000-0000-000000000000"

// azureEvent holds the fields of a service hook event that describe a push.
type azureEvent struct {
	ID           string `json:"id"`
	Subscription string `json:"subscriptionId"`
	Type         string `json:"eventType"`
	Resource     struct {
		Updates []struct {
			Ref    string `json:"name"`
			Before string `json:"oldObjectId"`
			After  string `json:"newObjectId"`
		} `json:"refUpdates"`
		Repository struct {
			Name          string `json:"name"`
			DefaultBranch string `json:"defaultBranch"`
		} `json:"repository"`
	} `json:"resource"`
}

// readAzure converts an event of Azure DevOps, and sets the delivery's event and ID. If several branches were pushed, it
// uses the first branch that the webhook matches.
func (d *Delivery) readAzure(hook *fsm.Hook) (p pushEvent, err error) {
	var e azureEvent
	if err := json.Unmarshal(d.payload, &e); err != nil {
		return p, err
	}
	d.id, d.event = e.ID, e.Type
	if e.Type != "git.push" {
		return p, nil
	}
	if d.event = "push"; e.Subscription == noSubscription {
		d.event = "test"
	}
	p.Repository.FullName = e.Resource.Repository.Name // the rest of the path differs between HTTPS and SSH
	p.Repository.DefaultBranch = strings.TrimPrefix(e.Resource.Repository.DefaultBranch, "refs/heads/")
	for _, u := range e.Resource.Updates {
		p.Ref, p.Before, p.After = u.Ref, u.Before, u.After
		if _, why := p.branch(hook); why == "" {
			break
		}
	}
	return p, nil
}
