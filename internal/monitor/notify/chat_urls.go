package notify

import (
	"net/url"
	"regexp"

	"kontiki/fsm"
)

// issuedURLs matches the webhook URLs that chat services issue, and says how to convert each to a chat channel URL.
var issuedURLs = []struct {
	form     *regexp.Regexp
	template string // replacement template for the groups that form captures; "" for Teams
	// generic is set if an ordinary webhook receiver could also have a URL of this form. Such a URL is converted only
	// for a chat channel, not for a webhook channel.
	generic bool
}{
	{regexp.MustCompile(`^https://hooks\.slack\.com/services/(\w+)/(\w+)/(\w+)/?$`), "slack://hook:$1-$2-$3@webhook", false},
	{regexp.MustCompile(`^https://(?:ptb\.|canary\.)?discord(?:app)?\.com/api(?:/v\d+)?/webhooks/(\d+)/([\w-]+)(?:/slack|/github)?/?(?:\?.*?(thread_id=\d+).*|\?.*)?$`), "discord://$2@$1?$3", false},
	{regexp.MustCompile(`^https://(chat\.googleapis\.com/v1/spaces/.+)$`), "googlechat://$1", false},
	{regexp.MustCompile(`^https://api\.telegram\.org/bot(\d+:[\w-]+)/sendMessage\?chat_id=([\w@-]+)$`), "telegram://$1@telegram?chats=$2", false},
	{regexp.MustCompile(`^https://(ntfy\.sh/[\w-]+)/?$`), "ntfy://$1", true},
	{regexp.MustCompile(`^https://([\w.:-]+)/hooks/([a-z0-9]{26})$`), "mattermost://$1/$2", true},
	{regexp.MustCompile(`^https://[\w.-]+\.(?:logic\.azure\.\w+|api\.powerplatform\.com)[:/]`), "", true},
}

// ChatURL converts a webhook URL that a chat service issued to the URL of a chat channel. ok is false for other URLs.
// A webhook channel is converted only if the service would reject Kontiki's webhooks.
func (*Notifier) ChatURL(kind fsm.ChannelKind, raw string) (converted string, ok bool) {
	for _, issued := range issuedURLs {
		switch {
		case kind == fsm.ChannelEmail, issued.generic && kind != fsm.ChannelChat, !issued.form.MatchString(raw):
		case issued.template == "":
			return "teams://?host=" + url.QueryEscape(raw), true
		default:
			return issued.form.ReplaceAllString(raw, issued.template), true
		}
	}
	return "", false
}
