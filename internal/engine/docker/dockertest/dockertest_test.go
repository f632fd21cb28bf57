package dockertest_test

import (
	"context"
	"crypto/rand"
	"net"
	"net/http"
	"strings"
	"testing"

	"kontiki/internal/engine/docker/dockertest"
)

func TestSystemPrivateEngineLoadsAnImage(t *testing.T) {
	t.Parallel()
	d := dockertest.Start(t)
	if id := dockertest.Load(t, d.Host, dockertest.Image{Tag: "app:1"}); len(id) != len("sha256:")+64 {
		t.Errorf("the image is %s", id)
	}
}

func TestTheSameImageHasTheSameID(t *testing.T) {
	t.Parallel()
	_, one := dockertest.Image{Cmd: []string{"serve"}}.Archive(t)
	_, two := dockertest.Image{Cmd: []string{"serve"}}.Archive(t)
	_, other := dockertest.Image{Cmd: []string{"sleep"}}.Archive(t)
	if one != two || one == other {
		t.Errorf("the IDs are %s, %s and %s", one, two, other)
	}
}

// A recorder forwards all requests, and records the mutating ones with the labels of the affected container.
func TestRecorderReportsChanges(t *testing.T) {
	t.Parallel()
	r := dockertest.Record(t, "")
	name := "kontiki-recorded-" + strings.ToLower(rand.Text()[:8]) // another run may have left one
	image := dockertest.Load(t, r.Host, dockertest.Image{Labels: map[string]string{"test": name}})
	id := dockertest.Create(t, r.Host, name, image, map[string]string{"test.recorded": "yes", "test": name})
	if found := dockertest.Containers(t, r.Host, "test.recorded=yes", "test="+name); len(found) != 1 {
		t.Errorf("there is %v", found)
	}
	dockertest.Remove(t, r.Host, name)
	late := http.Client{Transport: &http.Transport{DisableKeepAlives: true, DialContext: func(ctx context.Context, _, _ string) (net.Conn, error) {
		return (&net.Dialer{}).DialContext(ctx, "unix", strings.TrimPrefix(r.Host, "unix://"))
	}}}
	res, err := late.Post("http://docker/containers/"+id+"/stop", "", nil)
	if err != nil || res.Body.Close() != nil || res.StatusCode != http.StatusNotFound {
		t.Fatalf("what is gone is stopped: %+v, %v", res, err)
	}
	var got []string
	for _, c := range r.Calls() {
		got = append(got, c.Method+" "+c.Path+" "+c.Labels["test.recorded"])
	}
	if len(got) != 5 || got[0] != "POST /images/load " || got[1] != "POST /containers/create yes" || !strings.HasSuffix(got[2], "/start yes") ||
		got[3] != "DELETE /containers/"+name+" yes" || got[4] != "POST /containers/"+id+"/stop yes" {
		t.Errorf("it tells %q", got)
	}
}
