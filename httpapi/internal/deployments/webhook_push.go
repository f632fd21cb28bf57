package deployments

import (
	"bytes"
	"cmp"
	"crypto/hmac"
	"crypto/rand"
	"crypto/sha256"
	"crypto/subtle"
	"encoding/hex"
	"encoding/json"
	"errors"
	"io"
	"mime"
	"net/http"
	"net/url"
	"path"
	"regexp"
	"strconv"
	"strings"
	"time"

	"kontiki/api"
	"kontiki/errs"
	"kontiki/fsm"
	"kontiki/httpapi/internal/rest"
	"kontiki/internal/base/feature"
	"kontiki/internal/forge"
)

// Limits on the size, concurrency and duration of webhook deliveries, which are read before they can be authenticated.
const (
	maxDelivery   = 25 << 20 // GitHub's maximum
	maxDeliveries = 32
	largeDelivery = 1 << 20         // a larger delivery needs one of the maxLarge slots
	largePart     = 5 * time.Second // time allowed for each further largeDelivery bytes of the body
	maxLarge      = 4
	readDelivery  = 30 * time.Second
	maxDeliveryID = 200
)

// delivery is what a git server sends to a webhook.
type delivery struct {
	server   string // github, gitea, gitlab or azure
	event    string
	id       string
	verified func(secret string) bool
}

// headersOf identifies the git server from the headers and chooses how to verify the delivery. Gitea also sends
// GitHub's headers, so it is checked first.
func headersOf(h http.Header, raw []byte) delivery {
	switch {
	case h.Get("X-Gitea-Event") != "":
		if payload, is := formPayload(h.Get("Content-Type"), raw); is {
			raw = payload // Gitea signs only the payload field
		}
		return delivery{"gitea", h.Get("X-Gitea-Event"), h.Get("X-Gitea-Delivery"), signed(h.Get("X-Gitea-Signature"), raw)}
	case h.Get("X-GitHub-Event") != "":
		signature, ok := strings.CutPrefix(h.Get("X-Hub-Signature-256"), "sha256=")
		if !ok {
			signature = ""
		}
		return delivery{"github", h.Get("X-GitHub-Event"), h.Get("X-GitHub-Delivery"), signed(signature, raw)}
	case h.Get("X-Gitlab-Event") != "":
		return delivery{"gitlab", h.Get("X-Gitlab-Event"), h.Get("X-Gitlab-Event-UUID"), sameToken(h.Get("X-Gitlab-Token"))}
	}
	return azureDelivery(h)
}

// read parses the delivery. It returns a zero pushEvent if the event is not a push.
func (d *delivery) read(contentType string, raw []byte, hook *fsm.Hook) (pushEvent, error) {
	if d.server == azure {
		return d.readAzure(raw, hook)
	}
	if !d.isPush() {
		return pushEvent{}, nil
	}
	return readPush(contentType, raw)
}

func (d *delivery) isPush() bool { return d.event == "push" || d.event == "Push Hook" }

// signed returns a function that checks a hex-encoded HMAC of the raw body.
func signed(signature string, raw []byte) func(string) bool {
	return func(secret string) bool {
		mac := hmac.New(sha256.New, []byte(secret))
		_, _ = mac.Write(raw) // never fails
		got, err := hex.DecodeString(signature)
		return hmac.Equal(got, mac.Sum(nil)) && err == nil
	}
}

// sameToken returns a function that compares token with the secret in constant time.
func sameToken(token string) func(string) bool {
	return func(secret string) bool {
		a, b := sha256.Sum256([]byte(token)), sha256.Sum256([]byte(secret))
		return subtle.ConstantTimeCompare(a[:], b[:]) == 1
	}
}

// ReceiveWebhook handles a webhook delivery from a git server. It verifies the signature before parsing the body. The response to
// a delivery without a valid signature does not reveal whether the project exists.
func (s *Handlers) ReceiveWebhook(c *rest.Call) error {
	raw, err := s.readDelivery(c)
	if err != nil {
		return err
	}
	project := c.Param("project")
	d := headersOf(c.Request.Header, raw)
	before := c.Replica.State().Index
	hook, err := s.verify(c, project, d)
	if errs.CodeOf(err) == errs.Unauthorized && c.RefreshState(before) {
		hook, err = s.verify(c, project, d)
	}
	if err != nil {
		return err
	}
	if forge.IsPullRequestEvent(d.event) {
		return s.pullRequest(c, fsm.GitProvider(d.server), raw, hook)
	}
	p, err := d.read(c.Request.Header.Get("Content-Type"), raw, hook)
	if err != nil {
		return err
	}
	if !d.isPush() {
		return ignored(c, "the event is "+errs.Clip(d.event)+", and only push events trigger a deployment")
	}
	branch, why := p.branch(hook)
	if why != "" {
		return ignored(c, why)
	}
	if d.id == "" { // old GitLab versions send no delivery ID, so derive one from the push
		sum := sha256.Sum256([]byte(p.Ref + "\x00" + p.Before + "\x00" + p.After))
		d.id = "push " + hex.EncodeToString(sum[:16])
	}
	if len(d.id) > maxDeliveryID || !fsm.Printable(d.id) {
		return errs.New(errs.Invalid, "invalid webhook delivery ID: must be at most %d bytes of printable text", maxDeliveryID).WithField("delivery").WithHint("send at most %d printable bytes", maxDeliveryID)
	}
	push := fsm.HookPush{Project: project, Delivery: d.server + ":" + d.id, Ref: branch, Commit: p.After}
	if hook.StatusCredential != "" && d.server != azure {
		push.Provider = fsm.GitProvider(d.server)
	}
	if err := s.inheritForPush(c, &push); err != nil {
		return err
	}
	return s.pushed(c, push)
}

// readDelivery reads the raw body. Concurrency is limited because the sender is not authenticated yet.
func (s *Handlers) readDelivery(c *rest.Call) ([]byte, error) {
	defer s.deliveries.Add(-1)
	if s.deliveries.Add(1) > maxDeliveries {
		return nil, errs.New(errs.TooMany, "this node has reached its limit of %d concurrent webhook deliveries", maxDeliveries).WithHint("retry later")
	}
	if c.Request.ContentLength > maxDelivery {
		return nil, tooLargeDelivery()
	}
	until := time.Now().Add(readDelivery)
	c.ReadWithin(readDelivery)
	raw, err := io.ReadAll(io.LimitReader(c.Request.Body, largeDelivery+1))
	if err != nil {
		return nil, rest.BodyReadError(c.Request, int64(len(raw)), err)
	}
	if len(raw) > largeDelivery {
		return s.readLarge(c, raw, until)
	}
	return raw, nil
}

func tooLargeDelivery() error {
	return errs.New(errs.TooLarge, "the webhook delivery is larger than the limit of %d bytes", maxDelivery).WithHint("push fewer commits at a time")
}

// readLarge reads the rest of a large delivery. A slow or stalled sender times out, so that it cannot hold a slot.
func (s *Handlers) readLarge(c *rest.Call, begun []byte, until time.Time) ([]byte, error) {
	defer s.large.Add(-1)
	if s.large.Add(1) > maxLarge {
		return nil, errs.New(errs.TooMany, "this node has reached its limit of %d large webhook deliveries at a time", maxLarge).WithHint("retry later")
	}
	// Restore the longer deadline, because net/http keeps reading the connection while the push is committed.
	defer c.ReadWithin(readDelivery)
	raw := bytes.NewBuffer(begun)
	for raw.Len() <= maxDelivery {
		c.ReadWithin(min(largePart, time.Until(until)))
		_, err := io.CopyN(raw, c.Request.Body, largeDelivery)
		if errors.Is(err, io.EOF) {
			return raw.Bytes(), nil
		}
		if err != nil {
			return nil, rest.BodyReadError(c.Request, int64(raw.Len()), err)
		}
	}
	return nil, tooLargeDelivery()
}

// verify returns the project's webhook if the delivery was signed with its secret. If there is no webhook it verifies
// against a random secret, so that the response time does not reveal whether the webhook exists.
func (s *Handlers) verify(c *rest.Call, project string, d delivery) (*fsm.Hook, error) {
	if c.Secrets == nil {
		return nil, rest.NotConfigured("secrets")
	}
	var hook *fsm.Hook
	if p := c.Replica.State().Project(project); p != nil {
		hook = p.Hook
	}
	secret := rand.Text()
	if hook != nil {
		var err error
		if secret, err = c.Unseal(hookScope(project), hook.Secret); err != nil {
			return nil, err
		}
	}
	if !d.verified(secret) || hook == nil {
		return nil, errs.New(errs.Unauthorized, "the webhook delivery is not signed with this project's webhook secret").
			WithHint("enter the webhook secret on the git server; if it is lost, create a new one: kontiki webhook set")
	}
	return hook, nil
}

// pushEvent holds the fields of a push that GitHub, GitLab and Gitea have in common.
type pushEvent struct {
	Ref        string `json:"ref"`
	Before     string `json:"before"`
	After      string `json:"after"`
	Deleted    bool   `json:"deleted"`
	Repository struct {
		DefaultBranch string `json:"default_branch"`
	} `json:"repository"`
	Project struct {
		DefaultBranch string `json:"default_branch"`
	} `json:"project"` // GitLab only
}

var (
	commitForm = regexp.MustCompile(`^([0-9a-f]{40}|[0-9a-f]{64})$`)
	noCommit   = regexp.MustCompile(`^0+$`)
)

// readPush parses the verified body: JSON, or a form that contains JSON, which is GitHub's default. Unknown fields are
// ignored, because git servers add them freely.
func readPush(contentType string, raw []byte) (pushEvent, error) {
	var p pushEvent
	if payload, is := formPayload(contentType, raw); is {
		raw = payload
	}
	if err := json.Unmarshal(raw, &p); err != nil {
		return p, errs.New(errs.InvalidJSON, "cannot parse the webhook delivery: %w", err).WithHint("set the content type to application/json on the git server")
	}
	return p, nil
}

// formPayload returns the form's payload field and whether the body is a form.
func formPayload(contentType string, raw []byte) (payload []byte, is bool) {
	if media, _, _ := mime.ParseMediaType(contentType); media != "application/x-www-form-urlencoded" {
		return nil, false
	}
	form, err := url.ParseQuery(string(raw))
	if err != nil {
		return nil, true // an empty payload fails to parse as JSON
	}
	return []byte(form.Get("payload")), true
}

// branch returns the pushed branch, or the reason why the webhook ignores the push.
func (p pushEvent) branch(hook *fsm.Hook) (branch, ignored string) {
	branch, ok := strings.CutPrefix(p.Ref, "refs/heads/")
	switch {
	case !ok:
		return "", errs.Clip(p.Ref) + " is not a branch"
	case p.Deleted || noCommit.MatchString(p.After):
		return "", "the branch " + errs.Clip(branch) + " was deleted"
	case !commitForm.MatchString(p.After):
		return "", "the push has no commit ID"
	}
	return branch, ignoresBranch(hook, branch, cmp.Or(p.Repository.DefaultBranch, p.Project.DefaultBranch))
}

// ignoresBranch returns why the webhook does not deploy a branch, or "" if it does.
func ignoresBranch(hook *fsm.Hook, branch, defaultBranch string) string {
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

// webhookCommand builds the command for a delivery to the webhook in the path.
func (s *Handlers) webhookCommand(c *rest.Call, body fsm.Body) fsm.Command {
	cmd := fsm.NewCommand(body, fsm.WebhookActor(c.Param("project")))
	if c.Replica.State().Has(feature.AuditDetails) {
		cmd.Caller = &fsm.Caller{Via: fsm.ViaWebhook, Address: c.Address(), Request: c.ID}
	}
	return cmd
}

func ignored(c *rest.Call, why string) error {
	return c.Reply(http.StatusOK, api.HookAnswer{Ignored: why})
}

// pushAttempts is how many times a rejected delivery can be redelivered.
const pushAttempts = 16

// pushed commits a push. The command ID is derived from the delivery, so a redelivery through any node is deduplicated.
// If the earlier attempt was rejected (for example, because the queue was full or a credential was missing) or its
// deployment failed, the push is retried under the next ID.
func (s *Handlers) pushed(c *rest.Call, push fsm.HookPush) error {
	sum := sha256.Sum256([]byte(push.Project + "\x00" + push.Delivery))
	// This digest becomes Command.Request. Setting it makes the cluster keep the result for a day, to detect
	// redeliveries.
	content := sha256.Sum256([]byte(push.Ref + "\x00" + push.Commit))
	for round := 0; ; round++ {
		push.ID = fsm.NewID()
		cmd := s.webhookCommand(c, push)
		cmd.ID, cmd.Request = "h:"+hex.EncodeToString(sum[:]), content[:]
		if round > 0 {
			cmd.ID += "#" + strconv.Itoa(round)
		}
		result, err := c.Commit(cmd)
		if err != nil && result.Replayed && round < pushAttempts {
			continue
		}
		if err != nil {
			return err
		}
		var made fsm.HookPushed
		if err := result.Decode(&made); err != nil {
			return errs.New(errs.Internal, "failed to decode the result of the push: %w", err)
		}
		state := c.Replica.State()
		if d := state.Deployment(made.ID); result.Replayed && round < pushAttempts && d != nil && d.Status.InVain() && state.LastPush(push.Project, push.Commit) != nil {
			continue
		}
		if made.ID == "" {
			return ignored(c, made.Ignored)
		}
		// A redelivery also gets 202, with the existing deployment.
		return c.Reply(http.StatusAccepted, api.HookAnswer{Deployment: made.ID, Ignored: made.Ignored})
	}
}
