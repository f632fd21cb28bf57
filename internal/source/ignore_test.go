package source

import (
	"bytes"
	"fmt"
	"math/rand/v2"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/google/go-cmp/cmp"

	"kontiki/internal/base/testtier"
)

// The results are compared with git's, for random patterns built from the special characters.
func TestIgnoreFilesMatchGit(t *testing.T) {
	testtier.Slow(t)
	dir := t.TempDir()
	run := func(input string, args ...string) []byte {
		c := exec.Command("git", args...)
		c.Dir, c.Stdin = dir, strings.NewReader(input)
		c.Env = append(os.Environ(), "GIT_CONFIG_GLOBAL=/dev/null", "GIT_CONFIG_SYSTEM=/dev/null")
		out, err := c.Output()
		if exit, is := err.(*exec.ExitError); err != nil && (!is || exit.ExitCode() != 1) { // 1: none is ignored
			t.Fatalf("git %v: %v", args, err)
		}
		return out
	}
	run("", "init", "-q")
	var paths []string
	for _, a := range []string{"a", "b1", "a.log", "A", "[x]", "-", ".env"} {
		for _, b := range []string{"", "/a", "/b1", "/c/a.log", "/c/9", "/a b"} {
			paths = append(paths, "d"+a+b, a+"0"+b)
		}
	}
	pieces := []string{"a", "b", "1", "*", "**", "?", "[", "]", "[!a]", "[^b]", "[a-c]", "[[:digit:]]", "[[:alpha:]1]", "[]x]", "/", "/", "d", "0", ".log", "\\", "-", " ", ".", "A", "c", "[\\]]"}
	const seed = 1
	random := rand.New(rand.NewPCG(seed, seed))
	for n := range 250 {
		lines := []string{}
		for range 1 + random.IntN(3) {
			line := ""
			if random.IntN(4) == 0 {
				line = "!"
			}
			for range 1 + random.IntN(5) {
				line += pieces[random.IntN(len(pieces))]
			}
			if _, ok, err := parseRule(line); err == nil && ok { // invalid rules are reported to the user
				lines = append(lines, line)
			}
		}
		text := strings.Join(lines, "\n")
		rules, err := parseIgnores([]byte(text))
		if err != nil {
			t.Fatal(err)
		}
		if err := os.WriteFile(filepath.Join(dir, ".gitignore"), []byte(text), 0o644); err != nil {
			t.Fatal(err)
		}
		var want, got []string
		for line := range bytes.SplitSeq(run(strings.Join(paths, "\x00"), "check-ignore", "--no-index", "-z", "--stdin"), []byte{0}) {
			if len(line) > 0 {
				want = append(want, string(line))
			}
		}
		for _, p := range paths {
			if rules.isIgnored(p, false) {
				got = append(got, p)
			}
		}
		slices.Sort(want)
		slices.Sort(got)
		if diff := cmp.Diff(want, got); diff != "" {
			t.Fatalf("seed %d, file %d:\n%s\n(-git +ours):\n%s", seed, n, text, diff)
		}
	}
}

func TestIgnoreFilesInTheFormsThatEditorsSave(t *testing.T) {
	for how, saved := range map[string]string{"a mark": "\ufeff*.log\n", "UTF-16": "\xff\xfe*\x00.\x00l\x00o\x00g\x00\r\x00\n\x00", "Windows": "*.log\r\nx"} {
		if rules, err := parseIgnores([]byte(saved)); err != nil || !rules.match("a.log", false) || rules.match("a", false) {
			t.Errorf("with %s: %v", how, err)
		}
	}
}

func TestASitePublishesNoSecretsAndLeftovers(t *testing.T) {
	kept := []string{".well-known/security.txt", "a.html", "img/a.png", "index.html"}
	left := []string{".env", ".env.local", "sub/.env", ".git/config", ".gitignore", ".DS_Store", "img/.DS_Store", "__MACOSX/a", "._a.html", "Thumbs.db",
		"drafts/a.html", "kontiki.yaml", ignoreFile, ".dockerignore"}
	items := []item{}
	for _, name := range slices.Concat(kept, left) {
		body := name
		if name == ignoreFile {
			body = "drafts/\n!.env.example\n"
		}
		if name == "kontiki.yaml" {
			body = "project: x"
		}
		items = append(items, item{name: name, body: body}, item{name: "wrapped/" + name, body: body})
	}
	for _, top := range []string{"", "wrapped/"} {
		var these []item
		for _, i := range items {
			if strings.HasPrefix(i.name, "wrapped/") == (top != "") {
				these = append(these, i)
			}
		}
		these = append(these, item{name: top + ".env.example", body: "x"})
		m := mustBuild(t, asFile(t, tarOf(t, these...)), Tar)
		if diff := cmp.Diff(append([]string{".env.example"}, kept...), names(m.Files)); diff != "" {
			t.Errorf("in %q (-want +got):\n%s", top, diff)
		}
	}
}

// BenchmarkIgnores walks a large tree with a long ignore file. It compares that with the naive method, which matches
// each rule against each path and all of its parents.
func BenchmarkIgnores(b *testing.B) {
	lines := []string{"*.log", "node_modules/", "/build", "docs/**/*.md", "!keep.log"}
	for i := range maxRules - len(lines) {
		lines = append(lines, fmt.Sprintf([]string{"old%d.html", "/pages/%d/draft", "*.bak%d"}[i%3], i))
	}
	rules, err := parseIgnores([]byte(strings.Join(lines, "\n")))
	if err != nil {
		b.Fatal(err)
	}
	var paths []string
	for i := range 20_000 {
		paths = append(paths, fmt.Sprintf("pages/%d/a/b/%d.html", i/100, i))
	}
	b.Run("all", func(b *testing.B) {
		for b.Loop() {
			sieve := rules.ignoreMatcher()
			for _, p := range paths {
				sieve.isIgnored(p, false)
			}
		}
	})
	b.Run("one by one", func(b *testing.B) {
		defined := func(name string, dir bool) bool {
			for _, r := range slices.Backward(rules.rules) {
				if (dir || !r.dirOnly) && matchElements(r.elements, strings.Split(name, "/")) {
					return !r.negate
				}
			}
			return false
		}
		for b.Loop() {
			for _, p := range paths[:200] { // one in a hundred
				for i, c := range p {
					if c == '/' && defined(p[:i], true) {
						break
					}
				}
				defined(p, false)
			}
		}
	})
}

func FuzzIgnores(f *testing.F) {
	f.Add([]byte("*.log\n!a\n[[:digit:]]/**\n"), "a/b")
	f.Fuzz(func(t *testing.T, file []byte, name string) {
		if rules, err := parseIgnores(file); err == nil {
			rules.isIgnored(name, true)
		}
	})
}
