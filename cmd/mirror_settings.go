package cmd

import (
	"net/url"
	"os"
	"regexp"
	"slices"
	"strings"

	"kontiki/errs"
	"kontiki/internal/base/textfile"
	"kontiki/node"
)

// keywordPassword finds the password among key=value pairs.
var keywordPassword = regexp.MustCompile(`(?i)(^|\s)password\s*=`)

// urlPassword finds a password before the host, even in a URL that does not parse.
var urlPassword = regexp.MustCompile(`^[a-zA-Z]+://[^/?#]*:[^/?#]*@`)

// hasPassword reports whether a connection string contains a password. For a malformed string it errs toward true.
func hasPassword(dsn string) bool {
	if urlPassword.MatchString(dsn) || keywordPassword.MatchString(dsn) {
		return true
	}
	u, err := url.Parse(dsn)
	if err != nil {
		return strings.Contains(strings.ToLower(dsn), "password=")
	}
	for name := range u.Query() {
		if strings.EqualFold(name, "password") {
			return true
		}
	}
	return false
}

// loadMirror reads the mirror settings. Errors never include the connection string, which may contain a secret.
func (n *nodeConfig) loadMirror() error {
	dsn, file := n.values["postgres"], n.values["postgres_password_file"]
	switch {
	case slices.Contains(n.missing(), "postgres"):
		return nil // the node logs a warning and starts
	case dsn.Text == "" && file.Text != "":
		return usage("set postgres too, or remove this setting", "%s: a password is set, but no database", file.Origin)
	case dsn.Text == "":
		return nil
	case strings.HasPrefix(dsn.Origin, "--") && hasPassword(dsn.Text):
		return usage("pass the password with --postgres-password-file, or the entire URL in the environment variable "+envName("postgres"),
			"%s: a password on the command line is visible to all users of this machine", dsn.Origin)
	}
	n.mirror = node.MirrorConfig{DSN: dsn.Text}
	if file.Text != "" {
		content, err := os.ReadFile(file.Text)
		if err != nil {
			return usage("specify a file that this user can read", "%s: read the password: %v", file.Origin, err)
		}
		if text, err := textfile.Decode(file.Text, content); err == nil { // PostgreSQL also accepts passwords in other encodings
			content = text
		}
		n.mirror.Password = strings.TrimRight(string(content), "\r\n")
		if n.mirror.Password == "" {
			return usage("write the password into it", "%s: the file is empty", file.Origin)
		}
	}
	if err := n.mirror.Check(); err != nil {
		e := errs.From(err)
		return usage(e.Hint, "%s: %s", dsn.Origin, e.Message)
	}
	return nil
}
