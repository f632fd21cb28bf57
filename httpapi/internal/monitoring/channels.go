package monitoring

import (
	"cmp"
	"context"
	"crypto/sha256"
	"encoding/base64"
	"maps"
	"net/http"
	"slices"
	"strings"

	"kontiki/api"
	"kontiki/errs"
	"kontiki/fsm"
	"kontiki/httpapi/internal/rest"
	"kontiki/internal/base/input"
)

// Channels validates and tests notification channels.
type Channels interface {
	// CheckURL validates the URL of a project's channel ("" for the cluster), without network access, and returns a
	// form that is safe to display. It can fail with errs.Invalid or errs.Policy.
	CheckURL(kind fsm.ChannelKind, url, project string) (string, error)
	// ChatURL converts a webhook URL that a chat service issued to the URL of a chat channel. ok is false for other URLs.
	ChatURL(kind fsm.ChannelKind, url string) (converted string, ok bool)
	// Test sends a test message to the channel and returns any delivery error.
	Test(ctx context.Context, c *fsm.Channel) error
}

func channelScope(name string) string { return "channel/" + name }

func currentChannel(state *fsm.State, c *fsm.Channel) api.Channel {
	out := api.Channel{Channel: *c}
	for range state.Notices(c.Name) {
		out.Waiting++
	}
	return out
}

func (s *Handlers) ListChannels(c *rest.Call, state *fsm.State) error {
	return rest.List(c, "channels", state.Channels(), func(o *fsm.Channel) (api.Channel, string, bool) {
		return currentChannel(state, o), o.Name, c.Operates(o.Project)
	})
}

// channel returns the channel named in the path, if the caller may manage it.
func (s *Handlers) channel(c *rest.Call) (*fsm.State, *fsm.Channel, error) {
	state, err := c.View()
	if err != nil {
		return nil, nil, err
	}
	o := state.Channel(c.Param("name"))
	if o == nil || !c.Operates(o.Project) {
		return nil, nil, fsm.NotFound("channel", c.Param("name"))
	}
	return state, o, nil
}

func (s *Handlers) GetChannel(c *rest.Call) error {
	state, o, err := s.channel(c)
	if err != nil {
		return err
	}
	return c.Reply(http.StatusOK, currentChannel(state, o))
}

// PutChannel creates or updates a channel. The channel's secrets are stored encrypted. A secret that the request omits
// keeps its current value.
func (s *Handlers) PutChannel(c *rest.Call, in api.ChannelSet) error {
	in.URL, in.SigningKey, in.To = input.Trim(in.URL), input.Trim(in.SigningKey), input.List(strings.Join(in.To, ","))
	name := c.Param("name")
	if err := rest.CheckName("name", "channel", name); err != nil {
		return err
	}
	old := c.Replica.State().Channel(name)
	kind := in.Kind
	if old != nil {
		kind = cmp.Or(kind, old.Kind)
	}
	if s.Channels != nil {
		if converted, ok := s.Channels.ChatURL(kind, in.URL); ok {
			in.Kind, in.URL = fsm.ChannelChat, converted
		}
	}
	cmd, err := channelSet(c, name, in, old)
	if err != nil {
		return err
	}
	key, err := s.sealChannel(c, &cmd, in)
	if err != nil {
		return err
	}
	if _, err := c.Propose(cmd, rest.Confidential{Content: c.Doc}); err != nil {
		return err
	}
	state := c.Replica.State()
	made := state.Channel(name)
	if made == nil {
		return rest.DeletedSince("channel", name)
	}
	answer := api.ChannelSaved{Channel: currentChannel(state, made)}
	// Return the signing key if this request created it, including when the request is a retry.
	if sealed, signs := made.Secrets["key"]; signs {
		if now, err := c.Unseal(channelScope(name), sealed); err == nil && now == key {
			answer.SigningKey = key
		}
	}
	return c.Reply(http.StatusOK, answer)
}

// channelSet builds the command from the request and the existing channel, if any.
func channelSet(c *rest.Call, name string, in api.ChannelSet, old *fsm.Channel) (fsm.ChannelSet, error) {
	cmd := fsm.ChannelSet{Name: name, Project: in.Project, Type: in.Kind, To: in.To, Events: in.Events}
	if old != nil {
		switch {
		case !c.Operates(old.Project):
			return cmd, errs.New(errs.Exists, "the name %q is already in use", name).WithField("name").WithHint("choose another name")
		case in.Project != "" && in.Project != old.Project:
			return cmd, errs.New(errs.Conflict, "a channel named %q already exists and belongs to %s", name, cmp.Or(old.Project, "the cluster")).WithField("project").WithHint("choose another name, or delete the existing channel first: kontiki channel delete %s", name)
		}
		cmd.From, cmd.Project, cmd.Type = old.CreateIndex, old.Project, cmp.Or(in.Kind, old.Kind)
		if cmd.Type == old.Kind {
			cmd.Secrets, cmd.Host = maps.Clone(old.Secrets), old.Host
			if len(cmd.To) == 0 {
				cmd.To = old.To
			}
		}
		if len(cmd.Events) == 0 {
			cmd.Events = old.Events
		}
	}
	if len(cmd.Events) == 0 {
		cmd.Events = fsm.ChannelEvents
	}
	cmd.Events = slices.Compact(slices.Sorted(slices.Values(cmd.Events)))
	if cmd.Project != "" {
		return cmd, c.MayIn(cmd.Project)
	}
	return cmd, rest.RequireRole(c.Rights.Role(""), fsm.Operator, rest.ScopeName(""))
}

// sealChannel adds the encrypted URL to the command, and a signing key if a webhook needs one. It returns the key for
// this request.
func (s *Handlers) sealChannel(c *rest.Call, cmd *fsm.ChannelSet, in api.ChannelSet) (string, error) {
	if cmd.Type == fsm.ChannelEmail && in.URL != "" {
		return "", errs.New(errs.Invalid, "an email channel cannot have a URL").WithField("url").WithHint("remove the URL from the request")
	}
	key, err := s.signingKey(c, in.SigningKey)
	if err != nil {
		return "", err
	}
	values := map[string]string{}
	if in.URL != "" {
		if s.Channels == nil {
			return "", errs.New(errs.Unavailable, "this node cannot send notifications").WithHint("use another node")
		}
		if cmd.Host, err = s.Channels.CheckURL(cmd.Type, in.URL, cmd.Project); err != nil {
			return "", err
		}
		values["url"] = in.URL
	}
	if _, has := cmd.Secrets["key"]; cmd.Type == fsm.ChannelWebhook && (in.NewKey || in.SigningKey != "" || !has) {
		values["key"] = key
	}
	if len(values) == 0 {
		return key, nil
	}
	if cmd.Secrets == nil {
		cmd.Secrets = map[string]fsm.Sealed{}
	}
	for what, value := range values {
		if cmd.Secrets[what], err = c.Seal(channelScope(cmd.Name), value); err != nil {
			return "", err
		}
	}
	return key, nil
}

// signingKey validates and returns the key that the client supplied in own. If own is empty, it generates a key.
func (s *Handlers) signingKey(c *rest.Call, own string) (string, error) {
	const prefix = "whsec_"
	if own != "" {
		text, ok := strings.CutPrefix(own, prefix)
		if b, err := base64.StdEncoding.DecodeString(text); !ok || err != nil || len(b) < 24 || len(b) > 64 {
			return "", errs.New(errs.Invalid, "invalid signing key").WithField("signing_key").WithHint("use %s followed by 24 to 64 bytes in base64, or omit it to generate one", prefix)
		}
		return own, nil
	}
	text, err := c.NewSecret("channel " + c.Param("name"))
	if err != nil {
		return "", err
	}
	sum := sha256.Sum256([]byte(text))
	return prefix + base64.StdEncoding.EncodeToString(sum[:]), nil
}

// ownChannel returns the channel named in the URL. If it is missing locally, ownChannel syncs with the leader first,
// because authorization requires the channel's project. For a nonexistent channel it returns nil, nil, so that retried
// requests can succeed.
func (s *Handlers) ownChannel(c *rest.Call) (*fsm.Channel, error) {
	o := c.Replica.State().Channel(c.Param("name"))
	if o == nil {
		if err := c.CatchUp(); err != nil {
			return nil, err
		}
		o = c.Replica.State().Channel(c.Param("name"))
	}
	if o != nil && !c.Operates(o.Project) {
		return nil, fsm.NotFound("channel", o.Name)
	}
	return o, nil
}

func (s *Handlers) DeleteChannel(c *rest.Call) error {
	if _, err := s.ownChannel(c); err != nil {
		return err
	}
	return c.Submit(fsm.ChannelDelete{Name: c.Param("name")})
}

// TestChannel sends a test message. On success it resets the channel's retry backoff, so that pending notifications are
// sent soon.
func (s *Handlers) TestChannel(c *rest.Call) error {
	o, err := s.ownChannel(c)
	if err != nil {
		return err
	}
	if o == nil {
		return fsm.NotFound("channel", c.Param("name"))
	}
	if s.Channels == nil {
		return errs.New(errs.Unavailable, "this node cannot send notifications").WithHint("use another node")
	}
	if err := s.Channels.Test(c.Request.Context(), o); err != nil {
		e := errs.From(err)
		return c.Reply(http.StatusOK, api.ChannelTest{Error: strings.TrimSpace(errs.Line(e.Message)), Hint: e.Hint})
	}
	if o.Delivery.Failures > 0 {
		if _, err := c.Propose(fsm.ChannelReport{Name: o.Name}, nil); err != nil {
			return err
		}
	}
	return c.Reply(http.StatusOK, api.ChannelTest{Delivered: true})
}
