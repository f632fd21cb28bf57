package cli

import (
	"encoding/json"
	"fmt"
	"strings"
	"time"
	"unicode"

	"kontiki/api"
	"kontiki/client"
	"kontiki/fsm"
	"kontiki/internal/base/bytesize"
)

// Say prints a message to standard error, unless --json is set.
func (a *App) Say(format string, args ...any) {
	if !a.JSON {
		fmt.Fprintln(a.Err, a.ErrColor().Message(Visible(fmt.Sprintf(format, args...))))
	}
}

// Notice is like say, but with --json it prints the message as JSON.
func (a *App) Notice(format string, args ...any) {
	if !a.JSON {
		a.Say(format, args...)
		return
	}
	line, _ := json.Marshal(map[string]string{"notice": fmt.Sprintf(format, args...)}) // strings always encode
	fmt.Fprintln(a.Err, string(line))
}

// Visible replaces control and bidirectional formatting characters, except newlines, because the text may come from
// untrusted users.
func Visible(text string) string {
	return strings.Map(func(r rune) rune {
		if r != '\n' && (unicode.IsControl(r) || unicode.Is(unicode.Bidi_Control, r)) {
			return unicode.ReplacementChar
		}
		return r
	}, text)
}

// Result prints the result of a command: v with --json, and otherwise a message.
func (a *App) Result(v any, format string, args ...any) error {
	if a.JSON {
		return a.PrintJSON(v)
	}
	a.Say(format, args...)
	return nil
}

// PrintJSON writes one line of JSON to standard output.
func (a *App) PrintJSON(v any) error {
	enc := json.NewEncoder(a.Out)
	enc.SetEscapeHTML(false)
	if err := enc.Encode(v); err != nil {
		return fmt.Errorf("failed to write output: %w", err)
	}
	return nil
}

// Items is the JSON form of a list.
type Items[T any] struct {
	Items []T `json:"items"`
}

// ListAll fetches a list page by page and returns up to limit items, or all if limit is 0.
func ListAll[T any](limit int, list func(client.List) (api.Page[T], error)) (all []T, err error) {
	for one, err := range client.All(list) {
		if err != nil {
			return nil, err
		}
		if all = append(all, one); len(all) == limit {
			break
		}
	}
	return all, nil
}

// PrintList writes a list as one JSON document or as a table.
func PrintList[T any](a *App, list []T, head []string, row func(T) []string) error {
	if a.JSON {
		if list == nil {
			list = []T{}
		}
		return a.PrintJSON(Items[T]{list})
	}
	rows := make([][]string, len(list))
	for i, item := range list {
		rows[i] = row(item)
	}
	return a.Table(head, rows)
}

// Age formats the time since t, such as "5m ago".
func Age(t fsm.Time) string {
	if t == 0 {
		return "-"
	}
	d := max(0, time.Since(t.Std()))
	switch {
	case d < time.Minute:
		return fmt.Sprintf("%ds ago", int(d.Seconds()))
	case d < time.Hour:
		return fmt.Sprintf("%dm ago", int(d.Minutes()))
	case d < 48*time.Hour:
		return fmt.Sprintf("%dh ago", int(d.Hours()))
	}
	return fmt.Sprintf("%dd ago", int(d.Hours()/24))
}

// Size formats a number of bytes.
func Size(n int64) string { return bytesize.Format(n) }

// Count formats n with the singular or plural of a noun.
func Count(n int, one, many string) string {
	if n == 1 {
		return "1 " + one
	}
	return fmt.Sprintf("%d %s", n, many)
}

// OrDash returns s, or "-" if s is empty.
func OrDash(s string) string {
	if s == "" {
		return "-"
	}
	return s
}

// Clock formats t as a local time of day.
func Clock(t fsm.Time) string { return t.Std().Local().Format("15:04:05") }

// ShortTime formats t in local time, without the date if it is less than 12 hours away.
func ShortTime(t fsm.Time) string {
	at := t.Std().Local()
	if time.Until(at) < 12*time.Hour {
		return at.Format("15:04")
	}
	return at.Format("2006-01-02 15:04")
}

// Warn prints a warning to standard error, unless --json is set.
func (a *App) Warn(what string) { a.Say("warning: %s", what) }

// HelpWidth is the maximum width of help text, in columns.
const HelpWidth = 100

// FirstNames lists the first few names and counts the rest.
func FirstNames(all []string) string {
	const limit = 5
	names := strings.Join(all[:min(len(all), limit)], ", ")
	if len(all) > limit {
		names += fmt.Sprintf(" and %d more", len(all)-limit)
	}
	return names
}
