// Package kontiki_test checks the import rules of the whole module.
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
	"sync"
	"testing"
)

// arrows lists the module's packages that each package may import. TestLayers limits what may be added here.
var arrows = map[string][]string{
	"errs":                               {},
	"internal/base/feature":              {},
	"internal/base/fault":                {},
	"pki":                                {"internal/base/disk", "errs", "internal/base/fault"},
	"fsm":                                {"internal/base/feature", "errs", "internal/base/fault"},
	"internal/base/disk":                 {"errs"},
	"internal/base/loopback":             {},
	"internal/base/scratch":              {},
	"internal/base/testtier":             {},
	"internal/base/lock":                 {},
	"internal/base/buildinfo":            {},
	"internal/base/unixmode":             {},
	"internal/base/bytesize":             {},
	"internal/base/coalesce":             {},
	"internal/base/input":                {"errs"},
	"internal/base/netguard":             {"errs"},
	"internal/base/backoff":              {},
	"internal/base/deadline":             {},
	"internal/fence":                     {"api", "internal/base/disk", "errs", "internal/base/fault", "fsm", "internal/peer", "pki"},
	"internal/base/halfopen":             {},
	"internal/base/rawconn":              {},
	"internal/auth":                      {"errs", "internal/base/lock"},
	"internal/auth/oidc":                 {"errs", "fsm", "internal/base/netguard", "internal/base/coalesce"},
	"internal/auth/oidc/oidctest":        {"api"},
	"internal/peer":                      {"errs"},
	"internal/blob/chunk":                {"errs"},
	"internal/blob":                      {"internal/blob/chunk", "internal/base/disk", "errs", "internal/base/fault", "internal/peer", "internal/base/coalesce"},
	"internal/secret":                    {"api", "internal/base/disk", "errs", "internal/base/fault", "fsm", "internal/peer", "internal/secret/credential"},
	"internal/secret/credential":         {},
	"internal/secret/secrettest":         {"fsm", "internal/secret/credential"},
	"internal/config":                    {"internal/jobs/cron", "internal/ingress/rules", "api", "errs", "fsm", "internal/base/textfile", "internal/source", "internal/base/input"},
	"internal/base/textfile":             {"errs"},
	"inventory":                          {"fsm"},
	"internal/source":                    {"internal/blob/chunk", "internal/base/disk", "errs", "internal/base/fault", "internal/base/textfile", "internal/base/netguard", "internal/base/bytesize", "internal/base/unixmode"},
	"internal/detect":                    {"errs", "fsm", "internal/base/textfile"},
	"internal/source/treemount":          {"errs"},
	"internal/static":                    {"internal/base/disk", "errs", "internal/base/fault", "internal/base/lock", "internal/source", "inventory"},
	"cluster":                            {"internal/base/feature", "internal/base/rawconn", "internal/base/disk", "errs", "internal/base/fault", "fsm", "internal/base/halfopen", "internal/peer", "pki"},
	"internal/reconcile":                 {"internal/base/feature", "errs", "internal/base/fault", "fsm", "inventory", "internal/base/backoff", "internal/reconcile/placement"},
	"internal/reconcile/impact":          {"api", "fsm", "internal/reconcile", "internal/reconcile/placement"},
	"internal/reconcile/placement":       {"internal/base/feature", "fsm", "inventory"},
	"internal/agent":                     {"internal/base/feature", "errs", "internal/base/fault", "fsm", "inventory", "internal/base/lock", "internal/base/backoff", "internal/engine", "internal/secret", "internal/secret/credential", "internal/volume/trash"},
	"internal/agent/sites":               {"internal/base/backoff", "fsm", "internal/agent", "internal/build", "internal/engine", "internal/source", "internal/static", "inventory"},
	"internal/engine":                    {"internal/volume", "internal/base/disk", "errs", "fsm", "inventory", "internal/secret/credential", "internal/network", "api"},
	"internal/engine/docker":             {"internal/volume", "internal/network/veth", "internal/source/treemount", "internal/engine", "errs", "internal/base/fault", "fsm", "inventory", "internal/base/backoff", "internal/secret/credential", "internal/engine/buildkit", "internal/base/disk", "internal/network", "api"},
	"internal/engine/buildkit":           {"errs", "fsm", "internal/base/disk", "internal/base/fault", "internal/engine", "internal/secret/credential"},
	"internal/backup":                    {"internal/base/feature", "errs", "fsm"},
	"internal/jobs":                      {"errs", "fsm", "internal/base/backoff", "internal/base/fault", "internal/jobs/cron"},
	"internal/forge/forgetest":           {"fsm"},
	"internal/forge":                     {"errs", "fsm", "internal/secret/credential"},
	"internal/preview":                   {"errs", "fsm", "internal/base/backoff", "internal/base/fault", "internal/forge", "internal/secret/credential"},
	"internal/jobs/cron":                 {"errs", "fsm"},
	"internal/backup/schedule":           {"errs", "internal/base/fault", "fsm", "internal/base/backoff"},
	"internal/network":                   {"errs", "fsm", "inventory", "internal/base/backoff", "internal/base/disk", "internal/base/fault"},
	"internal/network/router":            {"fsm", "internal/network"},
	"internal/network/veth":              {},
	"internal/backup/store":              {"internal/base/disk", "errs", "internal/base/fault"},
	"internal/volume":                    {},
	"internal/certs":                     {"internal/base/feature", "api", "errs", "internal/base/fault", "fsm", "internal/base/backoff"},
	"internal/certs/certfile":            {"errs"},
	"internal/certs/testca":              {"internal/base/loopback"},
	"internal/certs/acmetest":            {"internal/certs/testca", "internal/base/loopback", "internal/base/testtier"},
	"internal/ingress/rules":             {"errs", "fsm", "internal/base/lock", "internal/base/textfile"},
	"internal/ingress":                   {"internal/base/coalesce", "internal/base/rawconn", "internal/ingress/rules", "errs", "internal/base/fault", "fsm", "internal/ingress/proxy"},
	"internal/ingress/local":             {"errs", "fsm", "internal/base/lock", "internal/ingress", "internal/ingress/rules", "internal/static"},
	"internal/ingress/proxy":             {"internal/base/rawconn", "errs", "fsm", "internal/base/halfopen"},
	"api":                                {"errs", "fsm", "inventory", "internal/base/input"},
	"internal/logs":                      {"api", "internal/engine", "internal/base/disk", "errs", "internal/base/fault", "fsm", "inventory", "internal/peer", "internal/secret"},
	"internal/upgrade":                   {"internal/base/buildinfo", "api", "client", "errs", "fsm", "internal/base/backoff", "internal/base/disk", "internal/base/fault", "internal/config"},
	"internal/monitor/usage":             {"api", "internal/engine", "fsm"},
	"internal/monitor":                   {"internal/base/feature", "api", "errs", "fsm", "inventory", "internal/base/backoff", "internal/plantext", "internal/base/bytesize"},
	"internal/monitor/notify":            {"errs", "internal/base/fault", "fsm", "internal/base/backoff", "internal/secret", "internal/base/netguard"},
	"httpapi":                            {"internal/base/feature", "api", "internal/forge", "internal/jobs/cron", "internal/certs/certfile", "internal/config", "internal/base/deadline", "errs", "fsm", "inventory", "internal/monitor", "internal/auth", "internal/auth/oidc", "internal/base/backoff", "internal/plantext", "internal/logs", "internal/reconcile/impact", "internal/reconcile/placement", "internal/base/input", "internal/exec", "internal/exec/stream"},
	"internal/plantext":                  {"internal/base/feature", "api", "fsm"}, // config parses pasted environment files
	"internal/dashboard":                 {"internal/base/buildinfo", "internal/detect", "api", "internal/backup", "internal/certs/certfile", "internal/config", "internal/config/compose", "internal/base/deadline", "errs", "fsm", "internal/auth", "internal/plantext", "internal/source", "internal/base/bytesize", "internal/base/coalesce", "internal/base/input"},
	"client":                             {"api", "errs", "internal/base/fault", "fsm", "internal/base/backoff", "internal/base/input", "internal/exec/stream"},
	"internal/build":                     {"internal/base/feature", "internal/detect", "internal/base/disk", "api", "errs", "fsm", "internal/agent", "internal/engine", "internal/ingress/rules", "internal/plantext", "internal/secret/credential", "internal/source", "internal/config", "internal/config/compose", "internal/source/treemount"},
	"internal/blob/replicate":            {"errs", "fsm", "internal/agent", "internal/blob", "internal/peer", "internal/reconcile/placement"},
	"internal/engine/transfer":           {"errs", "fsm", "internal/engine", "internal/peer"},
	"internal/engine/teardown":           {"internal/base/disk", "internal/engine", "inventory"},
	"internal/volume/lease":              {"errs", "fsm", "internal/base/backoff", "internal/base/disk", "internal/base/fault", "internal/engine"},
	"internal/volume/snapshot":           {"errs", "internal/base/bytesize", "internal/base/disk", "internal/base/fault", "internal/blob", "internal/source", "internal/volume"},
	"internal/volume/remote":             {"internal/base/feature", "api", "errs", "fsm", "internal/backup/store", "internal/base/backoff", "internal/base/fault", "internal/blob", "internal/secret", "internal/secret/credential", "internal/volume/snapshot", "pki", "internal/volume/remote/layout"},
	"internal/volume/remote/layout":      {"fsm", "pki"},
	"internal/backup/project":            {"errs", "fsm", "internal/backup", "internal/base/fault", "internal/secret", "internal/volume/remote", "pki", "internal/volume/remote/layout"},
	"internal/volume/snapshotter":        {"internal/base/feature", "api", "errs", "fsm", "internal/base/backoff", "internal/base/fault", "internal/base/lock", "internal/blob", "internal/engine", "internal/peer", "internal/secret", "internal/volume/snapshot", "internal/volume/trash"},
	"internal/volume/trash":              {"internal/base/feature", "errs", "fsm", "internal/base/backoff", "internal/base/fault", "internal/engine", "internal/peer"},
	"internal/volume/transfer":           {"internal/base/feature", "errs", "fsm", "internal/base/fault", "internal/blob", "internal/peer", "internal/volume", "inventory"},
	"internal/backup/create":             {"internal/base/feature", "api", "errs", "fsm", "internal/backup", "internal/backup/schedule", "internal/backup/store", "internal/base/fault", "internal/blob", "internal/reconcile", "internal/secret/credential", "internal/volume", "pki"},
	"internal/base/listen":               {},
	"internal/member":                    {"api", "cluster", "errs", "fsm", "internal/base/disk", "internal/base/fault", "internal/peer", "pki"},
	"internal/member/statecheck":         {"internal/base/feature", "api", "errs", "fsm", "internal/peer", "pki"},
	"internal/member/readiness":          {"cluster", "errs", "fsm"},
	"internal/carotate":                  {"internal/base/feature", "api", "errs", "fsm", "internal/base/fault", "internal/secret", "pki"},
	"internal/monitor/loglevel":          {"api", "errs", "internal/peer"},
	"internal/leader":                    {"internal/base/feature", "api", "errs", "fsm", "internal/base/backoff", "internal/peer", "internal/reconcile", "internal/reconcile/placement", "inventory", "pki"},
	"node":                               {"internal/base/feature", "api", "internal/preview", "internal/jobs", "client", "cluster", "errs", "fsm", "httpapi", "internal/agent", "internal/agent/sites", "internal/backup", "internal/backup/create", "internal/backup/project", "internal/volume/remote", "internal/backup/schedule", "internal/base/deadline", "internal/base/disk", "internal/base/fault", "internal/base/listen", "internal/blob", "internal/blob/replicate", "internal/build", "internal/carotate", "internal/certs", "internal/config/nodeconf", "internal/dashboard", "internal/engine", "internal/engine/docker", "internal/engine/teardown", "internal/engine/transfer", "internal/fence", "internal/ingress", "internal/ingress/local", "internal/ingress/proxy", "internal/leader", "internal/logs", "internal/member", "internal/member/readiness", "internal/member/statecheck", "internal/mirror", "internal/monitor", "internal/monitor/loglevel", "internal/monitor/notify", "internal/monitor/usage", "internal/peer", "internal/reconcile", "internal/secret", "internal/source", "internal/static", "internal/upgrade", "internal/volume", "internal/volume/lease", "internal/volume/snapshot", "internal/volume/snapshotter", "internal/volume/transfer", "inventory", "pki", "internal/base/coalesce", "internal/network", "internal/exec", "internal/base/backoff", "internal/base/buildinfo", "internal/volume/remote/layout", "internal/volume/trash"},
	"cmd":                                {"api", "internal/certs/certfile", "client", "cmd/demo", "errs", "fsm", "internal/auth", "internal/backup", "internal/backup/project", "internal/base/backoff", "internal/base/disk", "internal/base/loopback", "internal/base/textfile", "internal/build", "internal/config", "internal/config/contexts", "internal/config/nodeconf", "internal/engine/teardown", "internal/ingress/rules", "internal/plantext", "internal/source", "internal/static", "internal/upgrade", "internal/upload", "internal/volume", "internal/volume/lease", "internal/volume/snapshot", "inventory", "node", "internal/base/bytesize", "internal/network/router", "internal/config/compose", "internal/base/input", "internal/exec/archive", "internal/exec/sidecar", "internal/base/buildinfo", "internal/engine"},
	"cmd/demo":                           {"api", "internal/certs/testca", "client", "errs", "fsm", "internal/base/loopback", "internal/mirror/pgserver", "pki", "internal/source", "testdata", "internal/upload"},
	"internal/config/compose":            {"errs", "fsm", "internal/jobs/cron", "internal/base/textfile", "internal/config", "internal/engine", "internal/secret", "internal/source"},
	"internal/upload":                    {"internal/detect", "client", "internal/blob/chunk", "api", "errs", "fsm", "internal/base/textfile", "internal/config", "internal/engine", "internal/ingress/rules", "internal/source", "internal/config/compose"},
	"internal/config/nodeconf":           {"cluster", "errs", "fsm", "internal/base/disk", "internal/base/textfile", "internal/config", "internal/base/input"},
	"internal/config/contexts":           {"api", "client", "errs", "internal/base/disk", "internal/base/textfile", "internal/config", "pki", "internal/base/input"},
	"internal/exec":                      {"api", "errs", "fsm", "internal/base/disk", "internal/engine", "internal/exec/archive", "internal/exec/stream", "internal/peer"},
	"internal/exec/archive":              {"errs", "internal/base/unixmode"},
	"internal/exec/sidecar":              {"internal/base/backoff"},
	"internal/exec/stream":               {"api", "errs"},
	"cmd/kontiki":                        {"cmd"},
	"testdata":                           {},
	"testdata/canary":                    {},
	"testdata/gensite":                   {},
	"fsm/fsmtest":                        {"errs", "fsm"},
	"internal/engine/docker/dockertest":  {"internal/base/scratch", "internal/base/testtier"},
	"internal/monitor/notify/notifytest": {},
	"internal/mirror":                    {"errs", "internal/base/fault", "fsm", "api"},
	"internal/mirror/pgserver":           {"internal/base/scratch"},
	"internal/mirror/postgrestest":       {"internal/mirror/pgserver", "internal/base/testtier"},

	"internal/base/deadline/deadlinetest": {},
	"systemtest/released":                 {"internal/base/buildinfo", "internal/base/testtier"},
	"systemtest/released/replay":          {"fsm"},

	// Programs that users could write: public packages only.
	"examples/compose":                   {},
	"examples/deploy":                    {"api", "client", "errs", "fsm"},
	"systemtest/testdata/shop":           {},
	"systemtest/testdata/programs/0.1.0": {"api", "client", "errs", "fsm", "inventory"},
	"systemtest/testdata/programs/0.2.0": {"api", "client", "errs", "fsm", "inventory"},
	"systemtest/testdata/programs/0.3.0": {"api", "client", "errs", "fsm"},
}

// importers maps a library's import path prefix to the only package that may import it. An empty value allows any
// package, and "test" allows any test.
var importers = map[string]string{
	"github.com/hashicorp/raft":                    "cluster",
	"github.com/hashicorp/raft-boltdb":             "cluster",
	"github.com/hashicorp/go-hclog":                "cluster",
	"go.etcd.io/bbolt":                             "cluster",
	"github.com/hashicorp/go-memdb":                "fsm",
	"github.com/hashicorp/golang-lru/v2":           "",
	"github.com/fxamacker/cbor":                    "fsm",
	"github.com/netresearch/go-cron":               "internal/jobs/cron",
	"github.com/oklog/ulid":                        "fsm",
	"github.com/docker/docker":                     "internal/engine/docker",
	"github.com/docker/go-connections":             "internal/engine/docker",
	"github.com/containerd/errdefs":                "internal/engine/docker",
	"github.com/opencontainers":                    "internal/engine/buildkit",
	"github.com/opencontainers/runtime-spec":       "internal/engine/docker",
	"github.com/moby/profiles/seccomp":             "internal/engine/docker",
	"github.com/opencontainers/go-digest":          "",
	"github.com/coder/websocket":                   "internal/exec/stream",
	"github.com/gin-gonic/gin":                     "httpapi",
	"github.com/prometheus/client_golang":          "internal/monitor",
	"github.com/prometheus/common":                 "test",
	"github.com/prometheus/procfs":                 "internal/monitor/usage",
	"github.com/prometheus/client_model":           "test",
	"github.com/spf13":                             "cmd",
	"github.com/goccy/go-yaml":                     "internal/config",
	"github.com/compose-spec/compose-go":           "internal/config/compose",
	"go.yaml.in/yaml":                              "internal/config/compose",
	"github.com/compose-spec/compose-go/v2/dotenv": "internal/config",
	"github.com/sirupsen/logrus":                   "internal/config",
	"github.com/distribution/reference":            "internal/engine",
	"github.com/moby":                              "internal/engine/buildkit",
	"github.com/moby/patternmatcher":               "internal/source",
	"github.com/tonistiigi/fsutil":                 "internal/engine/buildkit",
	"github.com/containerd/platforms":              "internal/engine/buildkit",
	"google.golang.org/grpc":                       "internal/engine/buildkit",
	"google.golang.org/protobuf":                   "internal/engine/buildkit",
	"github.com/go-git":                            "internal/source",
	"golang.org/x/crypto":                          "internal/source",
	"github.com/pelletier/go-toml":                 "internal/ingress/rules internal/detect",
	"golang.org/x/crypto/bcrypt":                   "internal/ingress/rules",
	"golang.org/x/crypto/argon2":                   "internal/auth",
	"github.com/pquerna/otp":                       "internal/auth",
	"github.com/boombuler/barcode":                 "internal/auth",
	"github.com/coreos/go-oidc":                    "internal/auth/oidc",
	"golang.org/x/oauth2":                          "internal/auth/oidc",
	"github.com/oauth2-proxy/mockoidc":             "internal/auth/oidc/oidctest",
	"github.com/golang-jwt/jwt":                    "internal/auth/oidc/oidctest",
	"github.com/mholt/acmez":                       "internal/certs",
	"filippo.io/age":                               "internal/backup",
	"github.com/minio/minio-go":                    "internal/backup/store",
	"github.com/johannesboyne/gofakes3":            "test",
	"github.com/aws/aws-sdk-go-v2":                 "internal/certs",
	"github.com/smallstep/pkcs7":                   "internal/certs/certfile",
	"software.sslmate.com/src/go-pkcs12":           "internal/certs/certfile",
	"github.com/libdns":                            "internal/certs",
	"github.com/miekg/dns":                         "",
	"github.com/pires/go-proxyproto":               "internal/ingress",
	"github.com/nicholas-fedor/shoutrrr":           "internal/monitor/notify",
	"github.com/standard-webhooks":                 "internal/monitor/notify",
	"github.com/wneessen/go-mail":                  "internal/monitor/notify",
	"github.com/clipperhouse/displaywidth":         "cmd",
	"github.com/mattn/go-isatty":                   "cmd",
	"golang.org/x/term":                            "cmd",
	"github.com/klauspost/compress":                "internal/source",
	"github.com/klauspost/compress/gzip":           "", // source reads and writes archives; static compresses responses
	"github.com/klauspost/compress/zstd":           "",
	"github.com/klauspost/compress/s2":             "internal/volume",
	"github.com/andybalholm/brotli":                "internal/static",
	"github.com/ulikunitz/xz":                      "internal/source",
	"github.com/jackc/pgx":                         "internal/mirror",
	"github.com/pressly/goose":                     "internal/mirror",
	"golang.org/x/net/idna":                        "internal/base/input",
	"golang.org/x/net/ipv4":                        "internal/network",
	"golang.org/x/net/http/httpguts":               "internal/ingress/proxy",
	"github.com/google/nftables":                   "internal/network/router",
	"github.com/vishvananda/netlink":               "internal/network/router internal/network/veth",
	"github.com/mdlayher/netlink":                  "internal/network/router",
	"golang.zx2c4.com/wireguard":                   "internal/network/router",
	"golang.org/x/net/html":                        "test",
	"golang.org/x/sys":                             "",
	"golang.org/x/text":                            "internal/static",
	"golang.org/x/text/unicode/norm":               "",
	"golang.org/x/text/encoding":                   "internal/source",
	"github.com/anishathalye/porcupine":            "test",
	"github.com/chromedp":                          "test",
	"github.com/google/go-cmp":                     "test",
	"go.uber.org/goleak":                           "test",
	"golang.org/x/exp/apidiff":                     "test",
	"golang.org/x/tools/go/packages":               "test",
	"pgregory.net/rapid":                           "test",

	// Dockerfile parsing is shared by all engines.
	"github.com/moby/buildkit/frontend/dockerfile/parser":       "internal/engine",
	"github.com/moby/buildkit/frontend/dockerfile/instructions": "internal/engine",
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

// TestLayers checks the rules that every row of arrows must follow. Tests may import more, except for node.
func TestLayers(t *testing.T) {
	onlyImporter := map[string]string{"node": "cmd", "httpapi": "node", "internal/engine/docker": "node"}
	isBase := func(dir string) bool { return strings.HasPrefix(dir, "internal/base/") }
	for dir, imports := range arrows {
		for _, imported := range imports {
			if only := onlyImporter[imported]; only != "" && only != dir {
				t.Errorf("%s must not import %s, only %s may: declare an interface in %[1]s and let node wire it", dir, imported, only)
			}
			// This also keeps base from importing fsm indirectly.
			if (isBase(dir) || dir == "errs") && !isBase(imported) && imported != "errs" {
				t.Errorf("%s must not import %s: base packages may import only errs and each other", dir, imported)
			}
		}
	}
}

func checkLibrary(t *testing.T, f sourceFile, library string) {
	t.Helper()
	longest := "" // the longest matching prefix wins
	for prefix := range importers {
		if (library == prefix || strings.HasPrefix(library, prefix+"/")) && len(prefix) > len(longest) {
			longest = prefix
		}
	}
	importer := importers[longest]
	switch {
	case longest == "":
		t.Errorf("%s imports %s, which has no importer in the table: every library has exactly one", f.name, library)
	case !f.test && importer != "" && !slices.Contains(strings.Fields(importer), f.dir): // tests may use any listed library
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

// parseTree returns every Go file of the module, including packages below testdata.
func parseTree(t *testing.T) []sourceFile {
	t.Helper()
	files, err := parsedTree()
	if err != nil {
		t.Fatal(err)
	}
	return files
}

var parsedTree = sync.OnceValues(func() ([]sourceFile, error) {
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
		f.syntax, err = parser.ParseFile(token.NewFileSet(), name, nil, parser.ImportsOnly)
		files = append(files, f)
		return err
	})
	return files, err
})

// testOnlyPackages returns the directories that contain only test files. These are system tests, which may import any
// package of the module.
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
