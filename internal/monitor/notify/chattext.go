package notify

import (
	"html"
	"strings"
)

// joiner is a character without width, at which no line breaks. It keeps programs from finding a mention or a link where it stands.
const joiner = "\u2060"

// write gives the message as the service shows it, cut at whole lines.
func (s service) write(m message) string {
	var lines []string
	if s.params == nil || s.params(m)["title"] == "" {
		lines = append(lines, m.title)
	}
	for _, it := range m.items {
		lines = append(lines, s.text(domainless(unlinked(it.text))))
		if it.next != "" {
			lines = append(lines, "Next: "+s.text(unlinked(it.next)))
		}
	}
	if m.more != "" {
		lines = append(lines, m.more)
	}
	if m.cluster != "" {
		lines = append(lines, s.text(footer(m)))
	}
	out := ""
	for i, l := range lines {
		if i > 0 && len(out)+len(l)+len("\n…") > s.most {
			return out + "\n…"
		}
		if i > 0 {
			out += "\n"
		}
		out += l
	}
	return out
}

// unlinked keeps programs from finding mentions and links in a text.
func unlinked(s string) string {
	return strings.NewReplacer("@", "@"+joiner, "://", ":"+joiner+"//").Replace(s)
}

// domainless keeps them from making links of domains. What to do next is left as it is: it has commands to copy.
func domainless(s string) string {
	var out strings.Builder
	for i, r := range s {
		out.WriteRune(r)
		if r == '.' && i > 0 && i+1 < len(s) && s[i-1] != ' ' && (s[i+1] >= 0x80 || s[i+1]|0x20 >= 'a' && s[i+1]|0x20 <= 'z') {
			out.WriteString(joiner)
		}
	}
	return out.String()
}

// bare is for services without markup. Some programs find commands in angle brackets all the same.
func bare(s string) string { return strings.ReplaceAll(s, "<", "<"+joiner) }

// code is for services with Markdown, or nearly so: within code there is no markup. The character that ends code is replaced by one that
// looks the same.
func code(s string) string { return "`" + bare(strings.ReplaceAll(s, "`", "\u02cb")) + "`" }

// slackCode is code for Slack, which looks for its own commands in angle brackets first.
func slackCode(s string) string {
	return "`" + strings.NewReplacer("&", "&amp;", "<", "&lt;", ">", "&gt;", "`", "\u02cb").Replace(s) + "`"
}

func htmlCode(s string) string { return "<code>" + html.EscapeString(s) + "</code>" }

// markdown is for Markdown without code.
func markdown(s string) string {
	var out strings.Builder
	for _, r := range bare(s) {
		if strings.ContainsRune("\\`*_{}[]()#+-!|~>", r) {
			out.WriteByte('\\')
		}
		out.WriteRune(r)
	}
	return out.String()
}
