package cmd

import (
	"slices"
	"strings"
)

// style is the parameter of an ANSI escape sequence that sets the appearance of text.
type style string

const (
	plain  style = ""
	bold   style = "1"
	red    style = "31"
	green  style = "32"
	yellow style = "33"
)

// resetStyle ends all styles.
const resetStyle = "\x1b[0m"

// colorizer applies styles to text. A false colorizer leaves text unchanged.
type colorizer bool

// outColor and errColor return the colorizers for standard output and standard error.
func (a *app) outColor() colorizer { return colorizer(a.Screen && a.colorAllowed()) }
func (a *app) errColor() colorizer { return colorizer(a.ErrScreen && a.colorAllowed()) }

// colorAllowed reports whether the environment permits color. See https://no-color.org.
func (a *app) colorAllowed() bool { return a.Getenv("NO_COLOR") == "" && !a.dumbTerminal() }

// dumbTerminal reports whether the terminal prints escape sequences instead of interpreting them.
func (a *app) dumbTerminal() bool { return a.Getenv("TERM") == "dumb" }

func (c colorizer) paint(s style, text string) string {
	if !c || s == plain || text == "" {
		return text
	}
	return "\x1b[" + string(s) + "m" + text + resetStyle
}

// prefixStyles are the styles of the words that begin the lines of plans and messages.
var prefixStyles = map[string]style{"+": green, "-": red, "~": yellow, "!": yellow, "warning:": yellow, "critical:": red, "next:": bold, "Deployed": green}

// message styles the first word of each line.
func (c colorizer) message(text string) string {
	lines := strings.Split(text, "\n")
	for i, line := range lines {
		word, _, _ := strings.Cut(strings.TrimLeft(line, " "), " ")
		lines[i] = strings.Replace(line, word, c.paint(prefixStyles[word], word), 1)
	}
	return strings.Join(lines, "\n")
}

// statusStyle returns the style of a table cell in the column or row with the given name. Only a status is colored, so
// that a project named "failed" is not.
func statusStyle(name, cell string) style {
	if !slices.Contains([]string{"health", "result", "severity", "state", "status"}, strings.ToLower(name)) {
		return plain
	}
	if end := strings.IndexAny(cell, " ,:"); end >= 0 {
		cell = cell[:end]
	}
	switch cell {
	case "ok", "healthy", "active", "ready", "done", "complete", "streaming":
		return green
	case "warning", "degraded", "unknown", "draining", "incomplete":
		return yellow
	case "critical", "unhealthy", "failed", "lost", "missing", "refused":
		return red
	}
	return plain
}
