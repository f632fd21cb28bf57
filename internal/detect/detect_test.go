package detect

import (
	"cmp"
	"errors"
	"flag"
	"fmt"
	"io/fs"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
	"testing/fstest"
	"unicode/utf16"

	"kontiki/errs"
	"kontiki/fsm"
	"kontiki/internal/config"
	"kontiki/internal/engine"
	"kontiki/internal/source"
)

var rewrite = flag.Bool("rewrite", false, "rewrite the golden files")

// expectedMarker separates the files of a case in testdata from the result. Each file starts with a line "-- name --".
const expectedMarker = "== result ==\n"

func parseCase(input string, encode func(string) []byte) fstest.MapFS {
	tree := fstest.MapFS{}
	for _, file := range strings.Split("\n"+input, "\n-- ")[1:] {
		name, text, _ := strings.Cut(file+"\n", " --\n")
		tree[name] = &fstest.MapFile{Data: encode(text)}
	}
	return tree
}

func describe(t *testing.T, tree fstest.MapFS) string {
	t.Helper()
	spec := fsm.DefaultSpec()
	if file := tree["kontiki.yaml"]; file != nil {
		p, err := config.ReadProject(file.Data, config.Reading{File: "kontiki.yaml"})
		if err != nil {
			t.Fatal(err)
		}
		spec = p.Spec.WithDefaults()
	}
	plan, err := Detect(tree, spec)
	if err != nil {
		e := errs.From(err)
		return fmt.Sprintf("%s: %s\nhint: %s\n", e.Code, e.Message, e.Hint)
	}
	dockerfile := plan.Dockerfile(map[string]string{"TOKEN": "hunter2"})
	if err := engine.CheckDockerfile("Dockerfile", []byte(dockerfile)); err != nil || strings.Contains(dockerfile, "hunter2") {
		t.Errorf("invalid Dockerfile: %v\n%s", err, dockerfile)
	}
	return strings.Join(append([]string{strings.Join(plan.Summary(), "\n")}, plan.Warnings...), "\nwarning: ") + "\ncontext: " + plan.Context + "\n\n" + dockerfile
}

func TestGoldenDockerfiles(t *testing.T) {
	files, _ := filepath.Glob("testdata/*.txt")
	if len(files) == 0 {
		t.Fatal("no cases")
	}
	for _, file := range files {
		t.Run(filepath.Base(file), func(t *testing.T) {
			content, err := os.ReadFile(file)
			if err != nil {
				t.Fatal(err)
			}
			input, want, _ := strings.Cut(string(content), expectedMarker)
			got := describe(t, parseCase(input, func(text string) []byte { return []byte(text) }))
			if *rewrite {
				if err := os.WriteFile(file, []byte(input+expectedMarker+got), 0o644); err != nil {
					t.Fatal(err)
				}
			} else if got != want {
				t.Errorf("got:\n%s\nwant:\n%s", got, want)
			}
			// Notepad adds a byte order mark, and PowerShell redirects output as UTF-16.
			crlf := strings.NewReplacer("\n", "\r\n").Replace
			for name, encode := range map[string]func(string) []byte{
				"UTF-8 with a byte order mark": func(text string) []byte { return []byte("\ufeff" + crlf(text)) },
				"UTF-16": func(text string) (b []byte) {
					if strings.HasPrefix(text, "#!") || strings.HasPrefix(text, "package ") { // not valid for scripts and Go files
						return []byte(crlf(text))
					}
					for _, unit := range utf16.Encode([]rune("\ufeff" + crlf(text))) {
						b = append(b, byte(unit), byte(unit>>8))
					}
					return b
				},
			} {
				if saved := describe(t, parseCase(input, encode)); saved != got {
					t.Errorf("as %s with CRLF:\n%s\nwant:\n%s", name, saved, got)
				}
			}
		})
	}
}

func TestExistingSourcesAreNotDetected(t *testing.T) {
	for _, row := range []struct {
		files   string
		build   fsm.Build
		unbuilt bool
		want    bool
	}{
		{files: "package.json", want: true},
		{files: "package.json Dockerfile"},
		{files: "package.json dockerfile", build: fsm.Build{Start: "node a"}},
		{files: "package.json Dockerfile", build: fsm.Build{Auto: true}, want: true},
		{files: "package.json", build: fsm.Build{Dockerfile: "deploy/Dockerfile"}},
		{files: "package.json compose.yaml"},
		{files: "package.json index.html"},
		{files: "package.json index.html", unbuilt: true, want: true},
		{files: "package.json index.html", unbuilt: true, build: fsm.Build{Output: "."}},
		{files: "package.json index.html", build: fsm.Build{Output: "dist", Command: "make"}, want: true},
		{files: "index.html api/Dockerfile", build: fsm.Build{Context: "api", Dockerfile: "api/Dockerfile"}},
		{files: "Dockerfile api/go.mod", build: fsm.Build{Context: "api", Dockerfile: "api/Dockerfile"}, want: true},
	} {
		has := func(name string) bool { return strings.Contains(" "+row.files+" ", " "+name+" ") }
		if got := Applies(fsm.Spec{Build: row.build}, has, has("compose.yaml"), row.unbuilt); got != row.want {
			t.Errorf("%+v: got %t", row, got)
		}
	}
}

func TestResolveVersion(t *testing.T) {
	for text, want := range map[string]string{"v20.11.1": "20.11.1", "20.x": "20", ">=18": "24", ">= 16 < 21": "20", "^18.17.0 || ^20.3.0": "20", "~20.11": "20.11",
		"18 - 22": "22", "12": "12", "lts/*": "24", "lts/iron": "20", "*": "24", "<14": "", "lts/unknown": "", ">=30": "30"} {
		if got := resolveVersion(text, nodeVersions); got != want {
			t.Errorf("Node.js %q: got %q, want %q", text, got, want)
		}
	}
	for text, want := range map[string]string{"python-3.11.4": "3.11.4", "3.12": "3.12", ">=3.9,<3.13": "3.12", ">=3.9, !=3.13.*": "3.14", "==3.11.*": "3.11", "~=3.10": "3.10",
		"^3.9": "3.13", "3": "3.13", "pypy3.10": ""} {
		if got := resolveVersion(text, pythonVersions); got != want {
			t.Errorf("Python %q: got %q, want %q", text, got, want)
		}
	}
}

func TestVariablesReachTheShellUnchanged(t *testing.T) {
	const value = "it's \"$HOME\" `id` \\\n; #"
	script := VariablesFile(map[string]string{"A": value, "PATH": "/none", "not.a.name": "x"})
	out, err := exec.CommandContext(t.Context(), "/bin/sh", "-ec", script+`test "$PATH" != /none; printf %s "$A"`).CombinedOutput()
	if err != nil || string(out) != value {
		t.Errorf("got %q, %v from:\n%s", out, err, script)
	}
}

func TestPortFollowsTheSettings(t *testing.T) {
	plan := &Plan{}
	for value, want := range map[string]int{"": 8080, "5000": 5000, "70000": 8080, "http": 8080} {
		if got := plan.Port(map[string]string{"PORT": value}); got != want {
			t.Errorf("PORT=%s: got %d, want %d", value, got, want)
		}
	}
}

func TestShellIsReplacedByTheLastProgram(t *testing.T) {
	for command, want := range map[string]string{
		"gunicorn 'app:create_app()' -b :${PORT:-80} 2>&1": "exec gunicorn 'app:create_app()' -b :${PORT:-80} 2>&1",
		`A="b c" D= node x`:                 `A="b c" D= exec node x`,
		"cd api && migrate; serve --port=1": "cd api && migrate; exec serve --port=1",
		`echo "a; b"`:                       `exec echo "a; b"`,
		"a | b":                             "",
		"a & b":                             "",
		"a; exec b":                         "",
		"A=1":                               "",
		"a $(b; c)":                         "",
		"while true; do a; done":            "",
		"if a; then b; fi >/dev/null":       "",
	} {
		if got := Shell(command)[2]; got != cmp.Or(want, command) {
			t.Errorf("%s became %s", command, got)
		}
	}
}

func TestLinksCannotLeaveTheTreeOrMakeItEndless(t *testing.T) {
	dir := t.TempDir()
	tree := fstest.MapFS{"secret": {Data: []byte("web: secret")}, "app/server.js": {}, "app/package.json": {Data: []byte("{}")},
		"app/Procfile": {Mode: fs.ModeSymlink, Data: []byte("../secret")}}
	if err := os.CopyFS(dir, tree); err != nil {
		t.Fatal(err)
	}
	folder, err := source.OpenFolder(filepath.Join(dir, "app"))
	if err != nil {
		t.Fatal(err)
	}
	defer folder.Close()
	if plan, err := Detect(folder, fsm.Spec{}); err != nil || plan.Processes[0].Command != "node server.js" {
		t.Errorf("got %+v, %v", plan, err)
	}
	tree = fstest.MapFS{"package.json": {Data: []byte(`{"workspaces": ["*/*/*/*/*/*/*/*/*/*/*/*"]}`)}}
	for name := range strings.SplitSeq("abcdefghij", "") {
		tree[name] = &fstest.MapFile{Mode: fs.ModeSymlink, Data: []byte(".")}
	}
	dir = t.TempDir()
	if err := os.CopyFS(dir, tree); err != nil {
		t.Fatal(err)
	}
	limited := &limitedTree{tree: os.DirFS(dir), lookups: maxLookups - 1000} // nearly used up, to keep the test quick
	if _, _ = detect(limited, fsm.Spec{}); !errors.Is(limited.err, errTooComplex) {
		t.Errorf("got %v", limited.err)
	}
}

// Patterns such as */*/*.timer must not try every source file as a directory.
func TestSourceFilesDoNotUseUpTheLookups(t *testing.T) {
	const files = 300
	tree := fstest.MapFS{}
	for i := range files {
		tree[fmt.Sprintf("lib/m%d.py", i)] = new(fstest.MapFile)
	}
	p := project{tree: &limitedTree{tree: tree}, dir: "."}
	if names := p.glob("*/*/*.timer"); names != nil || p.tree.lookups >= files {
		t.Errorf("found %q with %d lookups", names, p.tree.lookups)
	}
}

// Whatever the files contain, the Dockerfile has no parser directive and no stage besides its own.
func FuzzDetect(f *testing.F) {
	files, _ := filepath.Glob("testdata/*.txt")
	for _, file := range files {
		content, _ := os.ReadFile(file)
		input, _, _ := strings.Cut(string(content), expectedMarker)
		f.Add(input)
	}
	f.Add("-- package.json --\n" + `{"packageManager": "pnpm@9\nFROM x", "scripts": {"start": "a\nFROM x\r# syntax=x"}, "dependencies": {"a": "file:a\nFROM x"}}`)
	f.Fuzz(func(t *testing.T, input string) {
		plan, err := Detect(parseCase(input, func(text string) []byte { return []byte(text) }), fsm.Spec{})
		if err != nil {
			if code := errs.CodeOf(err); code != errs.Invalid && code != errs.NoIndex {
				t.Fatal(err)
			}
			return
		}
		dockerfile := plan.Dockerfile(nil)
		stages := strings.Count(dockerfile, "\nFROM ")
		if _, _, syntax := engine.DockerfileSyntax([]byte(dockerfile)); syntax || stages != map[bool]int{true: 3, false: 2}[plan.Output == ""] {
			t.Fatal(dockerfile)
		}
	})
}

func FuzzShell(f *testing.F) {
	f.Add(`A='b; c' serve "$PORT" && d`)
	f.Fuzz(func(t *testing.T, command string) {
		if got := Shell(command)[2]; strings.ReplaceAll(got, "exec ", "") != command && !strings.Contains(command, "exec ") {
			t.Fatalf("%q became %q", command, got)
		}
	})
}

func FuzzProcfile(f *testing.F) {
	f.Add("# comment\nweb: gunicorn app:app\n\nWorker :  A=1 rq worker\n")
	f.Add("web:\n")
	f.Fuzz(func(t *testing.T, text string) {
		processes, err := parseProcfile(text)
		if err != nil && errs.CodeOf(err) != errs.Invalid {
			t.Fatal(err)
		}
		var canonical strings.Builder
		for _, p := range processes {
			fmt.Fprintf(&canonical, "%s: %s\n", p.Name, p.Command)
		}
		if again, err := parseProcfile(canonical.String()); err != nil || fmt.Sprint(again) != fmt.Sprint(processes) {
			t.Fatalf("%q became %q: %v", processes, again, err)
		}
	})
}

func FuzzVersion(f *testing.F) {
	f.Add("^18.17.0 || >=20 <22.x")
	f.Add("1 - 2.3.4.5")
	f.Fuzz(func(t *testing.T, text string) {
		if tag := resolveVersion(text, nodeVersions); strings.Trim(tag, "0123456789.") != "" || len(tag) > 11 {
			t.Fatalf("%q is not a version", tag)
		}
	})
}
