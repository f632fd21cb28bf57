package notify

import (
	"net/netip"
	"net/url"

	"kontiki/errs"
	"kontiki/fsm"
	"kontiki/internal/source"
)

// mostURL is how many bytes the URL of a channel has at most.
const mostURL = 2048

// CheckURL refuses a URL that a channel cannot have, and gives what people may know it by: a host, or the name of a chat service. project is
// that of the channel, "" for the cluster. It asks nobody, and no error repeats the URL, which may have a secret in it.
func (n *Notifier) CheckURL(kind fsm.ChannelKind, raw, project string) (string, error) {
	if len(raw) > mostURL || !fsm.Printable(raw) {
		return "", errs.New(errs.Invalid, "the URL is too long, or has control characters").WithField("url").WithHint("give at most %d bytes", mostURL)
	}
	if kind == fsm.ChannelChat {
		return checkChat(raw)
	}
	u, err := url.Parse(raw)
	if err != nil || u.Scheme != "https" && u.Scheme != "http" || u.Hostname() == "" || u.Fragment != "" {
		return "", errs.New(errs.Invalid, "that is no URL for a webhook").WithField("url").WithHint("give one such as https://hooks.example.org/kontiki")
	}
	if ip, err := netip.ParseAddr(u.Hostname()); err == nil && project != "" {
		if refused := source.CheckAddress("the webhook", ip, n.cfg.State().Settings().Sources.Private); refused != nil {
			return "", refused.WithField("url")
		}
	}
	return u.Host, nil
}
