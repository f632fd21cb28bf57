package docker

import (
	"encoding/json"
	"net/http"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/docker/docker/api/types/filters"
	"github.com/docker/docker/api/types/image"

	"kontiki/internal/engine"
	"kontiki/internal/engine/docker/toolbox"
)

// binaryImages returns the tagged and untagged images that contain the server binary.
func (e *Engine) binaryImages(t *testing.T) []image.Summary {
	t.Helper()
	found, err := e.ListImages(t.Context(), image.ListOptions{Filters: filters.NewArgs(filters.Arg("label", labelBinary+"="+e.Binary.Digest))})
	if err != nil {
		t.Fatal(err)
	}
	return found
}

// The old binary's image is removed after an upgrade, and the server image is removed with the last site.
func TestSystemServerImageIsRemovedWithTheLastServer(t *testing.T) {
	t.Parallel()
	old := open(t)
	old.release(t, "shop", "r1")
	old.ensure(t, "shop")
	old.ensure(t, "blog")
	updated := open(t, func(c *engine.Config) {
		c.Binary, c.ClusterID, c.DataDir = ownBinary(t, c.ClusterID), old.Config.ClusterID, old.Config.DataDir
	})
	updated.ensure(t, "shop")
	if n := len(old.binaryImages(t)); n != 1 {
		t.Errorf("there are %d images of the old binary, which still serves", n)
	}
	updated.ensure(t, "blog")
	if n := len(old.binaryImages(t)); n != 0 {
		t.Errorf("there are %d images of the old binary", n)
	}
	for _, c := range []struct {
		project string
		left    int
	}{{"shop", 1}, {"blog", 0}} {
		if err := updated.RemoveServer(t.Context(), c.project); err != nil {
			t.Fatal(err)
		}
		if n := len(updated.binaryImages(t)); n != c.left {
			t.Errorf("without %s there are %d images", c.project, n)
		}
	}
}

// Nodes that share an engine and start together each create the image. Only one image keeps the tag.
func TestUntaggedImagesAreRemoved(t *testing.T) {
	t.Parallel()
	e := open(t)
	for range 2 {
		if err := e.ImportImage(t.Context(), toolbox.DiscardProgress); err != nil {
			t.Fatal(err)
		}
	}
	if err := e.DropUntagged(t.Context()); err != nil {
		t.Fatal(err)
	}
	if found := e.binaryImages(t); len(found) != 1 || len(found[0].RepoTags) != 1 {
		t.Errorf("there are %+v", found)
	}
}

// The first site on an engine is slow to start, so a progress message explains the delay.
func TestCreatingTheServerImageIsLogged(t *testing.T) {
	t.Parallel()
	e := open(t, func(c *engine.Config) { c.Binary = ownBinary(t, c.ClusterID) })
	var lines []string
	percent := -1
	progress := func(line string, at int) {
		if line != "" {
			lines = append(lines, line)
		}
		if at < percent {
			t.Errorf("it goes back from %d to %d %%", percent, at)
		}
		percent = at
	}
	for range 2 {
		if _, err := e.EnsureImage(t.Context(), progress); err != nil {
			t.Fatal(err)
		}
	}
	if len(lines) != 2 || lines[0] != creatingServerImage || !strings.HasPrefix(lines[1], creatingServerImage+": took ") || percent != 100 {
		t.Errorf("at %d %% it has said %q", percent, lines)
	}
}

// A helper keeps this binary's image for the next one, and only old images of other binaries are removed later.
func TestHelpersKeepTheirImage(t *testing.T) {
	own, old := strings.Repeat("0", 64), time.Now().Add(-2*oldImage).Unix()
	var mu sync.Mutex
	var removed []string
	creations := 0
	dockerd := newEngine(t, oldestAPI, func(w http.ResponseWriter, r *http.Request) {
		mu.Lock()
		defer mu.Unlock()
		var response any = map[string]any{"Id": "own", "Comment": importedAs, "Config": map[string]any{"Labels": map[string]string{labelBinary: own}}}
		switch _, name, found := strings.Cut(r.URL.Path, "/images/"); {
		case r.Method == http.MethodPost:
			if creations++; creations == 1 { // the image is removed just before the first attempt
				w.WriteHeader(http.StatusNotFound)
			}
		case found && r.Method == http.MethodDelete:
			removed, response = append(removed, name), []string{}
		case name == "json":
			response = []image.Summary{{ID: "own", Created: old, Labels: map[string]string{labelBinary: own}},
				{ID: "old", Created: old, Labels: map[string]string{labelBinary: "1"}},
				{ID: "new", Created: time.Now().Unix(), Labels: map[string]string{labelBinary: "2"}}, {ID: "unrelated", Created: old}}
		}
		_ = json.NewEncoder(w).Encode(response)
	})
	e, err := Open(t.Context(), engine.Config{Host: dockerd.host(), ClusterID: "c", NodeID: "n1", Leave: true})
	if err != nil {
		t.Fatal(err)
	}
	defer e.Close()
	e.Binary.Digest = own
	if err := e.WithHelper(t.Context(), toolbox.Helper{Args: []string{"version"}}, func(string) error { return nil }); err != nil {
		t.Fatal(err)
	}
	e.DropOldImages(t.Context())
	mu.Lock()
	defer mu.Unlock()
	if !slices.Equal(removed, []string{"old"}) {
		t.Errorf("removed the images %q", removed)
	}
}
