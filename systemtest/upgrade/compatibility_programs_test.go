package upgrade

import (
	"bytes"
	"os"
	"os/exec"
	"path/filepath"
	"testing"

	"kontiki/systemtest/harness"
	"kontiki/systemtest/released"
)

// A program written for a released version compiles with this version's packages, and prints the same as with its own.
func TestSystemReleasedClientProgramsWork(t *testing.T) {
	t.Parallel()
	c := harness.StartCluster(t, 1, harness.Options{})
	archive := filepath.Join(t.TempDir(), "site.tar")
	if err := os.WriteFile(archive, harness.Site(t, "one"), 0o600); err != nil {
		t.Fatal(err)
	}
	for _, v := range released.All {
		source := filepath.Join("..", "testdata", "programs", v.Name, "main.go")
		outputs := map[string]string{}
		for name, module := range map[string]string{"released": v.Source(t), "current": "."} {
			out, err := runProgram(t, c, buildProgram(t, module, source), name+"-"+v.Commit, archive).CombinedOutput()
			if err != nil {
				t.Fatalf("%s with the %s packages: %v\n%s", source, name, err, out)
			}
			outputs[name] = string(out)
		}
		harness.WantText(t, outputs["released"], "project: healthy")
		if outputs["current"] != outputs["released"] {
			t.Errorf("%s prints\n%s\nand with the packages of its own version\n%s", source, outputs["current"], outputs["released"])
		}
	}
}

func TestTheClientExampleDeploysASite(t *testing.T) {
	t.Parallel()
	c := harness.StartCluster(t, 1, harness.Options{})
	example, dir := buildProgram(t, ".", "../../examples/deploy/main.go"), t.TempDir()
	if err := os.WriteFile(filepath.Join(dir, "index.html"), []byte("from the example"), 0o644); err != nil {
		t.Fatal(err)
	}
	cmd := runProgram(t, c, example, "hello", dir)
	cmd.Env = append(cmd.Env, "KONTIKI_SERVER=https://"+c.Nodes[0].APIAddr, "KONTIKI_CA="+c.Nodes[0].Data("tls", "ca.crt"))
	out, err := cmd.CombinedOutput()
	if err != nil {
		t.Fatalf("%v\n%s", err, out)
	}
	harness.WantText(t, string(out), "Deployed #1. Project hello is healthy.")
	c.AwaitServing(t, harness.Host("hello"), "/", "from the example")

	cmd = runProgram(t, c, example, "hello", dir)
	cmd.Env = append(cmd.Env, "KONTIKI_TOKEN=kt_wrong")
	if out, err := cmd.CombinedOutput(); err == nil || !bytes.Contains(out, []byte("code: unauthorized")) {
		t.Errorf("with a wrong token: %v\n%s", err, out)
	}
}

// buildProgram compiles a source file with the packages of the module that contains dir, and returns the binary's path.
func buildProgram(t *testing.T, dir, file string) string {
	t.Helper()
	file, err := filepath.Abs(file)
	if err != nil {
		t.Fatal(err)
	}
	path := filepath.Join(t.TempDir(), "program")
	build := exec.CommandContext(t.Context(), "go", "build", "-C", dir, "-o", path, file)
	build.Env = append(os.Environ(), "CGO_ENABLED=0")
	if out, err := build.CombinedOutput(); err != nil {
		t.Fatalf("build %s in %s: %v\n%s", file, dir, err, out)
	}
	return path
}

// runProgram returns a command that has the cluster's address and token in its environment.
func runProgram(t *testing.T, c *harness.Cluster, path string, args ...string) *exec.Cmd {
	cmd := exec.CommandContext(t.Context(), path, args...)
	cmd.Env = []string{"KONTIKI_SERVER=" + c.URL(c.Nodes[0]), "KONTIKI_TOKEN=" + c.Token}
	return cmd
}
