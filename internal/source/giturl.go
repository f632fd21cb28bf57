package source

import (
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

// GitRules say which repositories may be read, and how much of them.
type GitRules struct {
	Local   bool  // repositories on this node's own disk
	Private bool  // servers at loopback, private, link-local and other addresses that are not public
	Limit   int64 // bytes received for one clone, submodules and LFS included; 0 for 1 GiB
}

const (
	maxGitURL   = 2048
	maxRef      = 250
	urlHint     = "give https://host/path, ssh://git@host/path or git@host:path"
	defaultHTTP = "443"
	defaultSSH  = "22"
)

// gitURL is where a repository is.
type gitURL struct {
	scheme string // https, ssh or file
	user   string // of ssh
	host   string // lower case, without brackets
	port   string // never "" but for file
	path   string // as the server gets it; of file a cleaned absolute path
}

// CheckGit refuses addresses and refs that are not to be cloned, before anything is asked of anybody. What a name
// resolves to is judged again at every connection. The codes are Invalid and, where it is for the cluster's rules to
// allow it, Policy; the field is git.url or git.ref.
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

// helper is how git is told to run a program in place of a transport.
var helper = regexp.MustCompile(`^[A-Za-z0-9+.-]*::`)

var scpLike = regexp.MustCompile(`^(?:([A-Za-z0-9._][A-Za-z0-9._-]*)@)?([A-Za-z0-9][A-Za-z0-9.-]*):([^/:][^:]*|/.*)$`)

func parseGitURL(address string) (gitURL, error) {
	switch {
	case address == "":
		return gitURL{}, badURL(address, "it is empty")
	case len(address) > maxGitURL:
		return gitURL{}, badURL(address[:60], fmt.Sprintf("it is longer than %d bytes", maxGitURL))
	case address[0] == '-':
		return gitURL{}, badURL(address, "it begins with a hyphen, as an option does")
	case strings.ContainsFunc(address, func(r rune) bool { return deceptive(r) || unicode.IsSpace(r) || r == unicode.ReplacementChar }):
		return gitURL{}, badURL(address, "it has a space or a control character")
	case helper.MatchString(address):
		return gitURL{}, badURL(address, "remote helpers such as ext:: are never run")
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
		return gitURL{}, badURL(address, "it is not the address of a repository")
	}
	if m[3][0] == '-' {
		return gitURL{}, badURL(address, "its path begins with a hyphen, as an option does")
	}
	return gitURL{scheme: "ssh", user: m[1], host: strings.ToLower(m[2]), port: defaultSSH, path: m[3]}, nil
}

func parseSchemeURL(address string) (gitURL, error) {
	u, err := url.Parse(address)
	if err != nil {
		return gitURL{}, badURL(address, "it is not a valid URL")
	}
	_, hasPassword := u.User.Password()
	switch {
	case u.Scheme == "file":
		if u.Host != "" && u.Host != "localhost" || u.User != nil || u.RawQuery != "" || u.Fragment != "" {
			return gitURL{}, badURL(address, "the address of a local repository is only a path")
		}
		return localURL(address, u.Path)
	case u.Scheme != "https" && u.Scheme != "ssh":
		return gitURL{}, badURL(address, fmt.Sprintf("the scheme %s is not allowed", u.Scheme))
	case u.User != nil && (u.Scheme == "https" && !namesOwner(u) || hasPassword):
		return gitURL{}, badURL(address, "it has credentials in it").WithHint("store them with kontiki credential set, and name that credential")
	case u.RawQuery != "" || u.ForceQuery || u.Fragment != "":
		return gitURL{}, badURL(address, "it has a query or a fragment")
	case u.Hostname() == "" || u.Hostname()[0] == '-' || strings.ContainsAny(u.Hostname(), "%,"):
		return gitURL{}, badURL(address, "it has no valid host")
	case strings.HasPrefix(u.User.Username(), "-"):
		return gitURL{}, badURL(address, "its user begins with a hyphen, as an option does")
	case strings.Trim(u.Path, "/") == "":
		return gitURL{}, badURL(address, "it has no path")
	}
	port := u.Port()
	if port == "" {
		port = map[string]string{"https": defaultHTTP, "ssh": defaultSSH}[u.Scheme]
	}
	found := gitURL{scheme: u.Scheme, user: u.User.Username(), host: strings.ToLower(u.Hostname()), port: port, path: u.Path}
	if u.Scheme == "https" {
		found.user, found.path = "", strings.TrimSuffix(u.EscapedPath(), "/")
	}
	return found, nil
}

// namesOwner reports whether the user in a URL is the one that its path begins with: Azure DevOps shows addresses such as
// https://team@dev.azure.com/team/…, and there is no secret in them.
func namesOwner(u *url.URL) bool {
	owner, _, _ := strings.Cut(strings.TrimPrefix(u.Path, "/"), "/")
	return owner != "" && strings.EqualFold(u.User.Username(), owner)
}

func localURL(address, p string) (gitURL, error) {
	if !path.IsAbs(p) || path.Clean(p) != strings.TrimSuffix(p, "/") {
		return gitURL{}, badURL(address, "a local repository needs an absolute path, without . and ..")
	}
	return gitURL{scheme: "file", path: path.Clean(p)}, nil
}

// permitted applies the rules to what can be told without asking a name server.
func (u gitURL) permitted(rules GitRules) error {
	if u.scheme == "file" {
		if rules.Local {
			return nil
		}
		return errs.New(errs.Policy, "git url %q: the cluster does not allow repositories on a node's disk", u.path).WithField("git.url").
			WithHint("an administrator can allow them: kontiki settings set sources.local=true")
	}
	ip, err := netip.ParseAddr(u.host)
	if err != nil && (u.host == "localhost" || strings.HasSuffix(u.host, ".localhost")) {
		ip, err = netip.IPv6Loopback(), nil
	}
	if err == nil {
		if refused := judge(u.host, ip, rules.Private); refused != nil {
			return refused.WithField("git.url")
		}
	}
	return nil
}

// PlainURL takes the owner's name out of an address that CheckGit takes, in which it says nothing.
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

// server is the address in the form of a credential's server, once with and once without its port where that is the
// usual one.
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

// checkRef holds a branch, tag or commit to git's own rules for names.
func checkRef(ref string) error {
	bad := func(why string) error {
		return errs.New(errs.Invalid, "git ref %+q: %s", ref[:min(len(ref), maxRef)], why).WithField("git.ref").
			WithHint("give a branch, a tag or a commit, as git shows it")
	}
	switch {
	case len(ref) > maxRef:
		return bad(fmt.Sprintf("it is longer than %d bytes", maxRef))
	case ref[0] == '-':
		return bad("it begins with a hyphen, as an option does")
	case strings.ContainsFunc(ref, func(r rune) bool { return deceptive(r) || strings.ContainsRune(" ~^:?*[\\\x7f\ufffd", r) }):
		return bad("it has a character that no ref has")
	case strings.Contains(ref, "..") || strings.Contains(ref, "@{") || ref == "@" || strings.HasSuffix(ref, "."):
		return bad("it is an expression, not a name")
	}
	for part := range strings.SplitSeq(ref, "/") {
		if part == "" || part[0] == '.' || strings.HasSuffix(part, ".lock") {
			return bad("an element of it is empty, starts with a dot or ends in .lock")
		}
	}
	return nil
}

var (
	userinfo = regexp.MustCompile(`([A-Za-z][A-Za-z0-9+.-]*://)[^/\s"'@]*(?:@[^/\s"'@]*)*@|^[^/\s"'@]*:[^/\s"'@]*@`)
	// credentials are all there is before the last @ of one address: a password may have any character in it.
	credentials = regexp.MustCompile(`(?s)^([A-Za-z][A-Za-z0-9+.-]*://)?.*@`)
	query       = regexp.MustCompile(`([A-Za-z][A-Za-z0-9+.-]*://[^\s"?]*\?)[^\s"]*`)
)

// redactURLs removes from the URLs in a text what may give access: user and password, and the query, where storage has
// its signatures.
func redactURLs(text string) string {
	return query.ReplaceAllString(userinfo.ReplaceAllString(text, "${1}***@"), "${1}***")
}
