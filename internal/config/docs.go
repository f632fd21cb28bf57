package config

import (
	"fmt"
	"strings"
)

const docsHead = `kontiki.yaml, at the top of a folder or repository, configures how it is deployed. All keys are optional.
For a folder, kontiki deploy reads it locally. For a git repository or an archive, the build node reads it.

Command-line flags override this file, which overrides the defaults. Unknown keys are rejected. Keys that begin with x-
are ignored at every level, except as header names and usernames. Write durations as 30s, 1m30s or 500ms, and sizes as
512MiB or 2GB.

In values, ${NAME} and ${NAME:-default} expand to variables from the environment of kontiki deploy. Write $${ for a
literal ${.

`

// docsWidth is the width of the text, in columns.
const docsWidth = 100

// ProjectDocs returns the reference for every key of the project file.
func ProjectDocs() string {
	var b strings.Builder
	b.WriteString(docsHead)
	writeDocs(&b, projectKeys, 0)
	return b.String()
}

func writeDocs(b *strings.Builder, keys []key, depth int) {
	indent := strings.Repeat("  ", depth)
	for _, k := range keys {
		fmt.Fprintf(b, "%s%s: <%s>\n", indent, k.name, k.form)
		for _, line := range wrap(k.doc, docsWidth-4-len(indent)) {
			fmt.Fprintf(b, "%s    %s\n", indent, line)
		}
		if k.example != "" {
			fmt.Fprintf(b, "%s    Example: %s\n", indent, k.example)
		}
		writeDocs(b, k.keys, depth+1)
	}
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
