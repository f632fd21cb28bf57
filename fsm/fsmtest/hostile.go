package fsmtest

// Markup is HTML that a browser would execute unless it is escaped.
const Markup = `"><script>alert(1)</script><img src=x onerror=alert(2)>`

// Mentions contains chat mentions, links, markup, code and line terminators, and a bidirectional override.
const Mentions = "@everyone @all @room <!channel> <users/all> <@U123> [a](https://evil.example.org) <https://evil.example.org|b> evil.example.org **x** _y_ `z` ```\n<b>c</b> \u202etxt.exe"

// Effects lists the parts of Mentions that must not reach a chat service unescaped.
var Effects = []string{"@everyone", "@all", "@room", "<!channel>", "<users/all>", "<@U123>", "://evil", ".example.org|", "evil.example.org", "`z`", "```", "<b>c", "\u202e"}

// Hostile lists injection attempts for free-text fields. Each must be displayed as plain text everywhere.
var Hostile = []string{
	Markup, Mentions,
	`</bdi></li></ul></textarea></title><style>*{display:none}</style><a href="javascript:alert(3)" onclick=alert(4)>x</a>`,
	`=HYPERLINK("https://evil.example.org";"x")`, "+1+1", "-1+1", "@SUM(1)", "x; =1+1", "\t=1+1", "\uff1d1+1",
	"x\r\n=1+1\r\nBcc: all@example.org\r\n\r\n<b>new</b>",
	"{{.Secrets}} ${HOME} $(id) %s%n <!--",
	"'; DROP TABLE alerts; --",
	"\x1b[31mred\x1b[0m\x00 \u2066\u202egpj.exe",
}
