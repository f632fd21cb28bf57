package dockertest

import (
	"bytes"
	"encoding/json"
	"io"
	"net/http"
	"net/url"
	"testing"
)

// Inventory lists all objects in an engine, regardless of their owner.
type Inventory struct {
	Containers []Container
	Images     []StoredImage
	Volumes    []string // volume names
}

// Container is a running or stopped container.
type Container struct {
	ID, ImageID string
	Command     string
	State       string // such as running
	Names       []string
	Labels      map[string]string

	NetworkSettings struct {
		Networks map[string]struct{ MacAddress string }
	}
}

// StoredImage is an image in an engine, which may be an untagged intermediate image.
type StoredImage struct {
	ID       string `json:"Id"`
	ParentID string `json:"ParentId"` // "" unless it was built locally on another image
	RepoTags []string
}

// ListAll returns the inventory of the engine at host.
func ListAll(t testing.TB, host string) Inventory {
	t.Helper()
	var all Inventory
	list(t, host, "/containers/json?all=1", &all.Containers)
	list(t, host, "/images/json?all=1", &all.Images)
	var volumes struct{ Volumes []struct{ Name string } }
	list(t, host, "/volumes", &volumes)
	for _, v := range volumes.Volumes {
		all.Volumes = append(all.Volumes, v.Name)
	}
	return all
}

// CreateStopped creates a container with a name and labels without starting it. It is removed after the test.
func CreateStopped(t testing.TB, host, name, image string, labels map[string]string) {
	t.Helper()
	config, err := json.Marshal(map[string]any{"Image": image, "Labels": labels})
	if err != nil {
		t.Fatal(err)
	}
	res, err := send(host, http.MethodPost, "/containers/create?name="+url.QueryEscape(name), "application/json", bytes.NewReader(config))
	if err != nil {
		t.Fatal(err)
	}
	defer res.Body.Close()
	if res.StatusCode != http.StatusCreated {
		text, _ := io.ReadAll(res.Body) // best effort
		t.Fatalf("create container %s: %s: %s", name, res.Status, text)
	}
	t.Cleanup(func() {
		res, err := send(host, http.MethodDelete, "/containers/"+name+"?force=1&v=1", "", nil)
		if err == nil { // the engine or the container may already be gone
			_ = res.Body.Close()
		}
	})
}
