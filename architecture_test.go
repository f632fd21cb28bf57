// Package kontiki_test checks the shape of the whole tree: who may import whom.
package kontiki_test

import (
	"go/ast"
	"go/parser"
	"go/token"
	"io/fs"
	"os"
	"path"
	"slices"
	"strconv"
	"strings"
	"testing"
)

// arrows says which of our packages each package may import. Only cmd imports node.
var arrows = map[string][]string{
	"errs":                {},
	"fault":               {},
	"pki":                 {"disk", "errs", "fault"},
	"fsm":                 {"errs", "fault"},
	"disk":                {"errs"},
	"loopback":            {},
	"scratch":             {},
	"lock":                {},
	"pause":               {},
	"deadline":            {},
	"fence":               {"api", "disk", "errs", "fault", "fsm", "peer", "pki"},
	"halfopen":            {},
	"password":            {"errs", "lock"},
	"peer":                {"errs"},
	"artifact":            {"disk", "errs", "fault", "peer"},
	"secret":              {"agent", "api", "disk", "errs", "fault", "fsm", "peer"},
	"secret/secrettest":   {"agent", "fsm"},
	"config":              {"api", "errs", "fsm", "textfile"},
	"textfile":            {"errs"},
	"inventory":           {"fsm"},
	"source":              {"disk", "errs", "fault", "textfile"},
	"static":              {"disk", "errs", "fault", "lock", "source", "inventory"},
	"cluster":             {"disk", "errs", "fault", "fsm", "halfopen", "peer", "pki"},
	"reconcile":           {"errs", "fault", "fsm", "inventory", "pause"},
	"agent":               {"errs", "fault", "fsm", "inventory", "lock", "pause"},
	"containers":          {"agent", "errs", "fsm", "inventory"},
	"docker":              {"agent", "containers", "disk", "errs", "fault", "fsm", "halfopen", "inventory", "pause"},
	"backup":              {"errs", "fsm"},
	"backup/schedule":     {"errs", "fault", "fsm", "pause"},
	"backup/store":        {"disk", "errs", "fault"},
	"volume":              {},
	"certs":               {"errs", "fault", "fsm", "pause"},
	"certs/testca":        {"loopback"},
	"certs/acmetest":      {"certs/testca", "loopback"},
	"edge":                {"errs", "fsm", "lock", "textfile"},
	"ingress":             {"edge", "errs", "fault", "fsm", "halfopen"},
	"api":                 {"errs", "fsm", "inventory"},
	"logs":                {"agent", "api", "containers", "disk", "errs", "fault", "fsm", "httpapi", "inventory", "peer"},
	"upgrade":             {"disk", "errs", "fault"},
	"usage":               {"api", "containers", "fsm"},
	"monitor":             {"api", "errs", "fsm", "inventory", "pause"},
	"notify":              {"errs", "fault", "fsm", "pause", "secret", "source"},
	"httpapi":             {"api", "config", "deadline", "errs", "fault", "fsm", "inventory", "monitor", "password", "pause", "plantext", "reconcile"},
	"plantext":            {"api", "fsm"}, // config reads the files of variables that are pasted
	"page":                {"api", "config", "deadline", "errs", "fsm", "password", "plantext", "source"},
	"client":              {"api", "errs", "fault", "fsm", "pause"},
	"node":                {"agent", "api", "artifact", "backup", "backup/schedule", "backup/store", "client", "cluster", "config", "deadline", "fence", "certs", "containers", "disk", "docker", "edge", "errs", "fault", "fsm", "httpapi", "ingress", "lock", "logs", "mirror", "monitor", "notify", "page", "peer", "pki", "plantext", "reconcile", "secret", "source", "static", "inventory", "usage", "volume"},
	"cmd":                 {"api", "backup", "client", "cmd/demo", "config", "containers", "disk", "edge", "errs", "fsm", "inventory", "loopback", "node", "password", "pause", "pki", "plantext", "source", "static", "textfile", "upgrade", "volume"},
	"cmd/demo":            {"api", "certs/testca", "client", "errs", "fsm", "loopback", "mirror/pgserver", "pki", "source", "testdata"},
	"cmd/kontiki":         {"cmd"},
	"testdata":            {},
	"testdata/canary":     {},
	"testdata/gensite":    {},
	"fsm/fsmtest":         {"errs", "fsm"},
	"docker/dockertest":   {"scratch"},
	"notify/notifytest":   {},
	"mirror":              {"errs", "fault", "fsm"},
	"mirror/pgserver":     {"scratch"},
	"mirror/postgrestest": {"mirror/pgserver"},

	"deadline/deadlinetest":      {},
	"systemtest/released":        {},
	"systemtest/released/replay": {"fsm"},

	// Programs that users could write: public packages only.
	"examples/deploy":                      {"api", "client", "errs", "fsm"},
	"systemtest/testdata/programs/112726b": {"api", "client", "errs", "fsm", "inventory"},
	"systemtest/testdata/programs/95c9a5f": {"api", "client", "errs", "fsm", "inventory"},
}

// importers names the one package that may import a library, by the beginning of the library's path. An empty name
// means any package, "test" any test.
var importers = map[string]string{
	"github.com/hashicorp/raft":           "cluster",
	"github.com/hashicorp/raft-boltdb":    "cluster",
	"github.com/hashicorp/go-hclog":       "cluster",
	"go.etcd.io/bbolt":                    "cluster",
	"github.com/hashicorp/go-memdb":       "fsm",
	"github.com/fxamacker/cbor":           "fsm",
	"github.com/oklog/ulid":               "fsm",
	"github.com/docker/docker":            "docker",
	"github.com/docker/go-connections":    "docker",
	"github.com/containerd/errdefs":       "docker",
	"github.com/opencontainers":           "docker",
	"github.com/gin-gonic/gin":            "httpapi",
	"github.com/prometheus/client_golang": "monitor",
	"github.com/prometheus/common":        "test",
	"github.com/prometheus/procfs":        "usage",
	"github.com/prometheus/client_model":  "test",
	"github.com/spf13":                    "cmd",
	"github.com/goccy/go-yaml":            "config",
	"github.com/compose-spec/compose-go":  "config",
	"github.com/sirupsen/logrus":          "config",
	"github.com/distribution/reference":   "containers",
	"github.com/moby":                     "docker",
	"github.com/moby/patternmatcher":      "source",
	"github.com/tonistiigi/fsutil":        "docker",
	"github.com/containerd/platforms":     "docker",
	"google.golang.org/grpc":              "docker",
	"google.golang.org/protobuf":          "docker",
	"github.com/go-git":                   "source",
	"golang.org/x/crypto":                 "source",
	"golang.org/x/crypto/bcrypt":          "edge",
	"golang.org/x/crypto/argon2":          "password",
	"github.com/mholt/acmez":              "certs",
	"filippo.io/age":                      "backup",
	"github.com/minio/minio-go":           "backup/store",
	"github.com/johannesboyne/gofakes3":   "test",
	"github.com/libdns":                   "certs",
	"github.com/miekg/dns":                "", // its server is part of tests
	"github.com/pires/go-proxyproto":      "ingress",
	"github.com/nicholas-fedor/shoutrrr":  "notify",
	"github.com/standard-webhooks":        "notify",
	"github.com/wneessen/go-mail":         "notify",
	"golang.org/x/term":                   "cmd",
	"github.com/klauspost/compress":       "source",
	"github.com/klauspost/compress/gzip":  "", // source reads and packs archives, static compresses what it sends
	"github.com/klauspost/compress/zstd":  "",
	"github.com/andybalholm/brotli":       "static",
	"github.com/ulikunitz/xz":             "source",
	"github.com/jackc/pgx":                "mirror",
	"github.com/pressly/goose":            "mirror",
	"golang.org/x/net/idna":               "api",
	"golang.org/x/net/html":               "test",
	"golang.org/x/sys":                    "",
	"golang.org/x/text":                   "static",
	"golang.org/x/text/unicode/norm":      "",
	"golang.org/x/text/encoding":          "source",
	"github.com/anishathalye/porcupine":   "test",
	"github.com/chromedp":                 "test",
	"github.com/google/go-cmp":            "test",
	"go.uber.org/goleak":                  "test",
	"golang.org/x/exp/apidiff":            "test",
	"golang.org/x/tools/go/packages":      "test",
	"pgregory.net/rapid":                  "test",

	// what reads a Dockerfile, whatever engine builds it
	"github.com/moby/buildkit/frontend/dockerfile/parser":       "containers",
	"github.com/moby/buildkit/frontend/dockerfile/instructions": "containers",
}

var emptyNames = []string{"common", "helper", "helpers", "misc", "models", "pkg", "shared", "types", "util", "utils"}

type sourceFile struct {
	name, dir string // slash paths from the root of the tree
	test      bool
	syntax    *ast.File
}

func TestEveryImportFollowsTheArrows(t *testing.T) {
	files := parseTree(t)
	onlyTests := testOnlyPackages(files)
	for _, f := range files {
		allowed, known := arrows[f.dir]
		if !known && !onlyTests[f.dir] {
			t.Errorf("%s: package %s is not in the table of arrows: say there what it may import", f.name, f.dir)
			continue
		}
		for _, imported := range f.imports(t) {
			own, ours := strings.CutPrefix(imported, "kontiki/")
			switch {
			case ours && !f.test && !slices.Contains(allowed, own):
				t.Errorf("%s imports %s: package %s may import only %v", f.name, own, f.dir, allowed)
			case ours && own == "node" && f.dir != "cmd" && f.dir != "node" && !onlyTests[f.dir]:
				t.Errorf("%s imports node: only cmd and system tests may", f.name)
			case !ours && isLibrary(imported):
				checkLibrary(t, f, imported)
			}
		}
	}
}

func checkLibrary(t *testing.T, f sourceFile, library string) {
	t.Helper()
	longest := "" // a library may have another importer than the organisation's others
	for prefix := range importers {
		if (library == prefix || strings.HasPrefix(library, prefix+"/")) && len(prefix) > len(longest) {
			longest = prefix
		}
	}
	importer := importers[longest]
	switch {
	case longest == "":
		t.Errorf("%s imports %s, which has no importer in the table: every library has exactly one", f.name, library)
	case !f.test && importer != "" && importer != f.dir: // a test may compare with any library that is there
		t.Errorf("%s imports %s, which is for package %s", f.name, library, importer)
	}
}

func TestNoPackageHasAnEmptyName(t *testing.T) {
	for _, f := range parseTree(t) {
		for part := range strings.SplitSeq(f.dir, "/") {
			if slices.Contains(emptyNames, part) {
				t.Errorf("%s: a folder called %q says nothing; name it for what it is about", f.name, part)
			}
		}
	}
}

// parseTree reads every Go file of the module, also those below testdata that are packages.
func parseTree(t *testing.T) []sourceFile {
	t.Helper()
	var files []sourceFile
	err := fs.WalkDir(os.DirFS("."), ".", func(name string, d fs.DirEntry, err error) error {
		if err != nil {
			return err
		}
		if d.IsDir() && name != "." && strings.HasPrefix(d.Name(), ".") {
			return fs.SkipDir
		}
		if path.Ext(name) != ".go" {
			return nil
		}
		f := sourceFile{name: name, dir: path.Dir(name), test: strings.HasSuffix(name, "_test.go")}
		f.syntax, err = parser.ParseFile(token.NewFileSet(), name, nil, parser.SkipObjectResolution)
		files = append(files, f)
		return err
	})
	if err != nil {
		t.Fatal(err)
	}
	return files
}

// testOnlyPackages gives the folders that have test files only: the system tests, which may import anything of ours.
func testOnlyPackages(files []sourceFile) map[string]bool {
	only := map[string]bool{}
	for _, f := range files {
		previous, seen := only[f.dir]
		only[f.dir] = f.test && (previous || !seen)
	}
	return only
}

func (f sourceFile) imports(t *testing.T) []string {
	t.Helper()
	paths := make([]string, len(f.syntax.Imports))
	for i, spec := range f.syntax.Imports {
		p, err := strconv.Unquote(spec.Path.Value)
		if err != nil {
			t.Fatalf("%s: %v", f.name, err)
		}
		paths[i] = p
	}
	return paths
}

// isLibrary reports whether the path is of a third-party module: its first element has a dot.
func isLibrary(importPath string) bool {
	first, _, _ := strings.Cut(importPath, "/")
	return strings.Contains(first, ".")
}
