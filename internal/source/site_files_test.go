package source

import (
	"strings"
	"testing"
)

// If an ignore file lists the output directory, as is common in repositories, its other patterns still apply.
func TestTheOutputFolderIsPublishedWithoutWhatIsIgnored(t *testing.T) {
	for _, folder := range []string{"", "dist", "dist/", "/dist/", "dist/*", "dist/**", "*", "web/", "web/dist"} {
		for _, top := range []string{"", "x/"} {
			output := "dist"
			if strings.HasPrefix(folder, "web") {
				output = "web/dist"
			}
			files := map[string]string{top + ignoreFile: folder + "\n*.map\ncustomers.json\ndrafts/\n", top + "package.json": "{}"}
			for _, name := range []string{"index.html", "app.js", "app.js.map", "customers.json", "drafts/a", "lib/dist/b.js", ".env"} {
				files[top+output+"/"+name] = "x"
			}
			m, err := Build(t.Context(), archiveOf(t, files), Tar, DefaultLimits, output)
			if got := strings.Join(names(m.Files), " "); err != nil || got != "app.js index.html lib/dist/b.js" {
				t.Errorf("%q in %q: %s, %v", folder, top, got, err)
			}
		}
	}
}
