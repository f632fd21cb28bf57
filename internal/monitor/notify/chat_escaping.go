package notify

import (
	"html"
	"strings"

	"kontiki/fsm"
)

// joiner is the zero-width word joiner. Inserting it stops chat clients from detecting a mention or link.
const joiner = "\u2060"

// write formats a message for the service. To make it fit, it shortens long items down to maxText before it omits lines.
func (s service) write(m message) string {
	for limit := fsm.MaxAlertText; ; limit -= maxText / 4 {
		if text, complete := s.format(m, limit); complete && len(text) <= s.most || limit <= maxText {
			return text
		}
	}
}

// format formats a message with items of limit bytes, truncated at a line boundary.
func (s service) format(m message, limit int) (text string, complete bool) {
	var lines []string
	if s.params == nil || s.params(m)["title"] == "" {
		lines = append(lines, m.title)
	}
	for _, it := range m.items {
		it = it.clip(limit)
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
	out, link := "", m.link()
	if link != "" {
		link = "\n" + link
	}
	for i, l := range lines {
		if i > 0 && len(out)+len(l)+len("\n…")+len(link) > s.most {
			return out + "\n…" + link, false
		}
		if i > 0 {
			out += "\n"
		}
		out += l
	}
	return out + link, true
}

// unlinked stops chat clients from detecting mentions and links in a text.
func unlinked(s string) string {
	return strings.NewReplacer("@", "@"+joiner, "://", ":"+joiner+"//").Replace(s)
}

// domainless stops chat clients from linking domain names. It is not applied to hints, which contain commands to copy.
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

// bare escapes text for services without markup. Some clients still interpret angle brackets.
func bare(s string) string { return strings.ReplaceAll(s, "<", "<"+joiner) }

// code wraps text in a Markdown code span, where markup is ignored. Backticks are replaced with a lookalike.
func code(s string) string { return "`" + bare(strings.ReplaceAll(s, "`", "\u02cb")) + "`" }

// slackCode wraps text in a code span for Slack, which interprets angle brackets even in code spans.
func slackCode(s string) string {
	return "`" + strings.NewReplacer("&", "&amp;", "<", "&lt;", ">", "&gt;", "`", "\u02cb").Replace(s) + "`"
}

func htmlCode(s string) string { return "<code>" + html.EscapeString(s) + "</code>" }

// markdown escapes text for Markdown without code spans.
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
