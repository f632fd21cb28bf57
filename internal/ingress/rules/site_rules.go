package rules

import "kontiki/fsm"

// The rule files of a static site, in the formats of Netlify and Cloudflare Pages.
const (
	RedirectsFile = "_redirects"
	HeadersFile   = "_headers"
	NetlifyFile   = "netlify.toml"
)

// MaxFileBytes is the size limit of a rule file. Callers read one byte more, so that a larger file is detected.
const MaxFileBytes = 1 << 20

const maxFileRules = 10_000

const version2 = fsm.RulesVersion2

// FileNames returns the names of the rule files in a version of the rules; see fsm.Artifact.RulesVersion.
func FileNames(version int) []string {
	all := []string{RedirectsFile, HeadersFile, NetlifyFile}
	if version < version2 {
		return all[:2]
	}
	return all
}

// Files holds the contents of a site's rule files by name.
type Files map[string]string

// Site holds the rules of a static site.
type Site struct {
	version   int
	redirects []fileRule
	blocking  []*fileRule // the redirects that deny access
	headers   []headerRule
	hidden    []string // the paths of the rule files
}

// parser reads rule files into a site.
type parser struct {
	report
	site          *Site
	headers       int        // number of header lines so far
	patterns      int        // number of header patterns so far
	ignoredForced []fileRule // unsupported forced rules; CheckSite fails if one of them was meant to hide an existing file
}

// ReadSite returns the valid rules in a site's files. It never fails, because a release that was deployed must be served
// even if CheckSite would now reject it.
func ReadSite(files Files, version int) *Site { return parse(files, version).site }

func parse(files Files, version int) *parser {
	s := &Site{version: version}
	p := &parser{site: s}
	readers := map[string]func(string){RedirectsFile: p.readRedirects, HeadersFile: p.readHeaders, NetlifyFile: p.readNetlify}
	for _, name := range FileNames(version) { // as on Netlify, the rules in netlify.toml come last
		readers[name](p.decode(name, files[name]))
		s.hidden = append(s.hidden, "/"+name)
	}
	for i := range s.redirects {
		if s.redirects[i].blocks() {
			s.blocking = append(s.blocking, &s.redirects[i])
		}
	}
	return p
}

// HasNetlifyRules reports whether the content of a netlify.toml has any valid rule.
func HasNetlifyRules(text string) bool {
	s := ReadSite(Files{NetlifyFile: text}, version2)
	return len(s.redirects)+len(s.headers) > 0
}

// Approximate memory overhead of a rule and of each part, in bytes.
const (
	ruleCost = 190
	partCost = 44
)

// Size estimates the memory used by the rules, in bytes.
func (s *Site) Size() int {
	size := 0
	for _, r := range s.redirects {
		size += ruleCost + r.from.size() + partCost*len(r.params) + len(r.to)
	}
	for _, r := range s.headers {
		size += ruleCost + r.from.size() + partCost*cap(r.changes)
		for _, p := range r.or {
			size += partCost + p.size()
		}
		for _, c := range r.changes {
			size += len(c.value)
		}
	}
	return size
}

func (p pattern) size() int { return partCost*(cap(p.host)+cap(p.parts)) + p.specificity() }
