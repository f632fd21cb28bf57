package project

import (
	"regexp"
	"strings"
	"unicode"

	"kontiki/cmd/internal/cli"
)

// colorCodes matches escape sequences that only change the color or style of text, except the sequence that makes text
// invisible.
var colorCodes = func() *regexp.Regexp {
	const one = `(?:0?[0-7]|2[1-79]|[34][0-79]|9[0-7]|10[0-7]|[34]8;5;\d{1,3}|[34]8;2;\d{1,3};\d{1,3};\d{1,3})`
	return regexp.MustCompile(`\x1b\[(?:` + one + `(?:;` + one + `)*)?m`)
}()

// forTerminal makes a log line safe for a terminal. Colors are kept and reset at the end of the line; all other control
// characters are replaced with visible symbols.
func forTerminal(line string) string {
	line = strings.TrimSuffix(line, "\r")
	var out strings.Builder
	from := 0
	for _, at := range colorCodes.FindAllStringIndex(line, -1) {
		out.WriteString(escapeControls(line[from:at[0]]))
		out.WriteString(line[at[0]:at[1]])
		from = at[1]
	}
	out.WriteString(escapeControls(line[from:]))
	if from > 0 {
		out.WriteString(cli.ResetStyle)
	}
	return out.String()
}

// escapeControls replaces control characters with their Unicode control pictures.
func escapeControls(text string) string {
	const pictures, deleted = 0x2400, 0x2421
	return strings.Map(func(r rune) rune {
		switch {
		case r == '\t':
			return r
		case r < ' ':
			return pictures + r
		case r == 0x7f:
			return deleted
		case unicode.IsControl(r) || unicode.Is(unicode.Bidi_Control, r):
			return unicode.ReplacementChar
		}
		return r
	}, text)
}
