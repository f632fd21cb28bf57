package rest

import (
	"net/url"
	"slices"
	"strconv"
	"strings"
	"time"

	"kontiki/api"
	"kontiki/errs"
	"kontiki/fsm"
	"kontiki/internal/base/input"
)

func Unauthorized(why string) error {
	return errs.New(errs.Unauthorized, "%s", why).WithHint("send the header Authorization: Bearer <token>")
}

// Instant parses a parameter as an RFC 3339 time, or as a duration before now. It returns 0 if the parameter is absent.
func (p Params) Instant(name string) (fsm.Time, error) {
	text, ok := p[name]
	if !ok {
		return 0, nil
	}
	if at, err := time.Parse(time.RFC3339, text); err == nil && at.Year() > 1970 {
		return fsm.Time(at.UnixMilli()), nil
	}
	if d, err := api.ParseSpan(text); err == nil {
		return fsm.Time(time.Now().Add(-d).UnixMilli()), nil
	}
	return 0, errs.New(errs.Invalid, "invalid %s %q", name, errs.Clip(text)).WithField(name).
		WithHint("use a duration such as 10m, or a time such as 2006-01-02T15:04:05Z")
}

// Params holds the query parameters. Each may appear only once.
type Params map[string]string

// ParamConsistent requests a linearizable read. Every authenticated read accepts it.
const ParamConsistent = "consistent"

// ParseQuery parses the query and rejects parameters that the route does not accept. A token in the URL gets its own
// error, because URLs end up in logs and histories.
func (c *Call) ParseQuery() error {
	raw := c.Request.URL.RawQuery
	if raw == "" {
		return nil
	}
	values, err := url.ParseQuery(raw)
	for _, name := range []string{"token", "access_token"} {
		if values.Has(name) {
			return Unauthorized("tokens are not accepted in the URL, where they could be logged").(*errs.Error).WithField(name)
		}
	}
	if err != nil {
		return errs.New(errs.Invalid, "invalid query string").WithHint("escape special characters as %%XX")
	}
	if c.Route.Method == "" {
		return nil // unknown route; its handler reports that
	}
	known := c.Route.Query
	if !c.Route.Write && !c.Route.Public {
		known = append(slices.Clip(known), ParamConsistent)
	}
	c.Query = make(Params, len(values))
	for name, v := range values {
		if !slices.Contains(known, name) {
			return UnknownName("parameter", name, name, known)
		}
		if len(v) != 1 {
			return errs.New(errs.Invalid, "the parameter %s occurs %d times", name, len(v)).WithField(name).WithHint("specify the parameter only once")
		}
		if !fsm.Printable(v[0]) {
			return errs.New(errs.Invalid, "the parameter %s contains control characters or invalid UTF-8", name).WithField(name).
				WithHint("remove those characters from the parameter")
		}
		c.Query[name] = v[0]
	}
	return nil
}

// Flag parses a boolean parameter.
func (p Params) Flag(name string) (bool, error) {
	switch p[name] {
	case "", "false", "0":
		return false, nil
	case "true", "1":
		return true, nil
	}
	return false, errs.New(errs.Invalid, "invalid %s %q", name, errs.Clip(p[name])).WithField(name).WithHint("use true or false")
}

// Number parses an integer parameter between lowest and highest. It returns def if the parameter is absent.
func (p Params) Number(name string, def, lowest, highest int) (int, error) {
	s, ok := p[name]
	if !ok {
		return def, nil
	}
	n, err := strconv.Atoi(s)
	if err != nil || n < lowest || n > highest {
		return 0, errs.New(errs.Invalid, "invalid %s %q", name, errs.Clip(s)).WithField(name).
			WithHint("use a number from %d to %d", lowest, highest)
	}
	return n, nil
}

// Duration parses a positive duration. It returns def if the parameter is absent.
func (p Params) Duration(name string, def fsm.Millis) (fsm.Millis, error) {
	s, ok := p[name]
	if !ok {
		return def, nil
	}
	d, err := input.Duration(s)
	if err != nil || d < time.Millisecond {
		return 0, errs.New(errs.Invalid, "invalid %s %q", name, errs.Clip(s)).WithField(name).WithHint("use a duration such as 30s")
	}
	return fsm.Millis(d.Milliseconds()), nil
}

// OneOf parses a parameter that must be one of words. It returns "" if the parameter is absent.
func OneOf[T ~string](p Params, name string, words []T) (T, error) {
	s, ok := p[name]
	if !ok {
		return "", nil
	}
	if slices.Contains(words, T(s)) {
		return T(s), nil
	}
	list := make([]string, len(words))
	for i, w := range words {
		list[i] = string(w)
	}
	return "", errs.New(errs.Invalid, "invalid %s %q", name, errs.Clip(s)).WithField(name).WithHint("use one of: %s", strings.Join(list, ", "))
}

// UnknownName returns the error for an unknown name, with a suggestion if a known name is similar.
func UnknownName(what, name, path string, known []string) error {
	e := errs.New(errs.UnknownField, "unknown %s %q", what, errs.Clip(name)).WithField(errs.Clip(path))
	if near := errs.Nearest(name, known); near != "" {
		return e.WithHint("did you mean %s", near)
	}
	if len(known) == 0 {
		return e.WithHint("this endpoint does not accept query parameters")
	}
	return e.WithHint("valid names: %s", strings.Join(known, ", "))
}
