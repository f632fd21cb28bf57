package config

import (
	"fmt"
	"slices"
	"strings"
)

// ProjectDocsIntro introduces the reference of the project file.
const ProjectDocsIntro = `kontiki.yaml, at the top of a folder or repository, configures how it is deployed. All keys are optional.
For a folder, kontiki deploy reads it locally. For a git repository or an archive, the build node reads it.

Command-line flags override this file, which overrides the defaults. Unknown keys are rejected. Keys that begin with x-
are ignored at every level, except as header names and usernames. Write durations as 500ms, 1m30s or 7d, and sizes as
512MiB, 512m (the same) or 2GB (decimal). Booleans are case-insensitive: true, yes, on, false, no or off. Domains
may contain uppercase and international characters. Flags and settings accept the same values.

In values, ${NAME} and ${NAME:-default} expand to variables from the environment of kontiki deploy. Write $${ for a
literal ${. A default ends at the first closing brace, so it cannot refer to another variable.

`

// docsWidth is the width of the text, in columns.
const docsWidth = 100

// ProjectDocs returns the reference for every key of the project file.
func ProjectDocs() string {
	var b strings.Builder
	b.WriteString(ProjectDocsIntro)
	for _, k := range ProjectKeyDocs() {
		indent := strings.Repeat("  ", len(k.Path)-1)
		fmt.Fprintf(&b, "%s%s: <%s>\n", indent, k.Path[len(k.Path)-1], k.Type)
		for _, line := range wrap(k.Doc, docsWidth-4-len(indent)) {
			fmt.Fprintf(&b, "%s    %s\n", indent, line)
		}
		if k.Example != "" {
			fmt.Fprintf(&b, "%s    Example: %s\n", indent, k.Example)
		}
	}
	return b.String()
}

// KeyDoc documents a key of the project file.
type KeyDoc struct {
	Path      []string // the names of its parents, then its own
	Type, Doc string
	Example   string // "" for none
	Flag      string // name of its flag; "" for none
}

// ProjectKeyDocs returns every key of the project file, each followed by its nested keys.
func ProjectKeyDocs() []KeyDoc { return keyDocs(nil, projectKeys) }

func keyDocs(parent []string, keys []key) (docs []KeyDoc) {
	for _, k := range keys {
		path := append(slices.Clip(parent), k.name)
		docs = append(docs, KeyDoc{Path: path, Type: k.form, Doc: k.doc, Example: k.example, Flag: k.flag.Name})
		docs = append(docs, keyDocs(path, k.keys)...)
	}
	return docs
}

func wrap(text string, width int) []string {
	var lines []string
	line := ""
	for word := range strings.FieldsSeq(text) {
		if line != "" && len(line)+1+len(word) > width {
			lines = append(lines, line)
			line = ""
		}
		line = strings.TrimPrefix(line+" "+word, " ")
	}
	return append(lines, line)
}
