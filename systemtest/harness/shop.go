package harness

import (
	"os"
	"os/exec"
	"path/filepath"
	"testing"

	"kontiki/internal/engine/docker/dockertest"
)

// ShopRepository returns a node with its own engine, and a repository with the image of testdata/shop in the folder app.
func ShopRepository(t *testing.T) (*Cluster, *Repository) {
	t.Helper()
	r := NewRepository(t)
	buildShop(t, filepath.Join(r.Dir, "app", "shop"))
	r.Commit(map[string]string{"app/Dockerfile": "FROM scratch\nCOPY shop /shop\nENTRYPOINT [\"/shop\"]\n"})
	return StartCluster(t, 1, Options{Engines: []string{new(dockertest.Namespace).StartEngine(t, "").Host},
		Settings: map[string]any{"sources": map[string]any{"local": true}}}), r
}

// ShopTree returns a function that packs a version of the application in testdata/shop, with the given migrations.
func ShopTree(t *testing.T) func(version string, migrations ...string) []byte {
	t.Helper()
	program := filepath.Join(t.TempDir(), "shop")
	buildShop(t, program)
	read := func(name string) []byte {
		b, err := os.ReadFile(name)
		if err != nil {
			t.Fatal(err)
		}
		return b
	}
	return func(version string, migrations ...string) []byte {
		files := map[string][]byte{"shop": read(program), "compose.yaml": read("../testdata/shop/compose.yaml"), "kontiki.yaml": []byte("compose: compose.yaml\n"),
			"Dockerfile": []byte("FROM scratch\nCOPY shop /shop\nENV VERSION=" + version + "\nENTRYPOINT [\"/shop\"]\n")}
		for i, sql := range migrations {
			files["migrations/"+string(rune('1'+i))+".sql"] = []byte(sql)
		}
		return dockertest.Tree(t, files)
	}
}

func buildShop(t *testing.T, path string) {
	t.Helper()
	cmd := exec.CommandContext(t.Context(), "go", "build", "-ldflags=-s -w", "-o", path, "../testdata/shop")
	cmd.Env = append(os.Environ(), "CGO_ENABLED=0")
	if out, err := cmd.CombinedOutput(); err != nil {
		t.Fatalf("build the shop: %v\n%s", err, out)
	}
}
