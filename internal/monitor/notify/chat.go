package notify

import (
	"context"
	"errors"
	"maps"
	"net/url"
	"slices"
	"strconv"
	"strings"

	"github.com/nicholas-fedor/shoutrrr/pkg/services/chat/discord"
	"github.com/nicholas-fedor/shoutrrr/pkg/services/chat/googlechat"
	"github.com/nicholas-fedor/shoutrrr/pkg/services/chat/matrix"
	"github.com/nicholas-fedor/shoutrrr/pkg/services/chat/mattermost"
	"github.com/nicholas-fedor/shoutrrr/pkg/services/chat/rocketchat"
	"github.com/nicholas-fedor/shoutrrr/pkg/services/chat/slack"
	"github.com/nicholas-fedor/shoutrrr/pkg/services/chat/teams"
	"github.com/nicholas-fedor/shoutrrr/pkg/services/chat/telegram"
	"github.com/nicholas-fedor/shoutrrr/pkg/services/incident/opsgenie"
	"github.com/nicholas-fedor/shoutrrr/pkg/services/push/gotify"
	"github.com/nicholas-fedor/shoutrrr/pkg/services/push/ntfy"
	"github.com/nicholas-fedor/shoutrrr/pkg/services/push/pushover"
	"github.com/nicholas-fedor/shoutrrr/pkg/types"

	"kontiki/errs"
	"kontiki/fsm"
	"kontiki/internal/secret"
)

// service describes how to send to one chat service.
type service struct {
	make func() types.Service
	// text escapes user-supplied text for the service.
	text func(string) string
	// params are sent with each message. They override the URL's, so that a URL cannot enable markup.
	params func(m message) types.Params
	most   int // maximum message size in bytes
}

// services holds the supported chat services by URL scheme.
var services = map[string]service{
	"discord":    {func() types.Service { return &discord.Service{} }, code, discordParams, 1900},
	"googlechat": {func() types.Service { return &googlechat.Service{} }, code, nil, 3900},
	"gotify":     {func() types.Service { return &gotify.Service{} }, bare, gotifyParams, 8000},
	"matrix":     {func() types.Service { return &matrix.Service{} }, bare, nil, 8000},
	"mattermost": {func() types.Service { return &mattermost.Service{} }, code, titled, 3900},
	"ntfy":       {func() types.Service { return &ntfy.Service{} }, bare, ntfyParams, 3900},
	"opsgenie":   {func() types.Service { return &opsgenie.Service{} }, bare, opsgenieParams, 8000},
	"pagerduty":  {func() types.Service { return &pagerdutyService{} }, bare, pagerdutyParams, 1000},
	"pushover":   {func() types.Service { return &pushover.Service{} }, bare, titled, 1000},
	"rocketchat": {func() types.Service { return &rocketchat.Service{} }, code, nil, 3900},
	"slack":      {func() types.Service { return &slack.Service{} }, slackCode, titled, 3900},
	"teams":      {func() types.Service { return &teams.Service{} }, markdown, titled, 8000},
	"telegram":   {func() types.Service { return &telegram.Service{} }, htmlCode, telegramParams, 3900},
}

// ChatServices returns the supported URL schemes, sorted.
func ChatServices() []string { return slices.Sorted(maps.Keys(services)) }

func titled(m message) types.Params { return types.Params{types.TitleKey: m.title} }

// discordParams sends all lines as one message.
func discordParams(m message) types.Params {
	return types.Params{types.TitleKey: m.title, "splitlines": "no"}
}

func gotifyParams(m message) types.Params {
	return types.Params{types.TitleKey: m.title, "extras": `{"client::display":{"contentType":"text/plain"}}`}
}

func ntfyParams(m message) types.Params {
	return types.Params{types.TitleKey: m.title, "markdown": "no"}
}

func telegramParams(m message) types.Params {
	return types.Params{types.TitleKey: m.title, "parsemode": "HTML", "preview": "no"}
}

// errNotSent is returned instead of sending a request while a URL is validated, so that validation contacts no server.
var errNotSent = errors.New("no message is sent while the URL is being validated")

// checkChat validates a chat URL without network access and returns the service's name. Errors never contain the URL.
func checkChat(raw string) (string, error) {
	u, s, err := chatURL(raw)
	if err != nil {
		return "", err
	}
	call, made := &caller{refuse: errNotSent}, s.make()
	if begin(made, u, call) == nil {
		_ = made.Send("test", nil) // the library calls the HTTP client only if the URL is valid, which is checked below
	}
	if !call.called {
		return "", badChat("the URL is incomplete or invalid for %s", u.Scheme)
	}
	return u.Scheme, nil
}

func badChat(format string, args ...any) error {
	return errs.New(errs.Invalid, format, args...).WithField("url").WithHint("see the URL format of each service: https://shoutrrr.nickfedor.com/services/overview/")
}

func chatURL(raw string) (*url.URL, service, error) {
	u, err := url.Parse(raw)
	if err != nil {
		return nil, service{}, badChat("invalid URL")
	}
	s, known := services[u.Scheme]
	if u.Scheme == "https" || u.Scheme == "http" {
		return nil, service{}, badChat("the URL is not a Slack, Discord, Teams, Google Chat, Mattermost, Telegram or ntfy.sh webhook; for other services, use a service-specific URL scheme")
	}
	if u.Scheme == "pagerduty" && !routingKey.MatchString(u.Path) {
		return nil, service{}, badChat("PagerDuty requires the 32-character integration key of an Events API v2 integration, not an API key: pagerduty:///<key>")
	}
	if !known {
		return nil, service{}, errs.New(errs.Invalid, "unsupported chat service %q", errs.Clip(u.Scheme)).WithField("url").WithHint("use a URL that starts with one of %s", strings.Join(ChatServices(), "://, ")+"://")
	}
	if u.Host == "" { // the library documents these defaults, but does not apply them
		u.Host = map[string]string{"pagerduty": "events.pagerduty.com", "opsgenie": "api.opsgenie.com"}[u.Scheme]
	}
	if u.Scheme == "discord" && (u.Path != "" || strings.Contains(strings.ToLower(u.RawQuery), "json")) {
		return nil, service{}, badChat("custom message formats in the URL are not supported")
	}
	dropIgnoredOptions(u)
	return u, s, nil
}

// dropIgnoredOptions removes what the library rejects, but has ignored in the versions that stored channels may be from.
func dropIgnoredOptions(u *url.URL) {
	options, malformed := url.ParseQuery(u.RawQuery)
	priority, _ := strconv.Atoi(options.Get("priority")) // the library rejects anything else
	switch {
	case u.Scheme == "rocketchat":
		u.RawQuery = ""
	case u.Scheme == "teams":
		maps.DeleteFunc(options, func(key string, _ []string) bool {
			return !slices.Contains([]string{"host", "title", "color"}, strings.ToLower(key))
		})
		u.RawQuery = options.Encode()
	case u.Scheme == "pushover" && (priority < -2 || priority > 1):
		options.Del("priority")
		u.RawQuery = options.Encode()
	case u.Scheme != "ntfy" && malformed != nil: // ntfy's actions contain semicolons
		u.RawQuery = options.Encode()
	}
}

// begin initializes a service with call as its HTTP client. The client is set both before and after Initialize, so that
// no service can use or restore its default client.
func begin(s types.Service, u *url.URL, call *caller) error {
	client, takes := s.(types.HTTPClientSetter)
	if !takes {
		return errNotSent // unreachable: all supported services accept a custom HTTP client
	}
	client.SetHTTPClient(call)
	err := s.Initialize(u, nil)
	client.SetHTTPClient(call)
	return err
}

// chat sends a message to a chat service. Delivery is judged by the responses that the HTTP client records, because the
// library reports some failures as success.
func (n *Notifier) chat(ctx context.Context, c *fsm.Channel, m message) error {
	raw, err := n.secret(ctx, c, "url")
	if err != nil {
		return err
	}
	u, s, err := chatURL(raw)
	if err != nil {
		return err
	}
	if !isPager(u.Scheme) {
		return n.post(ctx, c, raw, u, s, m)
	}
	for _, one := range incidents(m) {
		if err := n.post(ctx, c, raw, u, s, one); err != nil {
			return err // the retry also resends the incidents already delivered, but the service deduplicates them by key
		}
	}
	return nil
}

// post sends one message to the service at the URL u, which is the parsed form of raw.
func (n *Notifier) post(ctx context.Context, c *fsm.Channel, raw string, u *url.URL, s service, m message) error {
	call, made := n.caller(ctx, c), s.make()
	call.failFast = u.Scheme == "telegram"
	err := begin(made, u, call)
	if genie, is := made.(*opsgenie.Service); is && err == nil && m.resolves {
		closeOpsgenieAlert(call, genie.Config, m.incident)
	} else if err == nil {
		var params types.Params
		if s.params != nil {
			params = s.params(m)
		}
		err = made.Send(s.write(m), &params)
	}
	switch {
	case call.failed != nil:
		return call.delayed(masked(call.failed, raw, call.response))
	case err != nil && call.response != "":
		return masked(errs.New(errs.Unavailable, "%s rejected the message", u.Scheme), raw, call.response)
	case err != nil || !call.called:
		return errs.New(errs.Invalid, "the channel's URL is not valid for %s", u.Scheme).WithHint("set the URL again: kontiki channel set %s --chat-file -", c.Name)
	}
	return nil
}

// maxReason is how many bytes of a service's response are quoted in an error.
const maxReason = 200

// masked appends the service's response to err, with all parts of the URL masked.
func masked(err error, raw, answer string) error {
	e := errs.From(err)
	if answer = errs.ClipTo(errs.Line(secret.NewMasker(parts(raw)).Mask(answer)), maxReason); answer == "" {
		return e
	}
	return errs.New(e.Code, "%s: %s", e.Message, answer).WithHint("%s", e.Hint)
}

// longWord is the length from which a word in a URL is treated as a secret. Passwords are masked at any length.
const longWord = 8

// parts returns the parts of a URL that may be secret, including those of a URL nested in it.
func parts(raw string) []string {
	all := []string{raw}
	if u, err := url.Parse(raw); err == nil {
		password, _ := u.User.Password()
		all = append(all, u.User.Username(), password)
	}
	if clear, err := url.QueryUnescape(raw); err == nil {
		raw = clear
	}
	for _, word := range strings.FieldsFunc(raw, func(r rune) bool { return strings.ContainsRune(":/?#[]@&=,;.-% ", r) }) {
		if len(word) >= longWord {
			all = append(all, word)
		}
	}
	return all
}
