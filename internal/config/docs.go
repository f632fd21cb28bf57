package config

import (
	"fmt"
	"strings"
)

const docsHead = `kontiki.yaml, at the top of a folder or repository, says how to deploy it. All keys are optional.
For a folder, kontiki deploy reads it where it runs. For a git repository or an archive, the node that builds reads it.

Flags of the command line win over this file, and this file wins over the defaults. Unknown keys are refused. Keys that
begin with x- are yours, at every level: Kontiki ignores them, except names of headers and users. Write durations as
30s, 1m30s or 500ms, and sizes as 512MiB or 2GB.

In values, ${NAME} and ${NAME:-default} stand for variables of the environment that kontiki deploy runs in. Write
$${ for a plain ${.

`

// docsWidth is how wide the text is.
const docsWidth = 100

// ProjectDocs tells of every key of the project file.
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
