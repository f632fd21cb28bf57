package source

import (
	"maps"
	"slices"
	"strings"
	"testing"

	"kontiki/errs"
)

// An archive and a commit with the same links produce the same site, or are both rejected.
func TestLinksAreFollowedAlikeInArchivesAndRepositories(t *testing.T) {
	s := newGitServer(t)
	for name, c := range map[string]struct {
		files map[string]string // "-> " is a link
		want  string            // content besides index.html, or "" if rejected
	}{
		"over folders":        {map[string]string{"a/f": "f", "b/l": "-> ../a/./f", "l": "-> b/../a//"}, "a/f b/l l/f"},
		"over links":          {map[string]string{"a/b/f": "f", "x": "-> a/b", "y": "-> x/../b/f"}, "a/b/f x/f y"},
		"out":                 {map[string]string{"a/l": "-> ../../a"}, ""},
		"absolute":            {map[string]string{"l": "-> /index.html"}, ""},
		"out over a link":     {map[string]string{"a/up": "-> ..", "l": "-> a/up/../index.html"}, ""},
		"out, but left out":   {map[string]string{"l": "-> /etc", "a/l": "-> ../..", "f": "f", ignoreFile: "l\n"}, "f"},
		"rules over a link":   {map[string]string{"a/rules": "b\n", ignoreFile: "-> a/rules", "b": "b"}, "a/rules"},
		"of what is left out": {map[string]string{"a/f": "f", "b": "-> a", ignoreFile: "a\n"}, "b/f"},
	} {
		t.Run(name, func(t *testing.T) {
			c.files["index.html"] = "x"
			var items []item
			for _, name := range slices.Sorted(maps.Keys(c.files)) {
				if to, link := strings.CutPrefix(c.files[name], "-> "); link {
					items = append(items, linkItem(name, to))
				} else {
					items = append(items, item{name: name, body: c.files[name]})
				}
			}
			check := func(m Manifest, err error) {
				t.Helper()
				got := strings.Join(slices.DeleteFunc(names(m.Files), func(n string) bool { return n == "index.html" }), " ")
				if got != c.want || c.want == "" != (errs.CodeOf(err) == errs.InvalidArchive) {
					t.Errorf("%q, %v", got, err)
				}
			}
			check(Build(t.Context(), asFile(t, tarOf(t, items...)), Tar, DefaultLimits, ""))
			repo := strings.NewReplacer(" ", "-", ",", "").Replace(name)
			s.repo(t, repo).commit(c.files)
			tree, err := Clone(t.Context(), s.request(t, repo, ""))
			if err != nil {
				check(Manifest{}, err)
				return
			}
			defer tree.Close()
			check(Build(t.Context(), tree.File, tree.Format, DefaultLimits, ""))
		})
	}
}

// A link cannot traverse a missing directory or a regular file, in an archive as on disk.
func TestPathThroughAMissingEntryDoesNotResolve(t *testing.T) {
	for _, to := range []string{"none/../f", "f/../f", "f/", "f/."} {
		_, err := Build(t.Context(), asFile(t, tarOf(t, item{name: "index.html", body: "x"}, item{name: "f", body: "f"}, linkItem("l", to))), Tar, DefaultLimits, "")
		if errs.CodeOf(err) != errs.InvalidArchive || !strings.Contains(err.Error(), errDanglingLink.Error()) {
			t.Errorf("%s: %v", to, err)
		}
	}
}
