package source

import (
	"cmp"
	"fmt"
	"net"
	"net/netip"
	"net/url"
	"path"
	"regexp"
	"strings"
	"unicode"

	"kontiki/errs"
)

// GitRules define which repositories may be cloned, and the download limit.
type GitRules struct {
	Local   bool  // allow repositories on this node's own disk
	Private bool  // allow servers at loopback, private and other non-public addresses
	Limit   int64 // maximum bytes received for one clone, including submodules and LFS; 0 means 1 GiB
}

const (
	maxGitURL   = 2048
	maxRef      = 250
	urlHint     = "use https://host/path, ssh://git@host/path or git@host:path"
	defaultHTTP = "443"
	defaultSSH  = "22"
)

// gitURL is a parsed repository URL.
type gitURL struct {
	scheme string // https, ssh or file
	user   string // ssh only
	host   string // lower case, without brackets
	port   string // empty only for file
	path   string // as sent to the server; for file, a cleaned absolute path
}

// CheckGit validates a URL and a ref without using the network. Resolved addresses are checked again on every
// connection. The error code is Invalid, or Policy if the cluster settings forbid the URL; the field is git.url or
// git.ref.
func CheckGit(address, ref string, rules GitRules) error {
	u, err := parseGitURL(address)
	if err == nil {
		err = u.permitted(rules)
	}
	if err == nil && ref != "" {
		err = checkRef(ref)
	}
	return err
}

// helper matches git's remote helper syntax, which runs an external program.
var helper = regexp.MustCompile(`^[A-Za-z0-9+.-]*::`)

var scpLike = regexp.MustCompile(`^(?:([A-Za-z0-9._][A-Za-z0-9._-]*)@)?([A-Za-z0-9][A-Za-z0-9.-]*):([^/:][^:]*|/.*)$`)

func parseGitURL(address string) (gitURL, error) {
	switch {
	case address == "":
		return gitURL{}, badURL(address, "the value is empty")
	case len(address) > maxGitURL:
		return gitURL{}, badURL(address[:60], fmt.Sprintf("it is longer than %d bytes", maxGitURL))
	case address[0] == '-':
		return gitURL{}, badURL(address, "the value must not begin with a hyphen")
	case strings.ContainsFunc(address, func(r rune) bool { return isDeceptiveRune(r) || unicode.IsSpace(r) || r == unicode.ReplacementChar }):
		return gitURL{}, badURL(address, "the value contains a space or a control character")
	case helper.MatchString(address):
		return gitURL{}, badURL(address, "remote helpers such as ext:: are not supported")
	case strings.HasPrefix(address, "/"):
		return localURL(address, address)
	case !strings.Contains(address, "://"):
		return parseSCP(address)
	}
	return parseSchemeURL(address)
}

func parseSCP(address string) (gitURL, error) {
	m := scpLike.FindStringSubmatch(address)
	if m == nil || strings.Contains(m[3], "@") {
		return gitURL{}, badURL(address, "not a repository URL")
	}
	if m[3][0] == '-' {
		return gitURL{}, badURL(address, "the URL's path must not begin with a hyphen")
	}
	return gitURL{scheme: "ssh", user: m[1], host: strings.ToLower(m[2]), port: defaultSSH, path: m[3]}, nil
}

func parseSchemeURL(address string) (gitURL, error) {
	u, err := url.Parse(address)
	if err != nil {
		return gitURL{}, badURL(address, "not a valid URL")
	}
	_, hasPassword := u.User.Password()
	switch {
	case u.Scheme == "file":
		if u.Host != "" && u.Host != "localhost" || u.User != nil || u.RawQuery != "" || u.Fragment != "" {
			return gitURL{}, badURL(address, "a local repository URL must contain only a path")
		}
		return localURL(address, u.Path)
	case u.Scheme != "https" && u.Scheme != "ssh":
		return gitURL{}, badURL(address, fmt.Sprintf("the scheme %s is not allowed", u.Scheme))
	case u.User != nil && (u.Scheme == "https" && !namesOwner(u) || hasPassword):
		return gitURL{}, badURL(address, "the URL must not contain credentials").WithHint("store the credentials with kontiki credential set, and specify that credential")
	case u.RawQuery != "" || u.ForceQuery || u.Fragment != "":
		return gitURL{}, badURL(address, "the URL must not have a query or a fragment")
	case u.Hostname() == "" || u.Hostname()[0] == '-' || strings.ContainsAny(u.Hostname(), "%,"):
		return gitURL{}, badURL(address, "the URL has no valid host")
	case strings.HasPrefix(u.User.Username(), "-"):
		return gitURL{}, badURL(address, "the URL's username must not begin with a hyphen")
	case strings.Trim(u.Path, "/") == "":
		return gitURL{}, badURL(address, "the URL has no path")
	}
	port := u.Port()
	port = cmp.Or(port, map[string]string{"https": defaultHTTP, "ssh": defaultSSH}[u.Scheme])
	found := gitURL{scheme: u.Scheme, user: u.User.Username(), host: strings.ToLower(u.Hostname()), port: port, path: u.Path}
	if u.Scheme == "https" {
		found.user, found.path = "", strings.TrimSuffix(u.EscapedPath(), "/")
	}
	return found, nil
}

// namesOwner reports whether the URL's user equals the first path element. Azure DevOps shows URLs such as
// https://team@dev.azure.com/team/…, which contain no secret.
func namesOwner(u *url.URL) bool {
	owner, _, _ := strings.Cut(strings.TrimPrefix(u.Path, "/"), "/")
	return owner != "" && strings.EqualFold(u.User.Username(), owner)
}

func localURL(address, p string) (gitURL, error) {
	if !path.IsAbs(p) || path.Clean(p) != strings.TrimSuffix(p, "/") {
		return gitURL{}, badURL(address, "a local repository needs an absolute path with no \".\" or \"..\" components")
	}
	return gitURL{scheme: "file", path: path.Clean(p)}, nil
}

// permitted applies the rules that can be checked without a DNS lookup.
func (u gitURL) permitted(rules GitRules) error {
	if u.scheme == "file" {
		if rules.Local {
			return nil
		}
		return errs.New(errs.Policy, "git url %q: the cluster does not allow repositories on a node's disk", u.path).WithField("git.url").
			WithHint("an administrator can allow local repositories: kontiki settings set sources.local=true")
	}
	ip, err := netip.ParseAddr(u.host)
	if err != nil && (u.host == "localhost" || strings.HasSuffix(u.host, ".localhost")) {
		ip, err = netip.IPv6Loopback(), nil
	}
	if err == nil {
		if refused := checkAllowed(u.host, ip, rules.Private); refused != nil {
			return refused.WithField("git.url")
		}
	}
	return nil
}

// PlainURL removes the redundant owner name from the user part of a URL that CheckGit accepts.
func PlainURL(address string) string {
	u, err := url.Parse(address)
	if err != nil || u.Scheme != "https" || u.User == nil || !namesOwner(u) {
		return address
	}
	u.User = nil
	return u.String()
}

func badURL(address, why string) *errs.Error {
	return errs.New(errs.Invalid, "git url %+q: %s", redactURLs(credentials.ReplaceAllString(address, "${1}***@")), why).WithField("git.url").WithHint("%s", urlHint)
}

// isServer reports whether a credential's server matches u. The server may omit the port if u uses the default port.
func (u gitURL) isServer(server string) bool {
	server = strings.ToLower(server)
	usual := map[string]string{"https": defaultHTTP, "ssh": defaultSSH}[u.scheme]
	return server == net.JoinHostPort(u.host, u.port) || u.port == usual && (server == u.host || server == "["+u.host+"]")
}

func (u gitURL) String() string {
	switch u.scheme {
	case "file":
		return u.path
	case "ssh":
		host := u.host
		if u.port != defaultSSH {
			host = net.JoinHostPort(u.host, u.port)
		}
		return "ssh://" + host + "/" + strings.TrimPrefix(u.path, "/")
	}
	return "https://" + u.authority() + u.path
}

func (u gitURL) isIPv6() bool { return strings.Contains(u.host, ":") }

func (u gitURL) authority() string {
	host := u.host
	if strings.Contains(host, ":") {
		host = "[" + host + "]"
	}
	if u.port == defaultHTTP {
		return host
	}
	return host + ":" + u.port
}

// checkRef validates a branch, tag or commit against git's naming rules.
func checkRef(ref string) error {
	bad := func(why string) error {
		return errs.New(errs.Invalid, "git ref %+q: %s", ref[:min(len(ref), maxRef)], why).WithField("git.ref").
			WithHint("specify a plain branch name, tag name or commit hash")
	}
	switch {
	case len(ref) > maxRef:
		return bad(fmt.Sprintf("it is longer than %d bytes", maxRef))
	case ref[0] == '-':
		return bad("the value must not begin with a hyphen")
	case strings.ContainsFunc(ref, func(r rune) bool { return isDeceptiveRune(r) || strings.ContainsRune(" ~^:?*[\\\x7f\ufffd", r) }):
		return bad("the name contains a character that is not allowed in a git ref")
	case strings.Contains(ref, "..") || strings.Contains(ref, "@{") || ref == "@" || strings.HasSuffix(ref, "."):
		return bad("revision expressions are not supported")
	}
	for part := range strings.SplitSeq(ref, "/") {
		if part == "" || part[0] == '.' || strings.HasSuffix(part, ".lock") {
			return bad("a path component of the ref is empty, starts with a dot or ends in .lock")
		}
	}
	return nil
}

var (
	userinfo = regexp.MustCompile(`([A-Za-z][A-Za-z0-9+.-]*://)[^/\s"'@]*(?:@[^/\s"'@]*)*@|^[^/\s"'@]*:[^/\s"'@]*@`)
	// credentials matches everything before the last @ of a single URL, because a password may contain any character.
	credentials = regexp.MustCompile(`(?s)^([A-Za-z][A-Za-z0-9+.-]*://)?.*@`)
	query       = regexp.MustCompile(`([A-Za-z][A-Za-z0-9+.-]*://[^\s"?]*\?)[^\s"]*`)
)

// redactURLs removes secrets from the URLs in text: the user, the password, and the query, which holds the signature of
// a presigned URL.
func redactURLs(text string) string {
	return query.ReplaceAllString(userinfo.ReplaceAllString(text, "${1}***@"), "${1}***")
}
