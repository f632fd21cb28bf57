package cli

import (
	"slices"
	"strings"
)

// Style is the parameter of an ANSI escape sequence that sets the appearance of text.
type Style string

const (
	plain  Style = ""
	bold   Style = "1"
	Red    Style = "31"
	green  Style = "32"
	yellow Style = "33"
)

// ResetStyle ends all styles.
const ResetStyle = "\x1b[0m"

// Colorizer applies styles to text. A false colorizer leaves text unchanged.
type Colorizer bool

// OutColor and ErrColor return the colorizers for standard output and standard error.
func (a *App) OutColor() Colorizer { return Colorizer(a.Screen && a.ColorAllowed()) }

// ErrColor returns the Colorizer for standard error.
func (a *App) ErrColor() Colorizer { return Colorizer(a.ErrScreen && a.ColorAllowed()) }

// ColorAllowed reports whether the environment permits color. See https://no-color.org.
func (a *App) ColorAllowed() bool { return a.Getenv("NO_COLOR") == "" && !a.dumbTerminal() }

// dumbTerminal reports whether the terminal prints escape sequences instead of interpreting them.
func (a *App) dumbTerminal() bool { return a.Getenv("TERM") == "dumb" }

// Paint returns text in the given style.
func (c Colorizer) Paint(s Style, text string) string {
	if !c || s == plain || text == "" {
		return text
	}
	return "\x1b[" + string(s) + "m" + text + ResetStyle
}

// prefixStyles are the styles of the words that begin the lines of plans and messages.
var prefixStyles = map[string]Style{"+": green, "-": Red, "~": yellow, "!": yellow, "warning:": yellow, "critical:": Red, "next:": bold, "Deployed": green}

// Message styles the first word of each line.
func (c Colorizer) Message(text string) string {
	lines := strings.Split(text, "\n")
	for i, line := range lines {
		word, _, _ := strings.Cut(strings.TrimLeft(line, " "), " ")
		lines[i] = strings.Replace(line, word, c.Paint(prefixStyles[word], word), 1)
	}
	return strings.Join(lines, "\n")
}

// statusStyle returns the style of a table cell in the column or row with the given name. Only a status is colored, so
// that a project named "failed" is not.
func statusStyle(name, cell string) Style {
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
		return Red
	}
	return plain
}
