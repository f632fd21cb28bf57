package detect

import (
	"cmp"
	"encoding/json"
	"errors"
	"io/fs"
	"path"
	"regexp"
	"slices"
	"strings"

	"github.com/pelletier/go-toml/v2"

	"kontiki/errs"
	"kontiki/fsm"
	"kontiki/internal/base/textfile"
)

// maxFileSize is the number of bytes that are read from a file. Only lock files are larger.
const maxFileSize = 4 << 20

// maxTOMLSize limits the time that the parser spends on looking for duplicate keys.
const maxTOMLSize = 256 << 10

// project is the folder being examined, with what a detector has decided so far.
type project struct {
	pathSearches int // see maxPathSearches

	tree     *limitedTree
	dir      string
	settings fsm.Build
	spec     fsm.Spec
	err      error // the first file that could not be read or parsed

	recipe
	names, reasons   []string
	warnings         []string
	start, startFrom string
	release          string
	workers          []Process
	output           string
	mainFile         string   // the source file that starts the server, if it is known
	otherPrograms    []string // the directories of the Go programs that the start command does not run
	documentRoot     string   // the directory that Apache serves, or ""
	node             int      // the major version of Node.js in the build, or 0
	lacksNpmCI       bool     // the npm of that version is older than 5.7
	portUnknown      bool     // nothing in the settings, the start command or the main file selects the port
	skipped          []skippedScript
	inCompose        bool     // the volumes are set in a compose file
	composeNames     []string // the volume names that the compose file uses
}

// needsStart reports whether the detector must still find a start command.
func (p *project) needsStart() bool { return p.start == "" && len(p.workers) == 0 && p.output == "" }

func (p *project) stat(name string) fs.FileInfo {
	info, err := fs.Stat(p.tree, path.Join(p.dir, name))
	if err != nil {
		return nil
	}
	return info
}

func (p *project) has(name string) bool {
	info := p.stat(name)
	return info != nil && info.Mode().IsRegular()
}

func (p *project) hasDir(name string) bool {
	info := p.stat(name)
	return info != nil && info.IsDir()
}

// first returns the first of the files that exists, or "".
func (p *project) first(names ...string) string {
	if i := slices.IndexFunc(names, p.has); i >= 0 {
		return names[i]
	}
	return ""
}

// existing returns the files and directories that exist.
func (p *project) existing(names ...string) []string {
	return slices.DeleteFunc(slices.Clone(names), func(name string) bool { return p.stat(name) == nil })
}

// glob returns the files that match the patterns, except those in hidden directories.
func (p *project) glob(patterns ...string) (names []string) {
	for _, pattern := range patterns {
		if len(pattern) > maxPatternSize || !fs.ValidPath(pattern) {
			continue
		}
		matches := []string{"."}
		elements := strings.Split(pattern, "/")
		for i, element := range elements {
			matches = p.expand(matches, element, i < len(elements)-1)
		}
		for _, name := range matches {
			if !strings.HasPrefix(name, ".") && !Excludes(name) && p.has(name) {
				names = append(names, name)
			}
		}
	}
	return names
}

// expand returns the paths in dirs that may match one element of a pattern. Unlike fs.Glob, it lists no directory for an element
// without wildcards, so the time does not depend on the number of source files. If more elements follow, it omits regular files.
func (p *project) expand(dirs []string, element string, more bool) (names []string) {
	for _, dir := range dirs {
		if !strings.ContainsAny(element, "*?[") {
			names = append(names, path.Join(dir, element))
			continue
		}
		entries, _ := p.tree.ReadDir(path.Join(p.dir, dir)) // the tree records the errors that matter
		for _, entry := range entries {
			if more && entry.Type().IsRegular() {
				continue
			}
			if matched, _ := path.Match(element, entry.Name()); matched { // a malformed pattern matches nothing
				names = append(names, path.Join(dir, entry.Name()))
			}
		}
	}
	return names
}

// head returns the first bytes of a file, or nil if it does not exist.
func (p *project) head(name string, size int64) []byte {
	if !p.has(name) {
		return nil
	}
	content, err := p.tree.head(path.Join(p.dir, name), size)
	if err != nil {
		p.fail(errs.New(errs.Invalid, "failed to read %s: %w", name, err).WithHint("check the file's permissions"))
	}
	return content
}

// read returns a file's text with LF line endings, or "" if it does not exist.
func (p *project) read(name string) string {
	content := p.head(name, maxFileSize)
	text, err := textfile.Decode(name, content)
	if err != nil { // a legacy code page, which can only affect comments and strings
		return strings.ReplaceAll(strings.ToValidUTF8(string(content), "?"), "\r\n", "\n")
	}
	return string(text)
}

func (p *project) isScript(name string) bool {
	return strings.HasPrefix(strings.TrimPrefix(string(p.head(name, 5)), "\ufeff"), "#!")
}

func (p *project) fail(err error) { p.err = cmp.Or(p.err, err) }

// decode parses a JSON or TOML file if it exists. A JSON value of an unexpected type is skipped.
func decode[T any](p *project, name string) (value T) {
	text := p.read(name)
	var err error
	switch {
	case !p.has(name):
	case path.Ext(name) == ".toml" && len(text) > maxTOMLSize:
		err = errors.New("the file is larger than 256 KiB")
	case path.Ext(name) == ".toml":
		err = toml.Unmarshal([]byte(text), &value)
	default:
		if err = json.Unmarshal([]byte(text), &value); errors.As(err, new(*json.UnmarshalTypeError)) {
			err = nil
		}
	}
	if err != nil {
		p.fail(errs.New(errs.Invalid, "cannot parse %s: %w", path.Join(p.dir, name), err).WithHint("fix the file's syntax"))
	}
	return value
}

// copyLocal adds a local dependency to the files that the install step needs.
func (p *project) copyLocal(name string) {
	if name = path.Clean(strings.ReplaceAll(name, `\`, "/")); fs.ValidPath(name) && p.stat(name) != nil {
		p.manifests = append(p.manifests, name)
	}
}

// relative returns the path of name in dir, which must contain it.
func relative(dir, name string) string {
	if name == dir {
		return "."
	}
	return strings.TrimPrefix(name, dir+"/")
}

// find returns the first submatch of a pattern, or "".
func find(pattern, text string) string {
	if m := regexp.MustCompile("(?m)" + pattern).FindStringSubmatch(text); m != nil {
		return m[1]
	}
	return ""
}

// findAll returns the first submatch of each match. The pattern is compiled on demand, so that it does not slow the program's start.
func findAll(pattern, text string) (all []string) {
	for _, m := range regexp.MustCompile("(?m)"+pattern).FindAllStringSubmatch(text, maxMatches) {
		all = append(all, m[1])
	}
	return all
}
