package deploy

import (
	"os"
	"path/filepath"
	"testing"
)

func TestAbsoluteComposeFileInsideTheSource(t *testing.T) {
	dir := t.TempDir()
	app, link := filepath.Join(dir, "app"), filepath.Join(dir, "link")
	if err := os.MkdirAll(filepath.Join(app, "deploy"), 0o755); err != nil {
		t.Fatal(err)
	}
	if err := os.Symlink(app, link); err != nil {
		t.Fatal(err)
	}
	for _, x := range []struct{ root, file, want string }{
		{app, app + "/compose.yaml", "compose.yaml"},
		{link, app + "/deploy/compose.yaml", "deploy/compose.yaml"},
		{app, link + "/compose.yaml", "compose.yaml"},
		{app, "deploy/compose.yaml", "deploy/compose.yaml"},
		{app, app + "2/compose.yaml", app + "2/compose.yaml"},
	} {
		if got := relativeTo(x.root, x.file); got != x.want {
			t.Errorf("%s in %s is %s, want %s", x.file, x.root, got, x.want)
		}
	}
}
