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

// urlPassword finds it before the host, in what need not be a URL that can be read.
var urlPassword = regexp.MustCompile(`^[a-zA-Z]+://[^/?#]*:[^/?#]*@`)

// hasPassword reports whether a connection string has a password in it; one that cannot be read has it sooner than not.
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

// loadMirror reads where the state is mirrored to. No message shows what stands in a connection string: it may be secret.
func (n *nodeConfig) loadMirror() error {
	dsn, file := n.values["postgres"], n.values["postgres_password_file"]
	switch {
	case slices.Contains(n.missing(), "postgres"):
		return nil // the node warns of that, and starts
	case dsn.Text == "" && file.Text != "":
		return usage("give postgres too, or leave it out", "%s: there is no database that the password is for", file.Origin)
	case dsn.Text == "":
		return nil
	case strings.HasPrefix(dsn.Origin, "--") && hasPassword(dsn.Text):
		return usage("give the password in a file, with --postgres-password-file, or the whole in the environment variable "+envName("postgres"),
			"%s: a password on the command line can be read by everybody on this machine", dsn.Origin)
	}
	n.mirror = node.MirrorConfig{DSN: dsn.Text}
	if file.Text != "" {
		content, err := os.ReadFile(file.Text)
		if err != nil {
			return usage("name a file that this user can read", "%s: read the password: %v", file.Origin, err)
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
