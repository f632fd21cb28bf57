package source

import (
	"bytes"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path"
	"path/filepath"
	"slices"
	"strings"

	"kontiki/errs"
	"kontiki/internal/base/bytesize"
	"kontiki/internal/base/textfile"
)

// ignoreFile, at the top of a tree, lists the files not to deploy, in .gitignore syntax.
const ignoreFile = ".kontikiignore"

// defaultIgnores holds the default ignore rules of every site: secrets, configuration files, and editor and OS clutter. A
// site's ignore file can override them with "!".
var defaultIgnores = mustParse(".env*", ".git", ignoreFile, ".dockerignore", ".gitignore", "kontiki*.yml",
	"docker-compose*.yml", "docker-compose*.yaml", "/compose*.yml", "/compose*.yaml", ".npmrc", ".netrc", ".htpasswd", ".DS_Store", "__MACOSX", "._*", "Thumbs.db")

// Limits for an ignore file.
const (
	maxRules      = 1000
	maxRuleLength = 4 << 10 // bytes
)

// rule is one line of an ignore file.
type rule struct {
	elements []element // patterns for the elements of a path
	negate   bool      // "!": re-include the path
	dirOnly  bool      // a trailing slash
	anywhere bool      // the pattern has no slash, so it is matched against the last element of a path
}

// ignores holds a tree's ignore rules; the last match wins. The zero value has no rules.
type ignores struct {
	rules []rule
	exact map[string][]int // ascending indexes of the rules that match exactly one name, keyed by that name
	other []int            // ascending indexes of all other rules
}

func newIgnores(rules []rule) ignores {
	all := ignores{rules: rules, exact: map[string][]int{}}
	for i, r := range rules {
		if last := r.elements[len(r.elements)-1]; last.exact() {
			all.exact[last.text] = append(all.exact[last.text], i)
		} else {
			all.other = append(all.other, i)
		}
	}
	return all
}

// and concatenates two sets of rules: it returns the receiver's rules followed by the given rules.
func (all ignores) and(more ignores) ignores { return newIgnores(slices.Concat(all.rules, more.rules)) }

// without returns these rules minus those that exclude folder, one of its parents, or all of its contents. Build output
// is usually ignored in a repository but must still be published.
func (all ignores) without(folder string) ignores {
	if path.Clean(folder) == "." { // a rule such as .* is not meant for the root
		return all
	}
	return newIgnores(slices.DeleteFunc(slices.Clone(all.rules), func(r rule) bool {
		anything := folder + "/\x00"
		for i, c := range anything {
			if c == '/' && !r.negate && r.match(anything[:i], path.Base(anything[:i])) {
				return true
			}
		}
		return !r.negate && !r.dirOnly && r.match(anything, "\x00")
	}))
}

func loadIgnores(dir string) (ignores, error) {
	b, err := os.ReadFile(filepath.Join(dir, ignoreFile))
	if errors.Is(err, fs.ErrNotExist) {
		return ignores{}, nil
	}
	if err != nil {
		return ignores{}, fmt.Errorf("failed to read %s: %w", ignoreFile, err)
	}
	return parseIgnores(b)
}

func mustParse(lines ...string) ignores {
	rules, err := parseIgnores([]byte(strings.Join(lines, "\n")))
	if err != nil {
		panic(err) // the lines are constants of this package
	}
	return rules
}

func parseIgnores(b []byte) (ignores, error) {
	if len(b) > maxTextSize {
		return ignores{}, errs.New(errs.Invalid, "%s is longer than %s", ignoreFile, bytesize.Format(maxTextSize)).WithField(ignoreFile).WithHint("make the file shorter")
	}
	b, err := textfile.Decode(ignoreFile, b)
	if err != nil {
		return ignores{}, errs.From(err).WithField(ignoreFile)
	}
	var rules []rule
	for i, line := range bytes.Split(b, []byte("\n")) {
		if len(rules) >= maxRules || len(line) > maxRuleLength {
			return ignores{}, errs.New(errs.Invalid, "%s:%d: the file has more than %d rules, or a line of more than %d bytes", ignoreFile, i+1, maxRules, maxRuleLength).
				WithField(ignoreFile).WithHint("exclude folders instead of individual files")
		}
		r, ok, err := parseRule(string(line))
		if err != nil {
			return ignores{}, errs.New(errs.Invalid, "%s:%d: %q: %w", ignoreFile, i+1, line, err).WithField(ignoreFile).
				WithHint("use .gitignore syntax")
		}
		if ok {
			rules = append(rules, r)
		}
	}
	return newIgnores(rules), nil
}

// parseRule parses one line of an ignore file. ok is false for an empty line or a comment.
func parseRule(line string) (r rule, ok bool, err error) {
	line = trimSpaces(line)
	if line == "" || line[0] == '#' {
		return rule{}, false, nil
	}
	if line, r.negate = strings.CutPrefix(line, "!"); line == "" {
		return rule{}, false, errors.New(`"!" must be followed by a pattern`)
	}
	line, r.dirOnly = strings.CutSuffix(line, "/")
	anchored := strings.Contains(line, "/")
	line = strings.TrimPrefix(line, "/")
	if line == "" {
		return rule{}, false, errors.New("a slash alone is not a pattern")
	}
	if !anchored {
		r.elements = []element{anyDepth}
	}
	for part := range strings.SplitSeq(line, "/") {
		e, err := parseElement(part)
		if err != nil {
			return rule{}, false, err
		}
		r.elements = append(r.elements, e)
	}
	if last := len(r.elements) - 1; last > 0 && r.elements[last] == anyDepth {
		r.elements = append(r.elements, anyName) // "a/**" matches the contents of a, not a itself
	}
	r.anywhere = !anchored && len(r.elements) == 2
	return r, true, nil
}

// trimSpaces removes trailing spaces unless they are escaped with a backslash.
func trimSpaces(line string) string {
	end := 0
	for i := 0; i < len(line); i++ {
		if line[i] == '\\' && i+1 < len(line) {
			i++
			end = i + 1
		} else if line[i] != ' ' {
			end = i + 1
		}
	}
	return line[:end]
}

// match reports whether a path is excluded, assuming that its parents are not.
func (all ignores) match(name string, dir bool) bool {
	r := all.lastMatch(name, dir)
	return r != nil && !r.negate
}

// lastMatch returns the last rule that matches a path, or nil.
func (all ignores) lastMatch(name string, dir bool) *rule {
	if len(all.rules) == 0 {
		return nil
	}
	base := name[strings.LastIndexByte(name, '/')+1:]
	exact := all.last(all.exact[base], -1, name, base, dir)
	if i := all.last(all.other, exact, name, base, dir); i >= 0 {
		return &all.rules[i]
	}
	return nil
}

// last returns the highest index in rules whose rule matches the path. It considers only indexes greater than after,
// and returns after if none of them matches.
func (all ignores) last(rules []int, after int, name, base string, dir bool) int {
	for _, i := range slices.Backward(rules) {
		if i < after {
			break
		}
		if r := &all.rules[i]; (dir || !r.dirOnly) && r.match(name, base) {
			return i
		}
	}
	return after
}

// match reports whether the pattern matches the path name, whose last element is base.
func (r *rule) match(name, base string) bool {
	if r.anywhere {
		return r.elements[1].match(base)
	}
	return matchElements(r.elements, strings.Split(name, "/"))
}

// isIgnored reports whether a path or one of its parent directories is excluded.
func (all ignores) isIgnored(name string, dir bool) bool {
	return all.ignoreMatcher().isIgnored(name, dir)
}

// ignoreMatcher matches the paths of one tree in any order and caches the results for directories.
type ignoreMatcher struct {
	ignores
	dirs map[string]bool // whether each directory seen so far is excluded
}

func (all ignores) ignoreMatcher() ignoreMatcher { return ignoreMatcher{all, map[string]bool{}} }

func (s ignoreMatcher) isIgnored(name string, dir bool) bool {
	if out, known := s.dirs[name]; known && dir {
		return out
	}
	above := strings.LastIndexByte(name, '/')
	out := above >= 0 && s.isIgnored(name[:above], true) || s.match(name, dir)
	if dir {
		s.dirs[name] = out
	}
	return out
}

// matchElements makes one pass over the pattern and tracks which path prefixes match so far, so it runs in O(pattern ×
// path) time.
func matchElements(pattern []element, elements []string) bool {
	reach := make([]bool, len(elements)+1)
	reach[0] = true
	for _, p := range pattern {
		next := make([]bool, len(reach))
		for i := range reach {
			switch {
			case p == anyDepth:
				next[i] = reach[i] || i > 0 && next[i-1]
			case i > 0 && reach[i-1]:
				next[i] = p.match(elements[i-1])
			}
		}
		reach = next
	}
	return reach[len(elements)]
}
