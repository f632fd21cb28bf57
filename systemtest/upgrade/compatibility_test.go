package upgrade

import (
	"encoding/json"
	"flag"
	"fmt"
	"net/http"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"kontiki/api"
	"kontiki/fsm"
	"kontiki/internal/base/testtier"
	"kontiki/systemtest/harness"
	"kontiki/systemtest/released"
)

var rewrite = flag.Bool("rewrite", false, "have the released version write anew what it offers")

// releasedFile returns the path of a file that records a released version's interface: a table of its commands, flags, metrics,
// settings and keys, its OpenAPI document, and its example files with what it reads from them.
func releasedFile(v released.Version, name string) string {
	return filepath.Join("..", "testdata", "released", v.Name, name)
}

// Everything in the interface of each released version is still there, with the same types and defaults.
func TestSystemReleasedInterfaceIsPreserved(t *testing.T) {
	t.Parallel()
	n := startQueried(t, "")
	commands, keys, is := n.commands(t), n.keys(t), readDocument(t, n.answered(t, "/api/openapi.json"))
	for _, v := range released.All {
		t.Run(v.Name, func(t *testing.T) {
			if *rewrite {
				writeReleased(t, v)
			}
			table := strings.Split(strings.TrimSpace(string(readReleased(t, v, "table.txt"))), "\n")
			if err := missing(table, commands, "command", "flag", "exit"); err != nil {
				t.Error(err)
			}
			if err := missing(table, keys, "key"); err != nil {
				t.Error(err)
			}
			was := readDocument(t, readReleased(t, v, "openapi.json"))
			for _, difference := range was.lackedBy(is) {
				t.Error(difference)
			}
			var there []string
			harness.Await(t, "everything that the released version offers", 20*time.Second, func() error { // some metrics come a moment later
				there = append(n.metrics(t), there...)
				return missing(table, slices.Concat(there, n.defaults(t)), "metric", "setting")
			})
			t.Logf("%d lines, %d routes", len(table), len(was.Paths))
		})
	}
}

// This version reads the example files of each released version as that version does.
func TestFilesOfTheReleasedVersionAreRead(t *testing.T) {
	testtier.Slow(t)
	t.Parallel()
	for _, v := range released.All {
		t.Run(v.Name, func(t *testing.T) {
			n := (&harness.Cluster{}).AddNode(t, t.TempDir(), "n1")
			var was, is any
			if err := json.Unmarshal(readReleased(t, v, "project.json"), &was); err != nil {
				t.Fatal(err)
			}
			if err := json.Unmarshal(projectFileKeys(t, n, v), &is); err != nil {
				t.Fatal(err)
			}
			for _, difference := range lacks(was, is, "kontiki.yaml") {
				t.Error(difference)
			}
			// Flags override the addresses and directories in the example file.
			example, err := filepath.Abs(releasedFile(v, "kontiki.example.yaml"))
			if err != nil {
				t.Fatal(err)
			}
			n.Run(t, append([]string{"init", "--no-context", "--config", example, "--advertise", "127.0.0.1"}, n.Flags()...)...)
		})
	}
}

// missing returns an error that lists the table's lines of the given kinds that are absent from there.
func missing(table, there []string, kinds ...string) error {
	var lacking []string
	of := 0
	for _, line := range table {
		kind, _, _ := strings.Cut(line, " ")
		if !slices.Contains(kinds, kind) {
			continue
		}
		if of++; !slices.ContainsFunc(there, func(now string) bool { return now == line || widened(line, now) }) {
			lacking = append(lacking, line)
		}
	}
	if of == 0 {
		return fmt.Errorf("the table has no line of %v", kinds)
	}
	if len(lacking) > 0 {
		return fmt.Errorf("the released version has this, and this version does not:\n%s", strings.Join(lacking, "\n"))
	}
	return nil
}

// widened reports whether a project file key still accepts at least the types it used to.
func widened(was, is string) bool {
	old, now := strings.Fields(was), strings.Fields(is)
	if old[0] != "key" || now[0] != "key" || old[1] != now[1] {
		return false
	}
	renamed := strings.NewReplacer("text", "string", "keys", "mapping") // older versions use other names for these types
	for _, word := range old[2:] {
		word = renamed.Replace(word)
		if word != "or" && !slices.ContainsFunc(now[2:], func(w string) bool { return strings.Trim(w, ",") == strings.Trim(word, ",") }) {
			return false
		}
	}
	return true
}

// queriedNode is a node with a site that has received requests, so that it exports all metrics.
type queriedNode struct {
	*harness.Node
	*harness.Cluster
}

func startQueried(t *testing.T, binary string) *queriedNode {
	t.Helper()
	c := harness.StartCluster(t, 1, harness.Options{Binary: binary})
	f := &filled{Cluster: c}
	f.deploy(t, "shop", "one", api.Deploy{}, fsm.StatusActive)
	c.AwaitServing(t, harness.Host("shop"), "/", "one")
	if _, err := harness.Get(c.Nodes[0], "nobody.example.org", "/"); err == nil {
		t.Error("an unknown host is served")
	}
	return &queriedNode{c.Nodes[0], c}
}

func (n *queriedNode) answered(t *testing.T, path string) []byte {
	t.Helper()
	a, err := n.RequestOnce(n.Node, http.MethodGet, path, "", "")
	if err != nil || a.Status != http.StatusOK {
		t.Fatalf("GET %s: %d, %v", path, a.Status, err)
	}
	return a.Body
}

var metricLine = regexp.MustCompile(`^(kontiki_[a-z0-9_]+)(?:\{(.*)\})? `)

// metrics returns a line for each metric and its type, and one for each of its labels.
func (n *queriedNode) metrics(t *testing.T) []string {
	t.Helper()
	var lines []string
	for line := range strings.Lines(string(n.answered(t, "/metrics"))) {
		if about, ok := strings.CutPrefix(line, "# TYPE kontiki_"); ok {
			lines = append(lines, "metric kontiki_"+strings.TrimSpace(about))
		}
		found := metricLine.FindStringSubmatch(line)
		if found == nil {
			continue
		}
		for _, label := range regexp.MustCompile(`([a-z_]+)="`).FindAllStringSubmatch(found[2], -1) {
			lines = append(lines, "metric "+found[1]+" label "+label[1])
		}
	}
	return lines
}

// defaults returns a line for each setting of a new cluster.
func (n *queriedNode) defaults(t *testing.T) []string {
	t.Helper()
	var settings map[string]any
	if err := json.Unmarshal(n.answered(t, "/api/cluster/settings"), &settings); err != nil {
		t.Fatal(err)
	}
	return flatten("setting", settings)
}

func flatten(name string, value any) []string {
	object, ok := value.(map[string]any)
	if !ok {
		return []string{fmt.Sprintf("%s = %v", name, value)}
	}
	var lines []string
	for key, v := range object {
		lines = append(lines, flatten(strings.Replace(name+"."+key, "setting.", "setting ", 1), v)...)
	}
	return lines
}

func readReleased(t *testing.T, v released.Version, name string) []byte {
	t.Helper()
	b, err := os.ReadFile(releasedFile(v, name))
	if err != nil {
		t.Fatal(err)
	}
	return b
}

// writeReleased records the interface of a released version by querying its binary.
func writeReleased(t *testing.T, v released.Version) {
	t.Helper()
	n := startQueried(t, v.Binary(t))
	lines := slices.Concat(n.commands(t), n.keys(t), n.metrics(t), n.defaults(t))
	slices.Sort(lines)
	files := map[string][]byte{"table.txt": []byte(strings.Join(slices.Compact(lines), "\n") + "\n"), "openapi.json": n.answered(t, "/api/openapi.json")}
	for _, name := range []string{"kontiki.example.yaml", "kontiki.project.example.yaml"} {
		files[name] = v.File(t, name)
	}
	for name, content := range files {
		if err := os.WriteFile(releasedFile(v, name), content, 0o644); err != nil {
			t.Fatal(err)
		}
	}
	if err := os.WriteFile(releasedFile(v, "project.json"), projectFileKeys(t, n.Node, v), 0o644); err != nil {
		t.Fatal(err)
	}
}
