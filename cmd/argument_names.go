package cmd

import (
	"net/url"
	"strings"

	"github.com/spf13/cobra"

	"kontiki/errs"
)

// argumentExamples holds an example value for each first argument that becomes part of an API path. It is keyed by the
// argument's name in the command's usage line.
var argumentExamples = map[string]string{
	"<project>":              "shop",
	"<name>":                 "shop",
	"<user>":                 "ann",
	"<host>":                 "shop.example.org",
	"<node>":                 "n1",
	"<deployment>":           "01JZ3V6C9E8M4T2B7QK5XWRD1N",
	"<token>":                "01JZ3V6C9E8M4T2B7QK5XWRD1N",
	"<project | deployment>": "shop",
	"[project | deployment]": "shop",
}

// checkNameArgument rejects a first argument that cannot be part of a URL path, because the API would only report an
// unknown route. The API itself validates the names of new objects.
func checkNameArgument(c *cobra.Command, args []string) error {
	_, what, _ := strings.Cut(c.Use, " ")
	if end := strings.IndexAny(what, ">]"); end >= 0 {
		if strings.HasPrefix(what[end+1:], "=") { // a name=value argument may contain anything
			return nil
		}
		what = what[:end+1]
	}
	example, named := argumentExamples[what]
	if !named || len(args) == 0 || c.Name() == "create" || isPathSegment(args[0]) {
		return nil
	}
	if u, err := url.Parse(args[0]); err == nil && u.Hostname() != "" && what == "<host>" {
		example = u.Hostname()
	}
	return invalidNameError("the "+strings.ReplaceAll(strings.Trim(what, "<>[]"), " | ", " or "), args[0], c.CommandPath()+" "+example)
}

// isPathSegment reports whether s can be a URL path segment.
func isPathSegment(s string) bool {
	return s != "" && s != "." && s != ".." && !strings.Contains(s, "/")
}

// invalidNameError returns the error for an argument that cannot be a name. Its exit code is the same as for an unknown name.
func invalidNameError(what, given, next string) error {
	err := errs.New(errs.NotFound, "%s cannot be %q", what, given)
	if given == "" {
		err = errs.New(errs.NotFound, "%s is empty", what)
	}
	return &exitError{code: ExitNotFound, err: err.WithHint("%s", next)}
}
